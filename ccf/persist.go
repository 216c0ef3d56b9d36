// SPDX-License-Identifier: Apache-2.0

package ccf

import "slices"

// readPersist reads the keys that keep a region in the state directory.
func (r *reader) readPersist(g *Region, b *block) {
	g.Persist = b.bool(scopeCache, "Persist")
	g.PersistWait = b.time(scopeCache, "PersistWait")
	g.persistExplicit = b.written(scopeCache, "Persist")
}

// PersistByDefault sets Persist in all regions for which the files do not state it.
func (c *Config) PersistByDefault() {
	c.Default.Persist = c.Default.Persist || !c.Default.persistExplicit
	for i := range c.Regions {
		r := &c.Regions[i]
		r.Persist = r.Persist || !r.persistExplicit
	}
}

// PersistDatabases is PersistByDefault for the regions of Databases alone.
func (c *Config) PersistDatabases() {
	if c.Default.persistExplicit {
		return
	}
	for _, list := range [][]Region{c.Regions, c.OnDemand} {
		for i := range list {
			r := &list[i]
			isDatabase := slices.ContainsFunc(c.Databases, func(d Database) bool { return d.Region == r.Name })
			r.Persist = r.Persist || (isDatabase && !r.persistExplicit)
		}
	}
}

// keepLightInMemory turns Persist off on a light host, whatever the file that it shares with other hosts says. Its exact
// regions have votes of their own, which need their files.
func (c *Config) keepLightInMemory() {
	if !slices.ContainsFunc(c.Auxiliaries, func(a Auxiliary) bool { return a.Lateral != nil && a.Lateral.Light }) {
		return
	}
	c.Default.Persist, c.Default.persistExplicit = false, true
	for i := range c.Regions {
		if r := &c.Regions[i]; r.Mode != ModeExact {
			r.Persist, r.persistExplicit = false, true
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package ccf

import "slices"

// readPersist reads the keys that keep a region in the state directory.
func (r *reader) readPersist(g *Region, b *block) {
	g.Persist = b.bool(scopeCache, "Persist")
	g.PersistWait = b.time(scopeCache, "PersistWait")
	g.persistExplicit = b.written(scopeCache, "Persist")
}

// PersistByDefault turns Persist on in every region for which the files do not set it.
func (c *Config) PersistByDefault() {
	c.Default.Persist = c.Default.Persist || !c.Default.persistExplicit
	for i := range c.Regions {
		r := &c.Regions[i]
		r.Persist = r.Persist || !r.persistExplicit
	}
}

// PersistDatabases turns Persist on in the regions listed in Databases, unless a line that
// applies to the region sets Persist.
func (c *Config) PersistDatabases() {
	isDatabase := map[string]bool{}
	for _, d := range c.Databases {
		isDatabase[d.Region] = true
	}
	for _, list := range [][]Region{c.Regions, c.OnDemand} {
		for i := range list {
			r := &list[i]
			r.Persist = r.Persist || (isDatabase[r.Name] && !r.persistExplicit)
		}
	}
}

// keepLightInMemory turns Persist off on a light host. It overrides the file, because the same file
// may be used on hosts that do persist.
func (c *Config) keepLightInMemory() {
	if !slices.ContainsFunc(c.Auxiliaries, func(a Auxiliary) bool { return a.Lateral != nil && a.Lateral.Light }) {
		return
	}
	c.Default.Persist, c.Default.persistExplicit, c.forDatabases[must(scopeCache, "Persist")] = false, true, true
	for i := range c.Regions {
		c.Regions[i].Persist, c.Regions[i].persistExplicit = false, true
	}
}

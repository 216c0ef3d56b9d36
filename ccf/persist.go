// SPDX-License-Identifier: Apache-2.0

package ccf

// readPersist reads the keys that keep a region in the state directory.
func (r *reader) readPersist(g *Region, b *block) {
	g.Persist = b.bool(scopeCache, "Persist")
	g.PersistWait = b.time(scopeCache, "PersistWait")
	g.statesPersist = b.written(scopeCache, "Persist")
}

// PersistByDefault sets Persist in all regions for which the files do not state it.
func (c *Config) PersistByDefault() {
	c.Default.Persist = c.Default.Persist || !c.Default.statesPersist
	for i := range c.Regions {
		r := &c.Regions[i]
		r.Persist = r.Persist || !r.statesPersist
	}
}

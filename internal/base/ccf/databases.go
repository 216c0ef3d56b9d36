// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"lateral/internal/base/cache"
)

// This file implements one rule: a Redis database is ordered, durable and unlimited, unless a short
// key or a line of its own region says otherwise. The full keys of jcs.default are written for
// caches, so they never restrict a database.

// unrestricted holds the settings of a database that no line restricts.
var unrestricted = Region{MaxObjects: -1, MaxMemoryIdle: -1, MaxSpoolPerRun: -1, UseLateral: true, Attr: cache.Attributes{Eternal: true, Lateral: true}}

// restrictions lists the attributes with which a database may lose keys, each with a function that
// copies the attribute's fields.
var restrictions = []struct {
	scope scope
	name  string
	copy  func(to, from *Region)
}{
	{scopeCache, "MaxObjects", func(to, from *Region) { to.MaxObjects = from.MaxObjects }},
	{scopeCache, "MaxBytes", func(to, from *Region) { to.MaxBytes = from.MaxBytes }},
	{scopeCache, "MemoryCacheName", func(to, from *Region) { to.Policy = from.Policy }},
	{scopeCache, "Persist", func(to, from *Region) { to.Persist, to.persistExplicit = from.Persist, from.persistExplicit }},
	{scopeCache, "UseMemoryShrinker", func(to, from *Region) {
		to.UseShrinker, to.ShrinkerInterval, to.MaxMemoryIdle, to.MaxSpoolPerRun = from.UseShrinker, from.ShrinkerInterval, from.MaxMemoryIdle, from.MaxSpoolPerRun
	}},
	{scopeElement, "MaxLifeSeconds", func(to, from *Region) { to.Attr.MaxLife = max(from.Attr.MaxLife, 0) }},
	{scopeElement, "IdleTime", func(to, from *Region) { to.Attr.MaxIdle = max(from.Attr.MaxIdle, 0) }},
}

// DatabaseRegion returns the settings for a Redis database that no file declares. The result has no
// name. mapped lists the regions to which other databases and key prefixes are mapped. The result is
// local if there is no endpoint for it, which AddDatabaseEndpoint prevents.
func (c *Config) DatabaseRegion(mapped ...string) Region {
	g, d := unrestricted, &c.Default
	g.SpoolChunk, g.AckTimeout, g.PersistWait, g.RespNotify, g.Where = d.SpoolChunk, d.AckTimeout, d.PersistWait, d.RespNotify, d.Where
	for _, x := range restrictions {
		if c.forDatabases[must(x.scope, x.name)] {
			x.copy(&g, d)
		}
	}
	g.Attr.Eternal = d.Attr.Eternal || g.Attr.MaxLife+g.Attr.MaxIdle == 0
	endpoint := ""
	if c.databasesAreCaches() {
		g.Mode, g.Acks = d.Mode, d.Acks
	} else if endpoint = c.databaseEndpoint(mapped); endpoint != "" {
		g.Mode = ModeOrdered
	}
	// Take the auxiliaries of jcs.default, in the order in which they are listed. A disk tier may drop
	// keys, so only a cache gets one. The only remote tier is the backing tier of an ordered jcs.default.
	for _, name := range d.Auxiliaries {
		switch a, _ := c.Auxiliary(name); {
		case a.Disk != nil && c.databasesAreCaches():
			g.UseDisk, g.DiskUpdate, g.Attr.Spool = d.UseDisk, d.DiskUpdate, d.Attr.Spool
		case a.Remote != nil && a.Remote.Backing && d.Mode == ModeOrdered:
			g.UseRemote, g.Attr.Remote = d.UseRemote, d.Attr.Remote
		case a.Lateral == nil, name != endpoint && g.Mode != ModeReplicate:
			continue
		}
		g.Auxiliaries = append(g.Auxiliaries, name)
	}
	if endpoint != "" && !slices.Contains(g.Auxiliaries, endpoint) {
		g.Auxiliaries = append(g.Auxiliaries, endpoint)
	}
	return g
}

// databasesAreCaches reports whether the short key Mode makes the databases local or replicated. They
// are never invalidated, because Redis clients have no data source to reload from.
func (c *Config) databasesAreCaches() bool {
	return c.forDatabases[must(scopeCache, "Mode")] && (c.Default.Mode == ModeLocal || c.Default.Mode == ModeReplicate)
}

// databaseEndpoint returns the name of the endpoint that ordered databases use, or "" if no endpoint both
// sends and receives. It prefers the endpoint of the ordered regions, and then the first endpoint of a
// mapped region.
func (c *Config) databaseEndpoint(mapped []string) string {
	declared := slices.Concat([]Region{c.Default}, c.Regions)
	preferred := slices.DeleteFunc(slices.Clone(declared), func(r Region) bool { return r.Mode != ModeOrdered })
	for _, name := range mapped {
		if i := indexOfRegion(c.Regions, name); i >= 0 {
			preferred = append(preferred, c.Regions[i])
		}
	}
	var names []string
	for _, r := range slices.Concat(preferred, declared) {
		names = append(names, r.Auxiliaries...)
	}
	for _, a := range c.Auxiliaries {
		names = append(names, a.Name)
	}
	for _, name := range names {
		if a, _ := c.Auxiliary(name); a.Lateral != nil && a.Lateral.Receive && !a.Lateral.ListenOnly {
			return name
		}
	}
	return ""
}

// AddDatabaseEndpoint adds a standalone endpoint if the files have none that ordered databases can use.
// A database needs an endpoint for its log, even on a single host. This endpoint opens no port.
func (c *Config) AddDatabaseEndpoint() {
	if c.databasesAreCaches() || c.databaseEndpoint(nil) != "" {
		return
	}
	standalone, _ := Parse(Source{Name: "built-in", Data: []byte("Standalone=true")})
	a := standalone.Auxiliaries[0]
	for slices.ContainsFunc(c.Auxiliaries, func(other Auxiliary) bool { return other.Name == a.Name }) {
		a.Name += "DB"
	}
	c.Auxiliaries = append(c.Auxiliaries, a)
}

// readDatabases applies the rule to the declared regions that hold the keys of Redis clients.
func (r *reader) readDatabases() {
	c := r.c
	c.forDatabases = r.files.short
	// Persist=true restricts nothing. An override is how a service turns persistence off, as for save "".
	persist := must(scopeCache, "Persist")
	st, written := c.blocks[0].set[persist]
	c.forDatabases[persist] = c.forDatabases[persist] || c.Default.Persist || (written && st.pos.Line == 0)
	for i := range c.Regions {
		g := &c.Regions[i]
		if !strings.HasPrefix(g.Name, DatabasePrefix) && g.RespMap == "" {
			continue
		}
		// Lines that only give RespDB0 a limit, for example, do not choose the Mode of jcs.default for it.
		b, el := c.blocksOf(g.Name)
		hasMode := slices.Contains(b.own, must(scopeCache, "Mode")) || r.files.has(b.head) || g.Mode == "" || c.databasesAreCaches()
		if strings.HasPrefix(g.Name, DatabasePrefix) && !hasMode && g.Mode != ModeOrdered {
			c.AddDatabaseEndpoint()
			g.Mode, g.Auxiliaries, g.Attr.Lateral, g.Acks, g.Strict = ModeOrdered, c.DatabaseRegion().Auxiliaries, true, 0, false
			b.imply(must(scopeCache, "Mode"), ModeOrdered, Pos{})
			el.imply(must(scopeElement, "IsLateral"), true, Pos{})
			b.value = strings.Join(g.Auxiliaries, ",")
		}
		c.liftRestrictions(g)
	}
}

// liftRestrictions removes the restrictions that a declared region with the keys of Redis clients has inherited
// from the full keys of jcs.default. A cache region keeps them, and only loses its default MaxObjects.
func (c *Config) liftRestrictions(g *Region) {
	b, el := c.blocksOf(g.Name)
	for _, x := range restrictions {
		k, from := must(x.scope, x.name), b
		if x.scope == scopeElement {
			from = el
		}
		if g.Mode == ModeOrdered && from.written(x.scope, x.name) && !slices.Contains(from.own, k) && !c.forDatabases[k] {
			x.copy(g, &unrestricted)
			delete(from.set, k)
		}
	}
	if !b.written(scopeCache, "MaxObjects") {
		g.MaxObjects = -1
		b.byDefault(scopeCache, "MaxObjects", int64(-1))
	}
}

// MapRegion applies the rule to a region to which a flag maps a database or a key prefix. An undeclared
// region is a cache only if jcs.default describes one. mapped is passed on to DatabaseRegion.
func (c *Config) MapRegion(name string, mapped []string) {
	if i := indexOfRegion(c.Regions, name); i >= 0 {
		c.liftRestrictions(&c.Regions[i])
		return
	}
	g, isKnown := c.Region(name)
	switch {
	case isKnown:
		return
	case strings.HasPrefix(name, DatabasePrefix), g.Mode == ModeOrdered, g.Mode == "" && g.Where == Pos{}:
		g = c.DatabaseRegion(mapped...)
	case c.Position(name, "MaxObjects") == Pos{}:
		g.MaxObjects = -1
	}
	g.Name = name
	c.OnDemand = append(c.OnDemand, g)
}

// DatabaseFindings returns the findings that matter only if Redis clients are served: the lines of
// jcs.default that do not apply to databases, and databases that are mapped to an invalidated
// region. It uses the mapping in Config.Databases or, if that is empty, the RespMap keys of the
// files.
func (c *Config) DatabaseFindings() []Finding {
	var list []Finding
	for _, d := range c.databaseMap() {
		r, _ := c.Region(d.Region)
		if _, err := strconv.Atoi(d.Name); err != nil || c.effectiveMode(r) != ModeInvalidate {
			continue
		}
		list = append(list, Finding{File: r.Where.File, Line: r.Where.Line, Key: regionKey(r), Severity: Warning,
			Saw: fmt.Sprintf("database %s is region %s, which is invalidated", d.Name, printable(r.Name)),
			Why: "a value that is set on one node is missing or stale on the others",
			Do:  "give the region Mode=ordered, or map only a key prefix to it"})
	}
	var ignored []string
	f := Finding{Severity: Note, Why: "a database is ordered, durable and unlimited, unless a short key or a line of its own region says otherwise",
		Do: "to make database 0 a cache, set maxmemory-db0 and maxmemory-policy-db0"}
	for _, b := range c.blocks[:min(len(c.blocks), 2)] { // the blocks of jcs.default
		for _, k := range b.own {
			st := b.set[k]
			if !c.isIgnoredByDatabases(k) {
				continue
			}
			if k.name() == "Persist" && len(c.Databases) > 0 {
				list = append(list, Finding{File: st.pos.File, Line: st.pos.Line, Key: b.prefix + ".Persist", Severity: Warning, Saw: "Redis databases are kept on disk despite this line",
					Why: "jcs.default does not apply to them", Do: `remove the line; to keep nothing on disk, add --save ""`})
				continue
			}
			if len(ignored) == 0 {
				f.File, f.Line, f.Key = st.pos.File, st.pos.Line, b.prefix+"."+k.name()
			}
			ignored = append(ignored, printable(k.name()+"="+javaTrim(st.text)))
		}
	}
	if len(ignored) > 0 {
		f.Saw = "Redis databases do not inherit " + strings.Join(ignored, ", ") + " from jcs.default"
		list = append(list, f)
	}
	return list
}

// isIgnoredByDatabases reports whether undeclared databases ignore the line of jcs.default that sets k.
func (c *Config) isIgnoredByDatabases(k *key) bool {
	if k == must(scopeCache, "Mode") {
		return c.Default.Mode != ModeOrdered && !c.databasesAreCaches()
	}
	for _, x := range restrictions {
		if k == must(x.scope, x.name) {
			return !c.forDatabases[k]
		}
	}
	return false
}

// databaseMap returns the databases and prefixes that are mapped to a region.
func (c *Config) databaseMap() []Database {
	if len(c.Databases) > 0 {
		return c.Databases
	}
	var list []Database
	for _, r := range c.Regions {
		for _, name := range readList(r.RespMap) {
			list = append(list, Database{Name: name, Region: r.Name})
		}
	}
	return list
}

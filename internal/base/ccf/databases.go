// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"lateral/internal/base/cache"
)

// minInheritedMaxObjects is the smallest MaxObjects that a database always inherits from
// jcs.default. A smaller limit is inherited only if it is clearly meant for databases; see
// inheritance.inherits.
const minInheritedMaxObjects = 1_000_000

// DatabaseRegion returns the settings for a Redis database that is neither declared nor mapped to a
// region. The result has no name. mapped lists the regions to which other databases and key
// prefixes are mapped.
//
// The database inherits the settings of jcs.default, with exceptions. A setting that would make it
// hold less data, or change which nodes share its keys, is inherited only if it is written as a
// short key (without a prefix) or if jcs.default has Mode=ordered. Other files may have been
// written for releases in which databases inherited nothing, so their limits may be meant for small
// caches. A MaxObjects of a million or more is inherited in any case. [Config.DatabaseFindings]
// lists what is not inherited.
func (c *Config) DatabaseRegion(mapped ...string) Region { return c.inherit(mapped).region }

// An inheritance holds the state while a database's settings are derived from jcs.default.
type inheritance struct {
	c       *Config
	region  Region
	skipped []skippedLine // the lines of jcs.default that were not inherited
}

// A skippedLine is a line of jcs.default that databases do not inherit.
type skippedLine struct {
	entry
	limit bool // the line sets MaxBytes or a TTL
}

// inherit derives a database's settings from jcs.default, starting from a region without limits or
// TTL.
func (c *Config) inherit(mapped []string) *inheritance {
	d := &c.Default
	h := &inheritance{c: c, region: Region{
		MaxObjects: -1, MaxMemoryIdle: -1, MaxSpoolPerRun: -1, SpoolChunk: d.SpoolChunk,
		AckTimeout: d.AckTimeout, Persist: d.Persist, PersistWait: d.PersistWait, RespNotify: d.RespNotify,
		UseLateral: true, Attr: cache.Attributes{Eternal: true, Lateral: true}, Where: d.Where,
	}}
	h.inheritMode(mapped)
	h.inheritCapacity()
	h.inheritTTL()
	h.inheritTiers()
	return h
}

// defaultLine returns the line of jcs.default that sets an attribute, and whether it is written as
// a short key.
func (h *inheritance) defaultLine(s scope, name string) (e entry, short, ok bool) {
	k := must(s, name)
	for _, b := range h.c.blocks {
		if b.prefix+"." != scopeTexts[s].prefix {
			continue
		}
		st, ok := b.set[k]
		if sp := k.spelled(b.gen); sp != nil {
			name = sp.name
		}
		return entry{b.prefix + "." + name, javaTrim(st.text), st.pos}, b.origins[st.pos].short, ok
	}
	return entry{}, false, false
}

// inherits reports whether databases inherit an attribute of jcs.default that would restrict them,
// such as a size limit. They do if it is written as a short key (without a prefix), or if
// jcs.default has Mode=ordered. If jcs.default sets the attribute in another way, its line is
// recorded as skipped.
func (h *inheritance) inherits(s scope, name string) bool {
	e, short, ok := h.defaultLine(s, name)
	if !ok {
		return false
	}
	if short || h.c.Default.Mode == ModeOrdered {
		return true
	}
	h.skipped = append(h.skipped, skippedLine{e, name == "MaxBytes" || s == scopeElement})
	return false
}

// skip records that databases do not inherit an attribute, if jcs.default sets it.
func (h *inheritance) skip(s scope, name string) {
	if e, _, ok := h.defaultLine(s, name); ok {
		h.skipped = append(h.skipped, skippedLine{entry: e})
	}
}

// inheritMode chooses the database's mode and endpoint. A database never gets Mode=invalidate,
// because Redis clients have no data source to reload from.
func (h *inheritance) inheritMode(mapped []string) {
	r, d := &h.region, &h.c.Default
	a, linked := h.c.databaseEndpoint(mapped)
	if !linked || (d.Mode == ModeLocal && h.inherits(scopeCache, "Mode")) {
		return
	}
	r.Mode, r.Auxiliaries = ModeOrdered, []string{a.Name}
	// Fall back to Mode=replicate on an endpoint with Receive=false, because primary-replica
	// replication needs traffic in both directions.
	if d.Mode == ModeReplicate || !a.Lateral.Receive {
		r.Mode = ModeReplicate
	}
	switch {
	case d.Mode == ModeInvalidate:
		h.skip(scopeCache, "Mode")
	case d.Mode == "" && !d.Attr.Lateral:
		h.skip(scopeElement, "IsLateral")
	}
	switch {
	case d.Acks == 0:
	case d.Mode == ModeReplicate:
		r.Acks = d.Acks
	default:
		h.skip(scopeCache, "Acks")
	}
}

// databaseEndpoint returns the endpoint that databases use. It prefers the endpoint of the ordered
// regions, then the first endpoint of a mapped region, then any other. Endpoints with ListenOnly do
// not qualify.
func (c *Config) databaseEndpoint(mapped []string) (_ Auxiliary, ok bool) {
	declared := slices.Concat([]Region{c.Default}, c.Regions)
	preferred := slices.DeleteFunc(slices.Clone(declared), func(r Region) bool { return r.Mode != ModeOrdered })
	for _, name := range mapped {
		r, _ := c.Region(name)
		preferred = append(preferred, r)
	}
	for _, r := range slices.Concat(preferred, declared) {
		for _, name := range r.Auxiliaries {
			if a, _ := c.Auxiliary(name); a.Lateral != nil && !a.Lateral.ListenOnly {
				return a, true
			}
		}
	}
	return Auxiliary{}, false
}

func (h *inheritance) inheritCapacity() {
	r, d := &h.region, &h.c.Default
	if d.MaxObjects >= minInheritedMaxObjects || h.inherits(scopeCache, "MaxObjects") {
		r.MaxObjects = d.MaxObjects
	}
	if d.MaxBytes > 0 && h.inherits(scopeCache, "MaxBytes") {
		r.MaxBytes = d.MaxBytes
	}
	if d.Policy != "" && h.inherits(scopeCache, "MemoryCacheName") {
		r.Policy = d.Policy
	}
	if d.UseShrinker && h.inherits(scopeCache, "UseMemoryShrinker") {
		r.UseShrinker, r.ShrinkerInterval = true, d.ShrinkerInterval
		r.MaxMemoryIdle, r.MaxSpoolPerRun = d.MaxMemoryIdle, d.MaxSpoolPerRun
	}
}

func (h *inheritance) inheritTTL() {
	to, from := &h.region.Attr, &h.c.Default.Attr
	if from.Eternal {
		return
	}
	if from.MaxLife > 0 && h.inherits(scopeElement, "MaxLifeSeconds") {
		to.Eternal, to.MaxLife = false, from.MaxLife
	}
	if from.MaxIdle > 0 && h.inherits(scopeElement, "IdleTime") {
		to.Eternal, to.MaxIdle = false, from.MaxIdle
	}
}

// inheritTiers adds the disk and remote tiers of jcs.default to the database, in the order in which
// they are listed. A remote tier may be shared with other clusters, so it would change which nodes
// see the database's keys. It is therefore inherited only if jcs.default has Mode=ordered.
func (h *inheritance) inheritTiers() {
	r, d := &h.region, &h.c.Default
	var list []string
	for _, name := range d.Auxiliaries {
		switch a, _ := h.c.Auxiliary(name); {
		case a.Disk != nil:
			r.UseDisk, r.DiskUpdate, r.Attr.Spool = d.UseDisk, d.DiskUpdate, d.Attr.Spool
		case a.Remote != nil && d.Mode == ModeOrdered:
			r.UseRemote, r.Attr.Remote = d.UseRemote, d.Attr.Remote
		case a.Remote != nil:
			h.skipped = append(h.skipped, skippedLine{entry: entry{"jcs.default", name, d.Where}})
			continue
		case !slices.Contains(r.Auxiliaries, name):
			continue
		}
		list = append(list, name)
	}
	for _, endpoint := range r.Auxiliaries {
		if !slices.Contains(list, endpoint) {
			list = append(list, endpoint)
		}
	}
	r.Auxiliaries = list
}

// DatabaseFindings returns the findings that matter only if Redis clients are served: the lines of
// jcs.default that databases do not inherit, and databases that are mapped to an invalidated
// region. It uses the mapping in Config.Databases or, if that is empty, the RespMap keys of the
// files.
func (c *Config) DatabaseFindings() []Finding {
	var list []Finding
	var mapped []string
	for _, d := range c.databaseMap() {
		mapped = append(mapped, d.Region)
		r, _ := c.Region(d.Region)
		if _, err := strconv.Atoi(d.Name); err != nil || c.effectiveMode(r) != ModeInvalidate {
			continue
		}
		list = append(list, Finding{File: r.Where.File, Line: r.Where.Line, Key: regionKey(r), Severity: Warning,
			Saw: fmt.Sprintf("database %s is region %s, which is invalidated", d.Name, printable(r.Name)),
			Why: "a value that is set on one node is missing or stale on the others",
			Do:  "give the region Mode=ordered, or map only a key prefix to it"})
	}
	if left := c.inherit(mapped).skipped; len(left) > 0 {
		list = append(list, c.notInherited(left))
	}
	return list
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

// notInherited returns the finding that lists the skipped lines. It is a warning if jcs.default has
// Mode=replicate and sets a size limit or TTL: such a file is written for Lateral, so its author
// probably means the limit for all keys. Otherwise it is a note.
func (c *Config) notInherited(left []skippedLine) Finding {
	first := left[0]
	severity := Note
	var lines, short []string
	for _, l := range left {
		name := strings.TrimPrefix(l.key, classifyKey(l.key).prefix+".")
		lines = append(lines, printable(name+"="+l.value))
		if l.limit && c.Default.Mode == ModeReplicate && severity == Note {
			first, severity = l, Warning
		}
		if l.limit || name == "MaxObjects" {
			short = append(short, printable(name+"="+l.value))
		}
	}
	region := "jcs.region." + DatabasePrefix + "0"
	do := "to apply all of jcs.default to database 0, add " + region + "=" + printable(strings.Join(c.Default.Auxiliaries, ","))
	if len(short) > 0 && c.Default.Mode != "" && !c.definesEndpoint() {
		do = "to apply them to databases too, leave out the prefix: " + strings.Join(short, ", ")
	}
	return Finding{File: first.pos.File, Line: first.pos.Line, Key: first.key, Severity: severity,
		Saw: "Redis databases do not inherit " + strings.Join(lines, ", ") + " from jcs.default",
		Why: "databases are never invalidated, and inherit limits only from short keys or with Mode=ordered in jcs.default", Do: do}
}

// definesEndpoint reports whether a lateral auxiliary is defined with a JCS factory class. In such
// files, short keys (keys without a prefix) do not apply.
func (c *Config) definesEndpoint() bool {
	return slices.ContainsFunc(c.blocks, func(b *block) bool { return slices.Contains(b.scopes, scopeLateral) && !b.native })
}

// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"lateral/cache"
)

// minInheritedMaxObjects is the least MaxObjects that a database takes from jcs.default, unless the files are known to mean it.
const minInheritedMaxObjects = 1_000_000

// DatabaseRegion returns the settings, without a name, of a Redis database that is neither mapped
// to a region nor declared. mapped are the regions of the other databases and of key prefixes.
//
// It inherits what jcs.default states. What would make it hold less, or share its keys with other
// nodes than its peers, it takes only from a short key or under Mode=ordered. Other files are valid
// for releases in which databases took nothing from jcs.default, and their limits may be meant for
// small caches. DatabaseFindings lists what is not taken.
func (c *Config) DatabaseRegion(mapped ...string) Region { return c.inherit(mapped).region }

// An inheritance is the region of a database while it is derived from jcs.default.
type inheritance struct {
	c       *Config
	region  Region
	skipped []skippedLine // in the order of the keys' table
}

// A skippedLine is a line of jcs.default that databases do not take.
type skippedLine struct {
	entry
	limit bool // a bound on bytes or a lifetime
}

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

// defaultLine returns the line of jcs.default that sets an attribute.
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

// inherits reports whether an attribute that restricts a database is stated and applies to it.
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

// skip notes an attribute that no database takes.
func (h *inheritance) skip(s scope, name string) {
	if e, _, ok := h.defaultLine(s, name); ok {
		h.skipped = append(h.skipped, skippedLine{entry: e})
	}
}

// inheritMode never makes a database invalidated: Redis clients have no source to read again.
func (h *inheritance) inheritMode(mapped []string) {
	r, d := &h.region, &h.c.Default
	a, linked := h.c.databaseEndpoint(mapped)
	if !linked || (d.Mode == ModeLocal && h.inherits(scopeCache, "Mode")) {
		return
	}
	r.Mode, r.Auxiliaries = ModeOrdered, []string{a.Name}
	if d.Mode == ModeReplicate || !a.Lateral.Receive { // a node that only sends cannot take part in an order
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

// databaseEndpoint returns the endpoint of the ordered regions, else the first of a mapped region,
// else of any.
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

// inheritTiers keeps the order of jcs.default's list. A remote tier can be shared with other clusters.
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

// DatabaseFindings returns what the user of Redis clients should know: the lines of jcs.default that
// databases do not take, and the databases that are an invalidated region. The map is
// Config.Databases, or else that of the files.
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

// notInherited is a warning if the file is written for Lateral and states a limit, which its author
// then probably means for all keys.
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
		Saw: "Redis databases do not take " + strings.Join(lines, ", ") + " from jcs.default",
		Why: "they are never invalidated, and take limits only from short keys or with Mode=ordered in jcs.default", Do: do}
}

// definesEndpoint reports whether a class defines a lateral auxiliary, so that short keys do not apply.
func (c *Config) definesEndpoint() bool {
	return slices.ContainsFunc(c.blocks, func(b *block) bool { return slices.Contains(b.scopes, scopeLateral) && !b.native })
}

// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
)

// readDefault reads jcs.default and its attributes.
func (r *reader) readDefault() {
	e, _ := r.files.get("jcs.default")
	r.c.Default = r.readRegion("jcs.default", "", e, nil, nil)
}

// readRegions reads the declared regions, those of jcs.system first.
func (r *reader) readRegions() {
	declared := map[string]entry{}
	base := r.c.blocks // the blocks of jcs.default: cacheattributes, then elementattributes
	for _, prefix := range []string{"jcs.system.", "jcs.region."} {
		for i, p := range r.paths {
			e, ok := r.declaration(i)
			if !ok || !strings.HasPrefix(e.key, prefix) {
				continue
			}
			if first, twice := declared[p.name]; twice {
				if p.part == partRegion {
					r.report(Warning, e, "the region is also declared at "+first.pos.String(), "the first one applies", "remove one of the two lines")
				}
				continue
			}
			declared[p.name] = e
			if len(r.c.Regions) == maxRegions {
				r.report(Error, e, fmt.Sprintf("more than %d regions", maxRegions), "that is the limit", "use fewer regions")
				return
			}
			r.c.Regions = append(r.c.Regions, r.readRegion(e.key, p.name, e, base[0], base[1]))
		}
	}
	r.checkDottedRegions(declared)
	// Warn about attribute lines of undeclared regions, and lines that mix up jcs.system and
	// jcs.region.
	names := slices.Sorted(maps.Keys(declared))
	for i, e := range r.files.entries {
		p := r.paths[i]
		if !p.ofRegion() || p.part == partRegion || r.fs.full() {
			continue
		}
		if d, ok := declared[p.name]; ok {
			if !strings.HasPrefix(p.prefix, d.key+".") {
				r.report(Warning, e, "the region is declared as "+d.key+" at "+d.pos.String(), "nothing reads the line", "write "+d.key+" here too")
			}
			continue
		}
		r.fs.warnOnce("region "+p.name, e, fmt.Sprintf("region %s is not declared", printable(p.name)), "nothing reads the line",
			didYouMean(p.name, names, "declare it with jcs.region."+printable(p.name)+"=…, or remove the line"))
	}
}

// checkDottedRegions warns about region declarations that were probably meant as attributes. In
// JCS, every key jcs.region.X.something declares a region called X.something.
func (r *reader) checkDottedRegions(declared map[string]entry) {
	for _, g := range r.c.Regions {
		i := strings.LastIndexByte(g.Name, '.')
		if i < 0 || r.fs.full() {
			continue
		}
		base, _, _ := strings.Cut(g.Name, ".")
		attr := g.Name[i+1:]
		group := ""
		for part, s := range map[string]scope{"cacheattributes": scopeCache, "elementattributes": scopeElement} {
			for _, k := range byScope[s] {
				if slices.ContainsFunc(k.spell, func(sp spelling) bool { return strings.EqualFold(sp.name, attr) }) {
					group = part
				}
			}
		}
		if _, ok := declared[base]; !ok && group == "" || g.Mode != "" {
			continue
		}
		do := "choose a name without a dot, or remove the line"
		if group != "" {
			do = "did you mean jcs.region." + printable(base) + "." + group + "." + attr + "?"
		}
		e := declared[g.Name]
		at := r.fs.add(Warning, e.pos, e.key, "this declares a region called "+printable(g.Name), "JCS reads every such key as a region", do)
		if group != "" {
			// Suppress further findings about the line, since its value is not a list of
			// auxiliaries.
			r.fs.explain(e.pos, at)
		}
	}
}

// isDatabase reports whether a region with these cacheattributes holds the keys of Redis clients.
func isDatabase(name string, b *block) bool {
	return strings.HasPrefix(name, DatabasePrefix) || b.text(scopeCache, "RespMap") != ""
}

// readRegion reads one region, and appends its two blocks to the Config. base and elements are the
// cacheattributes and elementattributes of jcs.default, or nil when jcs.default itself is read.
func (r *reader) readRegion(prefix, name string, e entry, base, elements *block) Region {
	native := r.hasMode(prefix, e)
	b := r.readAttributes(prefix+".cacheattributes", scopeCache, base, native)
	el := r.readAttributes(prefix+".elementattributes", scopeElement, elements, native)
	if !native {
		delete(b.set, must(scopeCache, "Mode"))
	}
	// Determine the auxiliaries. A Mode may add or remove an endpoint, and the built-in tiers may
	// be added.
	auxiliaries := readList(e.value)
	if native {
		auxiliaries = r.applyMode(name, b, el, splitList(e.value))
	}
	auxiliaries = r.withBuiltinRemote(b, r.withBuiltinDisk(prefix, b, auxiliaries))
	// Without a Mode, the file has not chosen between speed and freshness. Writes then wait for the linked
	// peers, so that the next request sees them on any node.
	if !native && slices.ContainsFunc(auxiliaries, r.isLateral) {
		b.byDefault(scopeCache, "Acks", int64(cache.LinkedAcks))
	}
	// StaleMax asks for memory to be served during an outage.
	if b.written(scopeCache, "StaleMax") {
		b.byDefault(scopeCache, "WhenLinkDown", "serve")
	}
	b.head, b.value, b.pos = prefix, strings.Join(auxiliaries, ","), e.pos
	b.doc = must(scopeTop, "jcs.region.NAME").doc
	if base == nil {
		b.doc = must(scopeTop, "jcs.default").doc
	}
	g := Region{
		Name: name, Auxiliaries: auxiliaries, Where: e.pos,
		Mode:             b.text(scopeCache, "Mode"),
		MaxObjects:       b.num(scopeCache, "MaxObjects"),
		MaxBytes:         valueOf[int64](b, scopeCache, "MaxBytes"),
		Acks:             b.num(scopeCache, "Acks"),
		AckTimeout:       b.time(scopeCache, "AckTimeout"),
		WhenLinkDown:     b.text(scopeCache, "WhenLinkDown"),
		StaleMax:         b.time(scopeCache, "StaleMax"),
		Strict:           b.bool(scopeCache, "Strict"),
		Lease:            b.time(scopeCache, "Lease"),
		RespMap:          b.text(scopeCache, "RespMap"),
		RespNotify:       b.text(scopeCache, "RespNotify"),
		UseShrinker:      b.bool(scopeCache, "UseMemoryShrinker"),
		ShrinkerInterval: b.time(scopeCache, "ShrinkerIntervalSeconds"),
		MaxMemoryIdle:    b.time(scopeCache, "MaxMemoryIdleTimeSeconds"),
		MaxSpoolPerRun:   b.num(scopeCache, "MaxSpoolPerRun"),
		SpoolChunk:       b.num(scopeCache, "SpoolChunkSize"),
		DiskUpdate:       b.text(scopeCache, "DiskUsagePatternName") == "UPDATE",
		UseLateral:       b.bool(scopeCache, "UseLateral"),
		UseRemote:        b.bool(scopeCache, "UseRemote"),
		UseDisk:          b.bool(scopeCache, "UseDisk"),
		Attr: cache.Attributes{
			Eternal: el.bool(scopeElement, "IsEternal"),
			Spool:   el.bool(scopeElement, "IsSpool"),
			Lateral: el.bool(scopeElement, "IsLateral"),
			Remote:  el.bool(scopeElement, "IsRemote"),
			MaxLife: r.ttl(el, "MaxLifeSeconds"),
			MaxIdle: r.ttl(el, "IdleTime"),
			Size:    el.num(scopeElement, "Size"),
		},
	}
	if st, ok := b.set[must(scopeCache, "MemoryCacheName")]; ok {
		g.Policy = r.policy(b, st)
	}
	r.checkModeKeys(&g, b)
	r.readExact(&g, b)
	r.readOrdered(&g)
	r.readPersist(&g, b)
	r.checkRegion(&g, b, el)
	r.c.blocks = append(r.c.blocks, b, el)
	return g
}

// readAttributes reads a region's cacheattributes or elementattributes, starting from base, the
// values of jcs.default. If the region has a class line, JCS 1.3 to 3 start from the class's
// defaults instead, and so does this function.
func (r *reader) readAttributes(prefix string, s scope, base *block, native bool) *block {
	l := r.groups[prefix]
	b := &block{prefix: prefix, scopes: []scope{s}, gen: r.classGen(l), native: native, set: map[*key]setting{}}
	fresh := l != nil && l.class != nil && r.checkClass(*l.class, s) && b.gen != g4
	if base != nil && !fresh {
		maps.Copy(b.set, base.set)
	}
	// A class line (a line that names the attributes' Java class) resets the JCS attributes. These
	// keys exist only in Lateral, so they are still inherited.
	if fresh && base != nil {
		for _, name := range []string{"Mode", "Persist", "PersistWait"} {
			if k := must(scopeCache, name); base.set[k].v != nil {
				b.set[k] = base.set[k]
			}
		}
		// So is Acks=0, so that one line gives all regions of a JCS file the behaviour of JCS.
		if k := must(scopeCache, "Acks"); base.set[k].v == int64(0) {
			b.set[k] = base.set[k]
		}
	}
	r.fill(b, l)
	if base == nil || !fresh {
		return b
	}
	// List the values of jcs.default that the class line has discarded, since that is easy to
	// overlook.
	var lost []string
	for k := range base.set {
		if _, ok := b.set[k]; !ok && k.unneededReason == "" {
			lost = append(lost, k.name())
		}
	}
	if len(lost) > 0 {
		slices.Sort(lost)
		r.report(Note, *l.class, "because of this class line, the region does not inherit from jcs.default", "not inherited: "+strings.Join(lost, ", "),
			"to inherit these settings, remove the class line")
	}
	return b
}

// checkClass warns of a class line that JCS cannot instantiate, and reports
// whether it is valid.
func (r *reader) checkClass(e entry, s scope) bool {
	want := "engine.CompositeCacheAttributes"
	if s == scopeElement {
		want = "engine.ElementAttributes"
	}
	g, below := genOf(javaTrim(e.value))
	if g == 0 {
		g = r.gen
	}
	if below != want {
		r.badValue(e, problem{fmt.Sprintf("%s is not the class of these attributes", quote(e.value)), "the line is ignored, as in JCS", "write " + g.root() + want, Warning})
	}
	return below == want
}

// ttl returns a TTL attribute. In JCS 2 and 3, its unit is set by the region's
// TimeFactorForMilliseconds.
func (r *reader) ttl(el *block, name string) time.Duration {
	d := el.time(scopeElement, name)
	factor := valueOf[int64](el, scopeElement, "TimeFactorForMilliseconds")
	if el.gen&g2to3 == 0 || factor == 1000 || d < 0 {
		return d
	}
	return times(int64(d/time.Second), times(factor, time.Millisecond))
}

// policy returns the eviction policy for a MemoryCacheName setting. An unknown class yields "lru".
func (r *reader) policy(b *block, st setting) string {
	name := st.v.(string)
	e := entry{b.prefix + ".MemoryCacheName", st.text, st.pos}
	inherited := !r.isWrittenIn(b, st)
	g, below := genOf(name)
	for _, m := range memoryPolicies {
		if below != "engine.memory."+m.class || g&m.gens == 0 {
			continue
		}
		if m.policy == "soft" && !inherited {
			r.report(Note, e, "SoftReferenceMemoryCache", "Go has no soft references: Lateral evicts the least recently used elements", "limit the region with MaxObjects or MaxBytes")
		}
		return m.policy
	}
	if !inherited {
		r.badValue(e, problem{fmt.Sprintf("%s is not a memory cache of JCS %s", quote(name), b.gen), "LRU is used, as in JCS",
			"write " + b.gen.root() + "engine.memory.lru.LRUMemoryCache", Warning})
	}
	b.adjust(scopeCache, "MemoryCacheName", b.gen.root()+"engine.memory.lru.LRUMemoryCache")
	return "lru"
}

// isWrittenIn reports whether a setting is written in the block itself, rather than inherited from
// jcs.default. Callers use it to report a problem in jcs.default once instead of for every region.
func (r *reader) isWrittenIn(b *block, st setting) bool {
	l := r.groups[b.prefix]
	return l != nil && slices.ContainsFunc(l.lines, func(e entry) bool { return e.pos == st.pos })
}

// maxLease is the longest lease of a strict region.
const maxLease = time.Minute

// checkRegion reports settings that contradict each other, and clamps values that are out of range.
func (r *reader) checkRegion(g *Region, b, el *block) {
	// IsEternal defaults to true, which silently disables a TTL.
	if g.Attr.Eternal {
		for _, name := range []string{"MaxLifeSeconds", "IdleTime"} {
			if st, ok := el.set[must(scopeElement, name)]; ok && st.v.(time.Duration) > 0 && r.isWrittenIn(el, st) {
				sp := must(scopeElement, name).spelled(el.gen)
				r.fs.add(Warning, st.pos, el.prefix+"."+sp.name, "a TTL, although IsEternal is true", "nothing expires", "add "+el.prefix+".IsEternal=false")
			}
		}
	}
	// Values below the minimum are raised to it, with a warning.
	leastObjects := 0
	if isDatabase(g.Name, b) || g.Mode != "" {
		leastObjects = -1 // no limit
	}
	for _, c := range []struct {
		n    int
		name string
		low  int
	}{{g.MaxObjects, "MaxObjects", leastObjects}, {g.SpoolChunk, "SpoolChunkSize", 1}} {
		if st, ok := b.set[must(scopeCache, c.name)]; ok && c.n < c.low && r.isWrittenIn(b, st) {
			r.fs.add(Warning, st.pos, b.prefix+"."+c.name, fmt.Sprint(c.n), fmt.Sprintf("less than %d is invalid, so %d is used", c.low, c.low), "write a positive number")
		}
	}
	g.MaxObjects, g.SpoolChunk = max(g.MaxObjects, leastObjects), max(g.SpoolChunk, 1)
	b.adjust(scopeCache, "MaxObjects", int64(g.MaxObjects))
	b.adjust(scopeCache, "SpoolChunkSize", int64(g.SpoolChunk))
	r.checkRespMap(g, b)
	if st, ok := b.set[must(scopeCache, "Lease")]; ok && g.Lease > maxLease {
		if r.isWrittenIn(b, st) {
			r.fs.add(Warning, st.pos, b.prefix+".Lease", st.text, "a removal would wait that long for a member that has died, so "+maxLease.String()+" is used", "write less")
		}
		g.Lease = maxLease
		b.adjust(scopeCache, "Lease", maxLease)
	}
	if st, ok := b.set[must(scopeCache, "ShrinkerIntervalSeconds")]; ok && g.UseShrinker && g.ShrinkerInterval <= 0 && r.isWrittenIn(b, st) {
		r.fs.add(Error, st.pos, b.prefix, fmt.Sprintf("the shrinker runs every %s", quote(st.text)), "it would run continuously", "write at least 1 second")
	}
}

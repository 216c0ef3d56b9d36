// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
)

// The values of Region.Mode.
const (
	ModeLocal      = coherence.LocalName      // "local": nothing is sent to peers
	ModeInvalidate = coherence.InvalidateName // "invalidate": updates and removals make peers drop their cached value
	ModeReplicate  = coherence.ReplicateName  // "replicate": every peer holds every value
	ModeOrdered    = coherence.OrderedName    // "ordered": every peer holds every value, and one node runs all writes
	ModeExact      = coherence.ExactName      // "exact": a database with durable writes, fencing tokens, and reads that need no clock
)

const (
	// ModeMaxObjects is the default of MaxObjects with Mode=local or invalidate. JCS's default
	// of 100 would evict almost at once.
	ModeMaxObjects = 100_000

	// The built-in endpoint serves regions with a Mode when the files define no
	// lateral auxiliary. Its port is below Linux's ephemeral range (32768 to
	// 60999), so no outgoing connection can occupy it.
	builtinName = "LTCP"
	builtinPort = 7462
)

// modeLine returns the Mode line for a prefix, which is jcs.default or jcs.region.NAME.
func (r *reader) modeLine(prefix string) (entry, bool) {
	if l := r.groups[prefix+".cacheattributes"]; l != nil {
		for _, e := range l.lines {
			if strings.EqualFold(classifyKey(e.key).attr, "Mode") {
				return e, true
			}
		}
	}
	return entry{}, false
}

// declaration returns the region declaration that the i-th entry is or implies. A region with a
// Mode, whether its own or inherited from jcs.default, needs no jcs.region.NAME line. Its attribute
// lines then imply a declaration with the auxiliaries of jcs.default.
func (r *reader) declaration(i int) (entry, bool) {
	e, p := r.files.entries[i], r.paths[i]
	if p.part == partRegion || !p.ofRegion() {
		return e, p.part == partRegion
	}
	key := p.prefix[:strings.LastIndexByte(p.prefix, '.')]
	if r.files.has(key) || !strings.EqualFold(p.attr, "Mode") && r.c.Default.Mode == "" {
		return entry{}, false
	}
	def, _ := r.files.get("jcs.default")
	return entry{key, def.value, e.pos}, true
}

// hasMode reports whether a Mode applies to a region: its own, or the Mode of jcs.default. The
// region does not inherit the Mode if its own JCS keys say how it is shared. Otherwise a Mode in
// jcs.default could put a region on the network that was declared as memory-only.
func (r *reader) hasMode(prefix string, declared entry) bool {
	if _, own := r.modeLine(prefix); own || r.c.Default.Mode == "" {
		return own
	}
	// Do not inherit the Mode if the region's own list of auxiliaries contradicts it.
	if r.files.has(prefix) && slices.ContainsFunc(readList(declared.value), r.isLateral) == (r.c.Default.Mode == ModeLocal) {
		return false
	}
	for _, group := range []string{".cacheattributes", ".elementattributes"} {
		if l := r.groups[prefix+group]; l != nil && slices.ContainsFunc(l.lines, func(e entry) bool {
			attr := classifyKey(e.key).attr
			return strings.EqualFold(attr, "IsLateral") || strings.EqualFold(attr, "UseLateral")
		}) {
			return false
		}
	}
	return true
}

// isLateral reports whether name refers to a lateral auxiliary, including the built-in endpoint.
func (r *reader) isLateral(name string) bool {
	e, defined := r.files.get("jcs.auxiliary." + name)
	if !defined {
		return name == builtinName
	}
	m := findFactory(genOf(javaTrim(e.value)))
	return m != nil && m.kind == cache.Lateral
}

// applyMode translates a region's Mode into JCS's keys, and returns the region's auxiliaries. b
// holds the region's cacheattributes, and el its elementattributes. AllowPut and IssueRemoveOnPut
// are not set here, because they belong to the endpoint, which other regions share. The node
// overrides them according to Region.Mode.
func (r *reader) applyMode(name string, b, el *block, auxiliaries []string) []string {
	st, ok := b.set[must(scopeCache, "Mode")]
	if !ok {
		return auxiliaries
	}
	mode := st.v.(string)
	line := entry{b.prefix + ".Mode", mode, st.pos}
	// The values of an ordered or replicated region may exist nowhere else, so only memory limits them.
	maxObjects := int64(ModeMaxObjects)
	if coherence.Mode(mode).Replicated() {
		maxObjects = -1
	}
	b.byDefault(scopeCache, "MaxObjects", maxObjects)
	r.modeTTL(line, el, isDatabase(name, b) && (mode == ModeOrdered || mode == ModeExact))
	if mode == ModeLocal {
		return slices.DeleteFunc(auxiliaries, r.isLateral)
	}
	r.override(line, b, must(scopeCache, "UseLateral"), true)
	r.override(line, el, must(scopeElement, "IsLateral"), mode != ModeInvalidate)
	if (mode == ModeOrdered || mode == ModeReplicate) && b.bool(scopeCache, "Strict") {
		r.report(Error, line, "Mode="+mode+" with Strict=true", "only an invalidated region can be strict",
			"write Mode=invalidate, or remove Strict")
	}
	// All other modes need an endpoint. Choose one if none is listed, and record whether the
	// built-in one is needed.
	if !slices.ContainsFunc(auxiliaries, r.isLateral) {
		auxiliaries = append(auxiliaries, r.modeEndpoint(line)...)
	}
	if slices.Contains(auxiliaries, builtinName) && !r.files.has("jcs.auxiliary."+builtinName) && r.builtin == (Pos{}) {
		r.builtin = st.pos
	}
	return auxiliaries
}

// checkModeKeys warns about lines of a region that have no effect in its mode.
func (r *reader) checkModeKeys(g *Region, b *block) {
	if g.Name == "" { // jcs.default may be written for regions of any mode
		return
	}
	for _, k := range byScope[scopeCache] {
		st, ok := b.set[k]
		if !ok || !r.isWrittenIn(b, st) || k.appliesTo(coherence.Mode(g.Mode)) {
			continue
		}
		r.fs.add(Warning, st.pos, b.prefix+"."+k.name(), k.name()+" does not apply to this region's Mode", "nothing reads the line",
			"remove it; "+describeModeKeys(cmp.Or(k.onlyMode, k.exceptMode)))
	}
}

// describeModeKeys returns a phrase that lists the keys specific to mode m.
func describeModeKeys(m coherence.Mode) string {
	var names []string
	for _, k := range byScope[scopeCache] {
		if k.onlyMode == m {
			names = append(names, k.name())
		}
	}
	switch last := len(names) - 1; last {
	case -1:
		return fmt.Sprintf("Mode=%s has no such key", m)
	case 0:
		return fmt.Sprintf("%s is the key of Mode=%s", names[0], m)
	default:
		return fmt.Sprintf("%s and %s are the keys of Mode=%s", strings.Join(names[:last], ", "), names[last], m)
	}
}

// override gives a key the value that a Mode requires.
func (r *reader) override(mode entry, b *block, k *key, value bool) {
	if st, ok := b.set[k]; ok && st.v != value && r.isWrittenIn(b, st) {
		r.fs.add(Warning, st.pos, b.prefix+"."+k.name(), fmt.Sprintf("%v contradicts Mode=%s at %s", st.v, mode.value, mode.pos), "Mode takes precedence", "remove one of the two lines")
	}
	b.imply(k, value, mode.pos)
}

// modeTTL sets IsEternal=false for a region that has a Mode and sets its own TTL. JCS ignores a TTL
// unless that line is present; with a Mode the line is optional.
//
// modeTTL also warns if the region's elements would expire because of a TTL inherited from
// jcs.default. If jcs.default has no Mode, that TTL may be meant for other regions. A Redis database
// does not keep such a TTL.
func (r *reader) modeTTL(mode entry, el *block, isRedisDatabase bool) {
	eternal := must(scopeElement, "IsEternal")
	if st, ok := el.set[eternal]; ok && r.isWrittenIn(el, st) {
		return
	}
	var inherited []string
	for _, name := range []string{"MaxLifeSeconds", "IdleTime"} {
		switch st, ok := el.set[must(scopeElement, name)]; {
		case !ok || st.v.(time.Duration) <= 0:
		case r.isWrittenIn(el, st):
			el.set[eternal] = setting{false, "false", st.pos}
		default:
			inherited = append(inherited, fmt.Sprintf("%s at %s", r.ttl(el, name), st.pos))
		}
	}
	if len(inherited) > 0 && !el.bool(scopeElement, "IsEternal") && r.c.Default.Mode == "" && !isRedisDatabase {
		r.report(Warning, mode, "the region inherits a TTL from jcs.default: "+strings.Join(inherited, ", "), "its elements expire after that time",
			"add "+el.prefix+".IsEternal=true to keep them, or =false to confirm it")
	}
}

// modeEndpoint chooses the lateral auxiliary for a region that has a Mode but lists none. It
// prefers the auxiliary of jcs.default, then the only one defined, then the built-in endpoint.
func (r *reader) modeEndpoint(mode entry) []string {
	def, _ := r.files.get("jcs.default")
	for _, name := range readList(def.value) {
		if r.isLateral(name) {
			return []string{name}
		}
	}
	switch {
	case len(r.laterals) == 1:
		return r.laterals
	case len(r.laterals) > 1:
		r.report(Error, mode, "several lateral auxiliaries are defined: "+printable(strings.Join(r.laterals, ", ")), "it is unclear which one the region uses",
			"specify the auxiliary, as in "+printable(strings.TrimSuffix(mode.key, ".cacheattributes.Mode")+"="+r.laterals[0]))
	case r.isLateral(builtinName):
		return []string{builtinName}
	default:
		r.report(Error, mode, builtinName+" is defined, but not as a lateral auxiliary", "the region has no endpoint", "correct or rename jcs.auxiliary."+builtinName)
	}
	return nil
}

// builtinEndpoint reads the attributes of the built-in endpoint.
func (r *reader) builtinEndpoint() {
	const head = "jcs.auxiliary." + builtinName
	class := r.gen.root() + "auxiliary.lateral.socket.tcp.LateralTCPCacheFactory"
	b := r.builtinBlock(builtinName, r.builtin, scopeLateral)
	r.checkUnusedEndpoint()
	b.byDefault(scopeLateral, "TcpListenerPort", int64(builtinPort))
	a := Auxiliary{Name: builtinName, Kind: cache.Lateral, Factory: class, Generation: r.gen.String(), Where: r.builtin, Lateral: r.readEndpoint(b)}
	r.c.blocks = append(r.c.blocks, b)
	r.readSerializer(&a, entry{key: head}, r.gen)
	r.c.Auxiliaries = append(r.c.Auxiliaries, a)
}

// checkUnusedEndpoint reports an error if the built-in endpoint is used while the files set Tcp or
// Cluster keys on a name that is not a lateral auxiliary. Otherwise a typo in that name would
// silently drop a secret or an address.
func (r *reader) checkUnusedEndpoint() {
	for i, p := range r.paths {
		attr := strings.ToLower(p.attr)
		if p.part == partAttributes && p.name != builtinName && !r.isLateral(p.name) && (strings.HasPrefix(attr, "tcp") || strings.HasPrefix(attr, "cluster")) {
			e := r.files.entries[i]
			r.fs.explain(e.pos, r.fs.add(Error, e.pos, e.key, printable(p.name)+" is not a lateral auxiliary",
				"regions with a Mode would use the built-in endpoint without this setting", "write jcs.auxiliary."+builtinName+".attributes."+printable(p.attr)))
			return
		}
	}
}

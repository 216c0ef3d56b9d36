// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// A lineGroup holds the unparsed lines that share a key prefix, which are the attributes of one
// region, auxiliary or pool.
type lineGroup struct {
	keyPath keyPath // the path of the group's first line
	// class is the line that names the attributes' Java class, or nil.
	class *entry
	lines []entry // the attribute lines, without the class line
}

// A block holds the parsed values of a lineGroup. It contains each key that is written in the group
// itself, or inherited from jcs.default.
type block struct {
	prefix string
	// head and value are the key and value of the line that declares the block. Effective shows
	// them.
	head   string
	value  string
	doc    string
	pos    Pos
	gen    gen
	scopes []scope
	// quiet suppresses the note "accepted, not needed" for each key, because one finding covers the
	// whole block.
	quiet bool
	set   map[*key]setting
	own   []*key // the keys of set that are written in the group itself

	// native marks a block that is parsed by Lateral's rules, such as a region with a Mode or a
	// built-in auxiliary. These have no equivalent in JCS, so JCS's quirks do not apply to their
	// keys.
	native bool
	// implied holds the values that Lateral has derived from other keys or has corrected. They take
	// precedence over the written values in the map set, and regions do not inherit them.
	implied map[*key]setting
	failed  []*key         // keys whose invalid value has already been reported
	origins map[Pos]origin // how each line of the files got its key and value
	dropped bool           // JCS cannot construct this auxiliary, and runs without it
}

// adjust records the value that applies in place of the written one.
func (b *block) adjust(s scope, name string, v any) {
	k := must(s, name)
	b.imply(k, v, b.set[k].pos)
}

func (b *block) imply(k *key, v any, pos Pos) {
	if b.implied == nil {
		b.implied = map[*key]setting{}
	}
	b.implied[k] = setting{v, fmt.Sprint(v), pos}
}

// get returns the implied or written value of a key. It returns false if the key has its default.
func (b *block) get(k *key) (setting, bool) {
	if st, ok := b.implied[k]; ok {
		return st, true
	}
	st, ok := b.set[k]
	return st, ok
}

// A setting is a parsed value, with its original text and position.
type setting struct {
	v    any
	text string
	pos  Pos
}

// fill reads the lines of a lineGroup into the block.
func (r *reader) fill(b *block, l *lineGroup) {
	if l == nil {
		return
	}
	// strict means that a malformed number is fatal, as it is for region and pool attributes in JCS 4.
	// exact means that attribute names are case-sensitive, as they are for those attributes and for
	// pool attributes in JCS 1.3.
	strict := b.gen == g4 && (slices.Contains(b.scopes, scopeCache) || slices.Contains(b.scopes, scopeElement) || slices.Contains(b.scopes, scopePool))
	exact := strict || b.gen == g13 && slices.Contains(b.scopes, scopePool)
	before := map[*key]entry{}
	for _, e := range l.lines {
		attr := classifyKey(e.key).attr
		k, sp := r.findKey(b, e, attr, exact)
		if k == nil {
			continue
		}
		if first, twice := before[k]; twice {
			r.files.ignored = append(r.files.ignored, first)
			r.report(Warning, e, fmt.Sprintf("the same attribute as %s at %s", printable(first.key), first.pos),
				"JCS may use either line; Lateral uses the last one", "remove one of the two lines")
		}
		before[k] = e
		r.storeValue(b, k, sp, strict, e)
	}
}

// storeValue parses the value of one line into the block, and reports any problems with it.
func (r *reader) storeValue(b *block, k *key, sp *spelling, strict bool, e entry) {
	if k.unneededReason != "" && !b.quiet {
		r.report(Note, e, "accepted, not needed", k.unneededReason, "leave it for JCS, or remove it")
	}
	// Record that the line takes effect, for checkGuards.
	r.stored[e.key] = true
	guarded := k.scope == scopeLateral && guardOf(k.name()) != nil
	if guarded {
		r.guarded = append(r.guarded, e)
	}
	// own selects Lateral's parsing rules instead of JCS's.
	own := b.native || sp.gens == 0 || k.own&b.gen != 0 && sp.typ == tList
	if own && r.files.incomplete[e.key] && (e.pos.Line > 0 || guarded) {
		// An incomplete value is not safe to use. For example, an empty ClusterSecretFile would
		// turn authentication off.
		r.report(Error, e, "part of the value is missing", notGuessed, "write the whole value in this line")
	}
	if guarded && r.files.origins[e.pos].short && javaTrim(r.files.raw[e.key]) == "" {
		r.report(Error, e, "the value is missing", notGuessed, "write it in this line, or remove the line")
	}
	var v any
	var bad *problem
	switch {
	case sp.typ == tServers:
		v = r.readPeerList(b, k, e)
	case own:
		if v, bad = readOwn(k, sp, e.value); bad != nil {
			r.report(bad.severity, e, bad.saw, bad.why, bad.do)
		}
	default:
		if v, bad = readValue(k, sp, b.gen, strict, e.value); bad == nil {
			break
		}
		if k.secret {
			bad.saw = "blanks at the end of the value"
		}
		if sp.typ == tAddr {
			bad.severity, bad.why = Warning, b.withoutGroup()
		}
		r.badValue(e, *bad)
	}
	if names, ok := v.([]string); ok && b.native && k.name() == "DnsPeers" {
		v = withPort(names, r.listenerPort(b))
	}
	// An unusable value leaves the key as it was.
	if v == nil {
		b.failed = append(b.failed, k)
		return
	}
	if text, ok := v.(string); ok && sp.typ == tString && !k.secret && k.unneededReason == "" {
		if saw, _ := typingError(text); saw != "" {
			r.badValue(e, problem{why: "it is read as " + quote(text), severity: Warning})
		}
	}
	b.set[k], b.own = setting{v, e.value, e.pos}, append(b.own, k)
}

// findKey returns the table key that a line of the block sets, and the spelling that it uses. If
// the line sets no key, findKey reports why and returns nil.
func (r *reader) findKey(b *block, e entry, attr string, exact bool) (*key, *spelling) {
	if strings.Contains(attr, ".") && !slices.Contains(b.scopes, scopeServer) {
		r.report(Warning, e, "a dot within the attribute's name", "JCS silently ignores the line",
			didYouMean(attr[strings.LastIndexByte(attr, '.')+1:], b.names(), "remove the line"))
		return nil, nil
	}
	if k, sp := b.findOwn(attr); k != nil {
		return k, sp
	}
	// Unless exact is set, JCS ignores the case of the first letter, as for a JavaBean property.
	same := func(name string) bool {
		return name == attr || !exact && attr != "" && len(name) == len(attr) && name[1:] == attr[1:] && strings.EqualFold(name[:1], attr[:1])
	}
	// Look for the name in the block's generation. Remember a match in another generation, for the
	// advice below.
	var elsewhere *key
	var theirs spelling
	for _, s := range b.scopes {
		for _, k := range byScope[s] {
			if sp := k.spelled(b.gen); sp != nil && same(sp.name) {
				if k.own&b.gen != 0 && sp.gens != 0 {
					r.report(Note, e, fmt.Sprintf("JCS %s does not know it", b.gen), "Lateral honours it; JCS nodes with this file ignore it", "")
				}
				return k, sp
			}
			for i, sp := range k.aliases {
				if sp.gens&b.gen != 0 && same(sp.name) {
					return k, &k.aliases[i]
				}
			}
			for _, sp := range slices.Concat(k.spell, k.aliases) {
				if same(sp.name) {
					elsewhere, theirs = k, sp
				}
			}
		}
	}
	// No key matches, so give the most specific warning possible.
	ignored := "JCS " + b.gen.String() + " ignores the line with a warning"
	if exact && b.gen == g4 {
		ignored = "JCS 4 silently ignores the line"
	}
	if b.native {
		ignored = "the line is ignored"
	}
	switch {
	case r.fs.full():
		r.fs.dropped++
	case isMaxMemory(attr):
		r.fs.warnOnce("attribute "+attr, e, "unknown attribute", ignored, maxMemoryHint)
	case elsewhere == nil:
		r.fs.warnOnce("attribute "+attr, e, "unknown attribute", ignored, didYouMean(attr, b.names(), "remove the line, or see lateral config reference"))
	case elsewhere.spelled(b.gen) == nil:
		r.fs.warnOnce("attribute "+attr, e, "an attribute of JCS "+theirs.gens.String(), ignored, "remove the line")
	default:
		sp := elsewhere.spelled(b.gen)
		r.fs.warnOnce("attribute "+attr, e, fmt.Sprintf("the spelling of JCS %s, in a file of JCS %s", theirs.gens, b.gen), ignored+": the default, "+cmp.Or(sp.def, "none")+", applies",
			"write "+sp.name+"="+respell(e.value, &theirs, sp))
	}
	return nil, nil
}

// findOwn looks up an attribute name leniently: in any letter case, and in the spelling of any JCS
// generation. In a block that is parsed by Lateral's rules (b.native), it considers all keys. In
// other blocks it considers only Lateral's own boolean keys, because ignoring one for its spelling
// would be unsafe.
func (b *block) findOwn(attr string) (*key, *spelling) {
	for _, s := range b.scopes {
		for _, k := range byScope[s] {
			if !b.native && (k.spell[0].gens != 0 || k.spell[0].typ != tBool) {
				continue
			}
			if sp := k.spelled(b.gen); sp != nil && strings.EqualFold(sp.name, attr) {
				return k, sp
			}
			for i, sp := range k.spell {
				if strings.EqualFold(sp.name, attr) {
					return k, &k.spell[i]
				}
			}
		}
	}
	return nil, nil
}

// respell converts a value from the unit of one spelling to the unit of another, for example 30 to
// PT30S.
func respell(value string, from, to *spelling) string {
	n, bad := readNumber(tLong, false, javaTrim(value))
	switch {
	case from.typ == to.typ || bad != nil && (from.typ == tSeconds || from.typ == tMillis):
		return printable(value)
	case to.typ == tISO && from.typ == tSeconds && n.(int64) >= 0:
		return fmt.Sprintf("PT%dS", n)
	case to.typ == tSeconds && from.typ == tISO:
		if d, ok := parseISO(javaTrim(value)); ok {
			return fmt.Sprint(int64(d / time.Second))
		}
	case to.typ == tMillis && from.typ == tISO:
		if d, ok := parseISO(javaTrim(value)); ok {
			return fmt.Sprint(d.Milliseconds())
		}
	}
	return printable(value)
}

// names returns the attribute names that are valid in the block.
func (b *block) names() []string {
	var names []string
	for _, s := range b.scopes {
		for _, k := range byScope[s] {
			if sp := k.spelled(b.gen); sp != nil {
				names = append(names, sp.name)
			}
		}
	}
	return names
}

// valueOf returns the value of a key, given its name in the table. If the key is not set, it
// returns the default of the block's generation.
func valueOf[T any](b *block, s scope, name string) T {
	k := must(s, name)
	if st, ok := b.get(k); ok {
		return st.v.(T)
	}
	sp := k.spelled(b.gen)
	if sp == nil {
		sp = &k.spell[0]
	}
	var none T
	if sp.def == "" || sp.typ == tServers {
		return none
	}
	v, _ := readValue(k, sp, b.gen, false, sp.def)
	t, ok := v.(T)
	if !ok {
		panic(fmt.Sprintf("ccf: %s is not a %T", name, none))
	}
	return t
}

func (b *block) written(s scope, name string) bool { _, ok := b.set[must(s, name)]; return ok }

func (b *block) num(s scope, name string) int            { return int(valueOf[int64](b, s, name)) }
func (b *block) bool(s scope, name string) bool          { return valueOf[bool](b, s, name) }
func (b *block) time(s scope, name string) time.Duration { return valueOf[time.Duration](b, s, name) }
func (b *block) text(s scope, name string) string        { return valueOf[string](b, s, name) }
func (b *block) list(s scope, name string) []string      { return valueOf[[]string](b, s, name) }
func (b *block) addr(s scope, name string) netip.Addr    { return valueOf[netip.Addr](b, s, name) }

// builtinBlock reads the attributes of an auxiliary that needs no class.
func (r *reader) builtinBlock(name string, pos Pos, scopes ...scope) *block {
	b := &block{prefix: "jcs.auxiliary." + name + ".attributes", scopes: scopes, gen: r.gen, native: true, set: map[*key]setting{}, pos: pos}
	r.fill(b, r.groups[b.prefix])
	return b
}

// byDefault overrides the table's default for a key. It has no effect if the key is written.
func (b *block) byDefault(s scope, name string, v any) {
	if !b.written(s, name) {
		b.imply(must(s, name), v, Pos{})
	}
}

// A reporter reports a finding at the line of a key, or at the block's declaration if the key is not written.
type reporter func(sev Severity, name, saw, why, do string)

func (r *reader) reporter(b *block, s scope) reporter {
	return func(sev Severity, name, saw, why, do string) {
		pos := cmp.Or(b.set[must(s, name)].pos, b.pos)
		r.fs.add(sev, pos, b.prefix+"."+name, saw, why, do)
	}
}

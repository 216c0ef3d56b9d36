// SPDX-License-Identifier: Apache-2.0

package javakey

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"lateral/internal/base/javaser"
	"lateral/internal/base/textfmt"
)

func text(s string) javaser.Value { return &javaser.String{S: s} }

func box(v any) javaser.Value {
	b, err := javaser.Of(v)
	if err != nil {
		panic(err)
	}
	return b
}

func pair(class string, a, b javaser.Value) *javaser.Object {
	c := &javaser.Class{Name: class, UID: 1, Flags: javaser.Serializable,
		Fields: []javaser.Field{{Type: 'L', Name: "a", Sig: javaser.ObjectSig}, {Type: 'L', Name: "b", Sig: javaser.ObjectSig}}}
	return &javaser.Object{Class: c, Parts: []javaser.Part{{Class: c, Refs: []javaser.Value{a, b}}}}
}

func array(class string, values ...javaser.Value) *javaser.Array {
	return &javaser.Array{Class: &javaser.Class{Name: class, Flags: javaser.Serializable}, Refs: values}
}

func enum(name string) javaser.Value {
	class := &javaser.Class{Name: "Day", Flags: javaser.Serializable | javaser.IsEnum, Super: javaser.EnumBase}
	return &javaser.Enum{Class: class, Const: &javaser.String{S: name}}
}

func encode(t testing.TB, v javaser.Value) string {
	t.Helper()
	b, err := javaser.Encode(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func canonical(t testing.TB, v javaser.Value) string {
	t.Helper()
	stream, err := Canonical(v)
	if err != nil {
		t.Fatal(err)
	}
	return stream
}

// checkedName returns the display name of a serialized Java key. It fails the test if the name is too long, or
// would need escaping on a terminal or within a shell's single quotes.
func checkedName(t testing.TB, stream string) string {
	t.Helper()
	name := Name(stream)
	if len(name) > MaxName || !IsName(name) || !utf8.ValidString(name) || textfmt.Escape(name) != name || strings.ContainsAny(name, `'\`) {
		t.Fatalf("a name of %d bytes: %q, want a valid name within MaxName that needs no escaping", len(name), name)
	}
	return name
}

func examples() map[string]javaser.Value {
	cyclic := pair("Key", nil, nil)
	cyclic.Parts[0].Refs[1] = array("[Ljava.lang.Object;", cyclic)
	day := enum("MONDAY")
	return map[string]javaser.Value{
		`java:x.Key{a=7,b=String["3",null]}`:        pair("x.Key", box(7), array("[Ljava.lang.String;", text("3"), nil)),
		`java:Key{a=7L,b=byte[0x00ff]}`:             pair("Key", box(int64(7)), box([]byte{0, 255})),
		`java:Key{a=Day{MONDAY},b=Day{MONDAY}}`:     pair("Key", day, day),
		`java:Key{a=null,b=Object[^2]}`:             cyclic,
		`java:int[][null]`:                          array("[[I", nil),
		`java:java.util.Date{1970-01-02T00:00:00Z}`: box(time.Unix(86400, 0)),

		`java:java.util.ArrayList{size=1,(0x00000001,"k")}`:    box([]any{"k"}),
		`java:K%7B%0A{a="%1B[2J%E2%80%AE",b="%27%22%5C%25 ü"}`: pair("K{\n", text("\x1b[2J\u202e"), text(`'"\% ü`)),
	}
}

func TestNames(t *testing.T) {
	for want, key := range examples() {
		stream := encode(t, key)
		if got := checkedName(t, stream); got != want {
			t.Errorf("Name = %s, want %s", got, want)
		}
		if canonical(t, key) != stream {
			t.Errorf("%s needs no rewriting, but its stream is not the one that earlier builds store", want)
		}
	}
}

// A generator builds random keys. The fields source chooses their content, and the sharing source
// chooses which equal values are the same object.
type generator struct {
	fields, sharing *rand.Rand
	made            map[string]javaser.Value
}

// leaves are distinct values that look alike in print, and must still get distinct names.
var leaves = []any{nil, "null", "", "7", 7, int64(7), int16(7), int8(7), javaser.Char(7), 7.0, float32(7), true, "true", `7","7`, "%22", `"`,
	[]byte{7}, strings.Repeat("x", MaxName) + "a", strings.Repeat("x", MaxName) + "b"}

// value returns a random value and a description. Two values are equal exactly if their
// descriptions are.
func (g *generator) value(depth int) (v javaser.Value, description string) {
	kind := g.fields.IntN(len(leaves) + 1)
	switch {
	case depth == 0 || (depth < 3 && g.fields.IntN(3) == 0):
		a, ofA := g.value(depth + 1)
		b, ofB := g.value(depth + 1)
		kinds := []javaser.Value{pair("a.Key", a, b), pair("b.Key", a, b), array("[Ljava.lang.Object;", a, b), array("[La.Key;", a, b), javaser.List([]javaser.Value{a, b})}
		kind %= len(kinds)
		v, description = kinds[kind], fmt.Sprintf("(%d %s %s)", kind, ofA, ofB)
	case kind == len(leaves):
		v, description = enum("MONDAY"), "enum"
	default:
		v, description = box(leaves[kind]), fmt.Sprint(kind)
	}
	if earlier, ok := g.made[description]; ok && g.sharing.IntN(2) == 0 {
		return earlier, description
	}
	g.made[description] = v
	return v, description
}

func TestEqualKeysAreOneKeyAndOthersDiffer(t *testing.T) {
	type identity struct{ stream, name string }
	identities, owners := map[string]identity{}, map[string]string{}
	rewritten := 0
	for seed := range uint64(6000) {
		g := generator{rand.New(rand.NewPCG(seed/3, 1)), rand.New(rand.NewPCG(seed, 2)), map[string]javaser.Value{}}
		key, description := g.value(0)
		written := encode(t, key)
		id := identity{canonical(t, key), checkedName(t, written)}
		if first, ok := identities[description]; ok && first != id {
			t.Fatalf("seed %d: equal keys are %q and %q", seed, first, id)
		}
		identities[description] = id
		for _, part := range []string{id.stream, id.name} {
			if owner, ok := owners[part]; ok && owner != description {
				t.Fatalf("seed %d: %s and %s are both %q", seed, owner, description, part)
			}
			owners[part] = description
		}
		if written != id.stream {
			rewritten++
		}
	}
	if rewritten < 300 || len(identities) < 1000 {
		t.Errorf("only %d streams with shared references, of %d keys; want at least 300 and 1000", rewritten, len(identities))
	}
}

func TestCanonicalFormRespectsLimits(t *testing.T) {
	nest := func(levels int, twice bool) func(javaser.Value) javaser.Value {
		return func(v javaser.Value) javaser.Value {
			v = pair("K", v, v)
			for range levels - 1 {
				outer := pair("K", v, nil)
				if twice {
					outer.Parts[0].Refs[1] = v
				}
				v = outer
			}
			return v
		}
	}
	padded := func(bytes int) func(javaser.Value) javaser.Value {
		return func(v javaser.Value) javaser.Value {
			return pair("K", text(strings.Repeat("ü", bytes/2)), pair("K", v, v))
		}
	}
	ring := func(v javaser.Value) javaser.Value {
		inner := pair("K", nil, pair("K", v, v))
		inner.Parts[0].Refs[0] = pair("K", inner, inner)
		return inner.Parts[0].Refs[0]
	}
	for name, c := range map[string]struct {
		around    func(javaser.Value) javaser.Value
		rewritten bool
	}{
		"cyclic": {ring, true}, "deep": {nest(MaxDepth, false), true}, "too deep": {nest(MaxDepth+1, false), false},
		"too deep to decode": {nest(500, false), false}, "exponential": {nest(60, true), false},
		"large": {padded(MaxBytes - 200), true}, "too large": {padded(MaxBytes), false},
	} {
		key := c.around(text("a"))
		stream, written := canonical(t, key), encode(t, key)
		if (stream != written) != c.rewritten || len(stream) > max(len(written), MaxBytes) {
			t.Errorf("%s: %d bytes became %d, want rewritten = %t and no growth past MaxBytes", name, len(written), len(stream), c.rewritten)
		}
		if checkedName(t, stream) != checkedName(t, written) || Name(stream) == Name(encode(t, c.around(text("b")))) {
			t.Errorf("%s: the name %s does not identify the key", name, Name(stream))
		}
		if n := testing.AllocsPerRun(1, func() { Name(written) }); n > 4*MaxBytes {
			t.Errorf("%s: the name takes %v allocations", name, n)
		}
	}
}

func TestVariants(t *testing.T) {
	s, n := text("7"), box(0)
	shared := encode(t, pair("K", pair("K", s, n), pair("K", s, n)))
	apart := encode(t, pair("K", pair("K", s, n), pair("K", text("7"), box(0))))
	for _, stream := range []string{shared, apart} {
		if canonical, interned := Variants(stream); canonical != apart || interned != shared {
			t.Errorf("the variants of %q are %q and %q, want the unshared and the shared encoding", stream, canonical, interned)
		}
	}
}

func FuzzName(f *testing.F) {
	for _, key := range examples() {
		f.Add(encode(f, key))
		f.Add(encode(f, pair("K", key, key)))
	}
	f.Fuzz(func(t *testing.T, stream string) {
		name := checkedName(t, stream)
		canonical, _ := Variants(stream)
		if again, _ := Variants(canonical); again != canonical || Name(canonical) != name {
			t.Errorf("the canonical form is not stable: %s became %s: %q, and then %q", name, Name(canonical), canonical, again)
		}
	})
}

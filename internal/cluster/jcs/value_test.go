// SPDX-License-Identifier: Apache-2.0

package jcs

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/javaser"
)

func java(t testing.TB, p any) javaser.Value {
	v, err := javaser.Of(p)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// TestValues converts Java values to cache values and back.
func TestValues(t *testing.T) {
	day := time.UnixMilli(86400000).UTC()
	for _, c := range []struct {
		java any
		form cache.Form
		read any
		text string // the expected output of Tree
	}{
		{"text é😀", cache.FormBytes, []byte("text é😀"), "text é😀"},
		{"", cache.FormBytes, []byte(""), ""},
		{[]byte{0xff, 1}, cache.FormByteArray, []byte{0xff, 1}, "\xff\x01"},
		{[]byte("text"), cache.FormByteArray, []byte("text"), "text"},
		{"lone \xed\xa0\xbd", cache.FormJava, "lone \xed\xa0\xbd", `"lone \xed\xa0\xbd"`},
		{int32(42), cache.FormJava, int32(42), "42 (Integer)"},
		{int64(-1), cache.FormJava, int64(-1), "-1 (Long)"},
		{true, cache.FormJava, true, "true (Boolean)"},
		{2.5, cache.FormJava, 2.5, "2.5 (Double)"},
		{day, cache.FormJava, day, "1970-01-02T00:00:00Z (Date)"},
		{[]any{"a", nil}, cache.FormJava, []any{"a", nil}, "ArrayList [2]\n  0: \"a\"\n  1: null"},
		{javaser.Map{{Key: "k", Value: int32(1)}}, cache.FormJava, javaser.Map{{Key: "k", Value: int32(1)}}, "HashMap {1}\n  \"k\": 1 (Integer)"},
		{javaser.Set{"s"}, cache.FormJava, javaser.Set{"s"}, "HashSet [1]\n  0: \"s\""},
	} {
		v, err := ValueOf(java(t, c.java))
		if err != nil || v.Form != c.form {
			t.Errorf("ValueOf(%v) has form %d, %v, want form %d", c.java, v.Form, err, c.form)
		}
		if p, ok := Read(v); !ok || !reflect.DeepEqual(p, c.read) {
			t.Errorf("Read(%v) = %#v, want %#v", c.java, p, c.read)
		}
		if text := strings.TrimSpace(Tree(v)); text != c.text {
			t.Errorf("Tree(%v) = %q, want %q", c.java, text, c.text)
		}
		back, err := Java(v)
		if err != nil || javaser.Tree(back) != javaser.Tree(java(t, c.java)) {
			t.Errorf("%v came back as %s (%v)", c.java, javaser.Tree(back), err)
		}
		if made, err := Make(c.java); err != nil || made != v {
			t.Errorf("Make(%v) = %v, %v, want the result of ValueOf", c.java, made, err)
		}
		want, known := javaser.Hash(java(t, c.java), 1<<20)
		if h, ok := Hash(v); ok != known || h != want {
			t.Errorf("%v: hash %d %v, want %d %v", c.java, h, ok, want, known)
		}
	}
	if v, err := Java(cache.Value{Bytes: "\xff"}); err != nil || javaser.Tree(v) != "byte[1] ff\n" {
		t.Errorf("Java of invalid UTF-8 = %v, %v, want a byte array", v, err)
	}
	if _, err := Java(cache.Value{Bytes: "x", Form: cache.FormHash}); err == nil {
		t.Error("a Redis hash was converted to a Java value, want an error")
	}
	if _, err := Java(cache.Value{Bytes: "x", Form: cache.FormJava}); err == nil || !strings.HasPrefix(Tree(cache.Value{Bytes: "x", Form: cache.FormJava}), "not readable") {
		t.Error("an invalid Java stream is not reported as unreadable")
	}
}

// Keys survive a round trip through the Java representation of each JCS version.
func TestKeys(t *testing.T) {
	object, err := javaser.Encode(java(t, []any{"k"}))
	if err != nil {
		t.Fatal(err)
	}
	for _, g := range Generations {
		for key, text := range map[string]string{
			"plain":                                        "plain",
			"clé-漢字-😀":                                     "clé-漢字-😀",
			cache.PlainKey("\x00g"):                        "\x00g",
			cache.JavaKey('I', "7"):                        "7 (Integer)",
			cache.JavaKey('J', "-7"):                       "-7 (Long)",
			cache.JavaKey('S', "300"):                      "300 (Short)",
			cache.JavaKey('B', "-1"):                       "-1 (Byte)",
			cache.JavaKey('C', "97"):                       "97 (Character)",
			cache.JavaKey('Z', "true"):                     "true (Boolean)",
			cache.JavaKey('D', "NaN"):                      "NaN (Double)",
			cache.JavaKey('F', "0.1"):                      "0.1 (Float)",
			cache.JavaKey('O', string(object)):             `java:java.util.ArrayList{size=1,(0x00000001,"k")}`,
			cache.GroupKey("grp", "user"):                  "grp/user",
			cache.GroupKey("", "user"):                     "/user",
			cache.GroupKey("grp", cache.JavaKey('I', "3")): "grp/3 (Integer)",
		} {
			v, err := g.JavaKey("alpha", key)
			if err != nil {
				t.Errorf("%s: %q: %v", g.Name, text, err)
				continue
			}
			back, whole, err := KeyOf(v)
			if err != nil || whole || back != key {
				t.Errorf("%s: %q came back as %q, %v, %v", g.Name, key, back, whole, err)
			}
			if cache.KeyText(key) != text {
				t.Errorf("%q is shown as %q, want %q", key, cache.KeyText(key), text)
			}
		}
		if key, whole, err := KeyOf(g.JavaGroup("alpha", "grp")); key != "grp" || !whole || err != nil {
			t.Errorf("%s: a group came back as %q, %v, %v", g.Name, key, whole, err)
		}
		for _, bad := range []string{"\xff", cache.JavaKey('I', "x"), cache.JavaKey('B', "128"), cache.JavaKey('?', "1"), cache.JavaKey('O', "x"), cache.JavaKey('C', "70000")} {
			if v, err := g.JavaKey("alpha", bad); err == nil {
				t.Errorf("%s: JavaKey(%q) = %s, want an error", g.Name, bad, javaser.Tree(v))
			}
		}
	}
	for _, bad := range []javaser.Value{nil, JCS3.element.newObject(func(fieldRole) any { return nil }), JCS3.attr.newObject(func(fieldRole) any { return nil })} {
		if key, _, err := KeyOf(bad); err == nil {
			t.Errorf("KeyOf(%s) = %q, want an error", javaser.Tree(bad), key)
		}
	}
}

// Element attributes survive a round trip through each JCS version, within the limits of its format.
func TestAttributes(t *testing.T) {
	created := time.UnixMilli(1795335015191).UTC()
	for _, g := range Generations {
		for _, life := range []time.Duration{-1, time.Second, time.Hour, 1500 * time.Millisecond, 250 * 365 * 24 * time.Hour} {
			e := &cache.Element{Stamp: cache.StampAt(created.UnixMilli(), 1), Accessed: created.UnixMilli() + 7,
				Attr: &cache.Attributes{Eternal: life < 0, Lateral: true, MaxLife: life, MaxIdle: 30 * time.Second, Size: 5}}
			a := AttributesOf(e)
			back, err := parseAttributes(a.object(g))
			if err != nil {
				t.Fatal(err)
			}
			want := *e.Attr
			if g.Root == JCS13.Root && life == 1500*time.Millisecond {
				want.MaxLife = 2 * time.Second // rounded up, so that the element never expires early
			}
			if g == JCS4 {
				want.Size = 0 // JCS 4 has no size field
			}
			if back.Cache() != want || !back.Created.Equal(created) || !back.Accessed.Equal(created.Add(7*time.Millisecond)) {
				t.Errorf("%s, TTL %v: round trip gave %+v, created %v; want %+v, created %v", g.Name, life, back, back.Created, want, created)
			}
		}
	}
}

// TestStamp: the version of an element put by a Java node is its creation time there.
func TestStamp(t *testing.T) {
	m := Message{Requester: -5, Element: Element{Attr: &Attributes{Created: time.UnixMilli(77)}}}
	if s := m.Stamp(); s != cache.StampAt(77, cache.NodeID(0xfffffffffffffffb)) {
		t.Errorf("Stamp = %v, want 77 ms and the requester as the node", s)
	}
}

// ForeignClasses reports application classes only for the captured values that contain them.
func TestForeign(t *testing.T) {
	captures(t, "c2s", func(path string, g *Generation, b []byte) {
		for _, m := range messages(t, b, serializerOf(path)) {
			v, err := ValueOf(m.Value)
			if want := strings.Contains(path, "custom"); m.Op == Update && (err != nil || len(ForeignClasses("k", v)) > 0 != want) {
				t.Errorf("%s: ForeignClasses = %v, %v, want some only in the custom captures", path, ForeignClasses("k", v), err)
			}
		}
	})
}

// ForeignClasses lists each non-JDK class in a key or value once, up to maxForeign classes.
func TestForeignNames(t *testing.T) {
	class := func(name string) *javaser.Class {
		return &javaser.Class{Name: name, UID: 1, Flags: javaser.Serializable}
	}
	object := func(name string) *javaser.Object {
		c := class(name)
		return &javaser.Object{Class: c, Parts: []javaser.Part{{Class: c}}}
	}
	people := &javaser.Array{Class: class("[Lcom.example.Person;"), Refs: []javaser.Value{object("com.example.Person")}}
	v, err := ValueOf(javaser.List([]javaser.Value{object("com.example.Person"), object("com.example.Mail"), people, object("java.util.Locale"), &javaser.String{S: "x"}}))
	if err != nil {
		t.Fatal(err)
	}
	if got, want := ForeignClasses("k", v), []string{"com.example.Person", "com.example.Mail", "[Lcom.example.Person;"}; !slices.Equal(got, want) {
		t.Errorf("ForeignClasses = %v, want %v", got, want)
	}
	key, _, err := KeyOf(object("com.example.Key"))
	if err != nil {
		t.Fatal(err)
	}
	for _, k := range []string{key, cache.GroupKey("g", key)} {
		if got := ForeignClasses(k, cache.Value{Bytes: "x"}); !slices.Equal(got, []string{"com.example.Key"}) {
			t.Errorf("ForeignClasses = %v, want com.example.Key", got)
		}
	}
	var many []javaser.Value
	for i := range 100 {
		many = append(many, object(fmt.Sprint("com.example.C", i)))
	}
	if v, err = ValueOf(javaser.List(many)); err != nil || len(ForeignClasses("k", v)) != maxForeign {
		t.Errorf("ForeignClasses = %v, %v, want maxForeign names", ForeignClasses("k", v), err)
	}
}

// A key or value whose class is on the deserialization deny list cannot be converted for a Java node. Tree can
// still display the value.
func TestRefusedClasses(t *testing.T) {
	class := &javaser.Class{Name: "org.apache.commons.collections.functors.InvokerTransformer", UID: 1, Flags: javaser.Serializable}
	o := &javaser.Object{Class: class, Parts: []javaser.Part{{Class: class}}}
	v, err := ValueOf(o)
	if err != nil {
		t.Fatal(err)
	}
	var denied *javaser.DeniedError
	if _, err := Java(v); !errors.As(err, &denied) || denied.Class != class.Name {
		t.Error(err)
	}
	if s := Tree(v); !strings.HasPrefix(s, class.Name) {
		t.Errorf("Tree = %q, want it to start with the class name", s)
	}
	key, _, err := KeyOf(o)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := JCS3.JavaKey("alpha", key); !errors.As(err, &denied) {
		t.Error(err)
	}
}

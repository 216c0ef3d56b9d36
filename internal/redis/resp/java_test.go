// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/javaser"
	"lateral/internal/cluster/jcs"
)

// Redis clients on every node read Java values as strings. Commands such as INCR preserve the Java type.
func TestJavaValues(t *testing.T) {
	s := newSite(t, 2)
	c, other := s.client(0, "2"), s.client(1, "2")
	for _, v := range []struct{ kind, text, back string }{
		{"string", "text", "text"}, {"int", "42", "42"}, {"long", "9000000000", "9000000000"}, {"double", "2", "2.0"}, {"boolean", "true", "true"},
		{"date", "86400000", "1970-01-02T00:00:00Z"}, {"bytes", "\x00\xff", "\x00\xff"},
		{"list", `["a", 1]`, `["a",1]`}, {"set", `["a"]`, `["a"]`}, {"map", `{"k": 2.5}`, `{"k":2.5}`},
	} {
		c.Expect("OK", "LATERAL.SET", "k-"+v.kind, strings.ToUpper(v.kind), v.text)
		c.Expect(v.back, "GET", "k-"+v.kind)
		c.Expect("string", "TYPE", "k-"+v.kind)
		other.Until(v.back, "GET", "k-"+v.kind)
		other.Expect(v.kind, "LATERAL.TYPE", "k-"+v.kind)
	}
	c.Expect("[42 nil 9000000000]", "MGET", "k-int", "none", "k-long")
	c.Expect("#2", "STRLEN", "k-int")
	c.Expect("00000000", "GETRANGE", "k-long", "2", "-1")

	// A command preserves the Java type, and fails if its result does not fit that type.
	c.Expect("#43", "INCR", "k-int")
	c.Expect("int", "LATERAL.TYPE", "k-int")
	other.Until("43", "GET", "k-int")
	c.Expect("#9000000010", "INCRBY", "k-long", "10")
	c.Expect("long", "LATERAL.TYPE", "k-long")
	c.Expect("4.0", "INCRBYFLOAT", "k-double", "2")
	c.Expect("4.0", "GET", "k-double")
	c.Expect("double", "LATERAL.TYPE", "k-double")
	c.Expect("#3", "APPEND", "k-int", "7")
	c.Expect("int", "LATERAL.TYPE", "k-int")
	const not = "; SET replaces it with a string, LATERAL.SET with any type"
	c.Expect("-ERR the value is a Java int, which 2147483648 is not"+not, "INCRBY", "k-int", "2147483211")
	c.Expect("-ERR the value is a Java int, which 437.5 is not"+not, "INCRBYFLOAT", "k-int", "0.5")
	c.Expect("437", "GET", "k-int")
	c.Expect("-ERR value is not an integer or out of range", "INCR", "k-boolean")
	c.Expect("-ERR value is not an integer or out of range", "INCR", "k-list")
	c.Expect("-ERR the value is a Java list, which cannot be changed in part; SET replaces it with a string, LATERAL.SET with any type", "APPEND", "k-list", "x")
	c.Expect("#3", "APPEND", "k-bytes", "x")
	c.Expect("bytes", "LATERAL.TYPE", "k-bytes")

	// SET always writes a string.
	c.Expect("437", "SET", "k-int", "7", "GET")
	c.Expect("string", "LATERAL.TYPE", "k-int")
	c.Expect("9000000010", "GETSET", "k-long", "x")
	c.Expect("true", "GETDEL", "k-boolean")
	c.Expect("nil", "LATERAL.TYPE", "k-boolean")

	// LATERAL.SET has the options of SET, and refuses invalid values.
	c.Expect("nil", "LATERAL.SET", "k-int", "int", "8", "NX")
	began := time.Now()
	c.Expect("7", "LATERAL.SET", "k-int", "int", "8", "XX", "GET", "EX", "100")
	expectTTL(c, "k-int", 100, began)
	c.Expect("#9", "INCR", "k-int")
	expectTTL(c, "k-int", 100, began)
	c.Expect("-ERR not a valid value of this type: \"x\" is no int (invalid syntax)", "LATERAL.SET", "k-int", "int", "x")
	if got := c.Do("LATERAL.SET", "k-int", "person", "Ann"); !strings.HasPrefix(got, `-ERR not a valid value of this type: there is no type "person"`) {
		t.Errorf("LATERAL.SET = %s, want an unknown type error", got)
	}
	c.Expect("-ERR syntax error", "LATERAL.SET", "k-int", "int", "1", "BAD")
	c.Expect("9", "GET", "k-int")
	c.Expect("#1", "HSET", "h", "f", "v")
	c.Expect("hash", "LATERAL.TYPE", "h")
	c.Expect("-WRONGTYPE Operation against a key holding the wrong kind of value", "LATERAL.TREE", "h")
}

// For a serialized Java object of an application class, GET returns the raw bytes, LATERAL.TREE shows the fields, and
// APPEND fails.
func TestJavaObjects(t *testing.T) {
	s := newSite(t, 1)
	c := s.client(0, "2")
	class := &javaser.Class{Name: "com.example.Person", UID: 1, Flags: javaser.Serializable, Fields: []javaser.Field{{Type: 'L', Name: "name", Sig: javaser.StringSig}}}
	v, err := jcs.ValueOf(&javaser.Object{Class: class, Parts: []javaser.Part{{Class: class, Refs: []javaser.Value{&javaser.String{S: "Ann"}}}}})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.nodes[0].Do(t.Context(), cache.Command{Op: cache.Put, Region: "Rep", Key: "p", Value: v}); err != nil {
		t.Fatal(err)
	}
	c.Expect(v.Bytes, "GET", "p")
	c.Expect("com.example.Person", "LATERAL.TYPE", "p")
	if got := c.Do("LATERAL.TREE", "p"); !strings.Contains(got, `name = "Ann"`) {
		t.Errorf("LATERAL.TREE = %s, want the field name with value Ann", got)
	}
	c.Expect("-ERR the value is a Java com.example.Person, which cannot be changed in part; SET replaces it with a string, LATERAL.SET with any type", "APPEND", "p", "x")
	c.Expect("com.example.Person", "LATERAL.TYPE", "p")
}

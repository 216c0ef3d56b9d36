// SPDX-License-Identifier: Apache-2.0

package javakey

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"lateral/internal/base/javaser"
)

const (
	// Prefix begins the readable name of every Java key.
	Prefix = "java:"
	// MaxName is the maximum length of a Java key's readable name, in bytes.
	MaxName = 1000
)

// IsName reports whether text begins and ends like the readable name of a Java key (see Name).
func IsName(text string) bool {
	return strings.HasPrefix(text, Prefix) && (strings.HasSuffix(text, "}") || strings.HasSuffix(text, "]"))
}

// Name returns the name of the key in a stream:
//
//	java:com.example.Key{context=7,day=com.example.Day{MONDAY},owner=^1,parts=String["a",null]}
//
// ^N refers to the Nth enclosing object or array, and parentheses hold what a writeObject method wrote. Quotes,
// backslashes and unprintable characters are percent-encoded, so a name can be pasted between single quotes.
// A name that would be too long is cut, and ends in a digest of the whole key.
func Name(stream string) string {
	var n namer
	n.out.WriteString(Prefix)
	key, err := decode(stream)
	if err != nil {
		return abridged(Prefix+"object{", stream)
	}
	n.value(key)
	name := n.out.String()
	if !n.full() && IsName(name) {
		return name
	}
	if canonical, ok := rewrite(key, false); ok {
		stream = canonical
	}
	return abridged(name, stream)
}

func abridged(name, stream string) string {
	end := fmt.Sprintf("...#%.16x}", sha256.Sum256([]byte(stream)))
	return strings.ToValidUTF8(name[:min(len(name), MaxName-len(end))], "") + end
}

// A namer builds the readable name of a key. Every value that it visits makes the name longer, so
// stopping at MaxName also bounds the running time and the recursion depth.
type namer struct {
	out       strings.Builder
	enclosing []javaser.Value
}

func (n *namer) full() bool { return n.out.Len() > MaxName }

func (n *namer) value(v javaser.Value) {
	if n.full() {
		return
	}
	switch v := v.(type) {
	case nil:
		n.out.WriteString("null")
	case *javaser.String:
		n.out.WriteByte('"')
		n.escape(v.S, "")
		n.out.WriteByte('"')
	case *javaser.Enum:
		n.class(v.Class)
		n.out.WriteByte('{')
		n.escape(v.Const.S, punctuation)
		n.out.WriteByte('}')
	case *javaser.ClassRef:
		n.classValue("Class", v.Class)
	case *javaser.Class:
		n.classValue("java.io.ObjectStreamClass", v)
	case javaser.Block:
		fmt.Fprintf(&n.out, "0x%.*x", MaxName, []byte(v))
	case *javaser.Object, *javaser.Array:
		n.container(v)
	default:
		text, _ := literal(v)
		n.out.WriteString(text)
	}
}

func (n *namer) container(v javaser.Value) {
	depth := len(n.enclosing)
	if i := slices.Index(n.enclosing, v); i >= 0 {
		fmt.Fprintf(&n.out, "^%d", depth-i)
		return
	}
	n.enclosing = append(n.enclosing, v)
	switch v := v.(type) {
	case *javaser.Array:
		n.array(v)
	case *javaser.Object:
		n.object(v)
	}
	n.enclosing = n.enclosing[:depth]
}

var primitiveTypes = map[string]string{"B": "byte", "C": "char", "D": "double", "F": "float", "I": "int", "J": "long", "S": "short", "Z": "boolean"}

func (n *namer) array(a *javaser.Array) {
	element := strings.TrimLeft(a.Class.Name, "[")
	if name, ok := primitiveTypes[element]; ok {
		n.out.WriteString(name)
	} else {
		n.className(strings.TrimSuffix(strings.TrimPrefix(element, "L"), ";"))
	}
	for range min(len(a.Class.Name)-len(element)-1, MaxName) {
		n.out.WriteString("[]")
	}
	n.out.WriteByte('[')
	if a.Class.Name == "[B" {
		n.value(javaser.Block(a.Prim))
	} else {
		n.list(a.Len(), a.Elem)
	}
	n.out.WriteByte(']')
}

func (n *namer) list(length int, at func(int) javaser.Value) {
	for i := 0; i < length && !n.full(); i++ {
		if i > 0 {
			n.out.WriteByte(',')
		}
		n.value(at(i))
	}
}

func (n *namer) object(o *javaser.Object) {
	if text, ok := boxed(o); ok {
		n.out.WriteString(text)
		return
	}
	n.class(o.Class)
	n.out.WriteByte('{')
	scalar, _ := javaser.Scalar(o)
	if date, ok := scalar.(time.Time); ok && o.Class.Name == "java.util.Date" {
		n.out.WriteString(date.Format(time.RFC3339Nano))
	} else {
		n.fields(o)
	}
	n.out.WriteByte('}')
}

func (n *namer) fields(o *javaser.Object) {
	external := o.Class.Flags&javaser.Externalizable != 0
	separator := ""
	for _, p := range o.Parts {
		for _, f := range p.Class.Fields {
			if external || n.full() {
				break
			}
			n.out.WriteString(separator)
			n.escape(f.Name, punctuation)
			n.out.WriteByte('=')
			v, _ := p.Field(f.Name)
			n.value(v)
			separator = ","
		}
		if external || p.Class.Flags&javaser.WriteMethod != 0 {
			n.out.WriteString(separator + "(")
			n.list(len(p.Custom), func(i int) javaser.Value { return p.Custom[i] })
			n.out.WriteByte(')')
			separator = ","
		}
	}
}

func (n *namer) classValue(kind string, c *javaser.Class) {
	n.out.WriteString(kind + "{")
	n.class(c)
	n.out.WriteByte('}')
}

func (n *namer) class(c *javaser.Class) {
	if c == nil {
		return
	}
	n.className(c.Name)
	for i := 0; i < len(c.Proxy) && !n.full(); i++ {
		n.out.WriteByte('&')
		n.className(c.Proxy[i])
	}
}

func (n *namer) className(name string) {
	if name == "java.lang.String" || name == "java.lang.Object" {
		name = strings.TrimPrefix(name, "java.lang.")
	}
	n.escape(name, punctuation)
}

// punctuation lists the characters that give a name its structure. They are escaped in identifiers.
const punctuation = "{}[](),=^&#/: "

func (n *namer) escape(text, reserved string) {
	for text != "" && !n.full() {
		c, size := utf8.DecodeRuneInString(text)
		special := strings.ContainsRune(`%"'\`, c) || strings.ContainsRune(reserved, c)
		if special || c == utf8.RuneError || !unicode.IsPrint(c) {
			for _, b := range []byte(text[:size]) {
				fmt.Fprintf(&n.out, "%%%02X", b)
			}
		} else {
			n.out.WriteRune(c)
		}
		text = text[size:]
	}
}

// boxed returns the literal for a boxed primitive, and false for any other object.
func boxed(o *javaser.Object) (text string, ok bool) {
	scalar, _ := javaser.Scalar(o)
	return literal(scalar)
}

// literal formats a primitive value so that its type is visible, because the Integer 3 and the Long
// 3 are different keys.
func literal(v any) (text string, ok bool) {
	switch v := v.(type) {
	case bool, int32:
		return fmt.Sprint(v), true
	case int64:
		return fmt.Sprintf("%dL", v), true
	case int16:
		return fmt.Sprintf("(short)%d", v), true
	case int8:
		return fmt.Sprintf("(byte)%d", v), true
	case javaser.Char:
		return fmt.Sprintf("(char)%d", v), true
	case float32:
		return strconv.FormatFloat(float64(v), 'g', -1, 32) + "F", true
	case float64:
		return strconv.FormatFloat(v, 'g', -1, 64) + "D", true
	}
	return "", false
}

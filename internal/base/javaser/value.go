// SPDX-License-Identifier: Apache-2.0

package javaser

import (
	"encoding/binary"
	"math"
)

// A Value is one node of a decoded stream. It has one of these types:
//
//	nil                    null
//	bool int8 int16 int32 int64 float32 float64 Char
//	                       primitives; returned only by Field, Elem and Plain
//	*String *Object *Array *Enum *Class *ClassRef
//	Block                  raw bytes; in Part.Custom, in Class.Annotation or between objects
//	Reset, *Exception      only at the top level of a stream
//
// References to the same Java object decode to the same pointer, which preserves sharing and
// cycles. A Value must not be modified once it has been decoded or encoded.
type Value any

// A String is a Java string, held as UTF-8. Java allows unpaired surrogates, and each is held as
// the three-byte sequence that UTF-8 forbids (WTF-8).
type String struct{ S string }

// A Char is a Java char: one UTF-16 code unit.
type Char uint16

// A Block holds raw bytes written by a method such as writeObject. Block boundaries are kept as
// Java wrote them.
type Block []byte

// A Reset marks a stream reset, after which earlier values can no longer be referred to.
type Reset struct{}

// An Exception holds the exception that stopped the writer. It takes the place of the value that
// was being written.
type Exception struct{ Thrown Value }

// Flags of a Class (java.io.ObjectStreamConstants, SC_*).
const (
	WriteMethod    = 0x01 // custom data follows the fields
	Serializable   = 0x02
	Externalizable = 0x04 // has no fields, only custom data
	BlockData      = 0x08 // the custom data is in blocks (protocol version 2)
	IsEnum         = 0x10
)

// A Class is the description of a Java class, as written in the stream.
type Class struct {
	Name       string
	UID        int64
	Flags      byte
	Fields     []Field // primitives first, then references, each sorted by name
	Annotation []Value // written by annotateClass; usually empty except in RMI streams
	Super      *Class  // the nearest serializable superclass
	// Proxy, if not nil, lists the interfaces of a dynamic proxy class. Of the other fields, only
	// Annotation and Super are then set.
	Proxy []string

	depth      int  // number of superclasses, at most maxSupers
	incomplete bool // the description is still being decoded
}

// A Field is one field of a Class.
type Field struct {
	Type byte // B C D F I J S Z, L or [
	Name string
	Sig  *String // for L and [: the JVM type signature, such as "Ljava/lang/String;"
}

// An Object is an instance of a class. Parts holds its data for each class in the hierarchy,
// starting with the topmost superclass.
type Object struct {
	Class *Class
	Parts []Part
}

// A Part holds the data that one class in the hierarchy contributes to an Object.
type Part struct {
	Class  *Class
	Prim   []byte  // the primitive fields as they are on the wire
	Refs   []Value // the reference fields
	Custom []Value // Blocks and objects written by writeObject or writeExternal
}

// An Array is a Java array. Primitive elements are held in Prim, in their wire encoding, and object
// elements in Refs.
type Array struct {
	Class *Class // its name is "[B", "[Ljava.lang.String;", …
	Prim  []byte
	Refs  []Value
}

// An Enum is a constant of an enum class.
type Enum struct {
	Class *Class
	Const *String
}

// A ClassRef is a java.lang.Class object.
type ClassRef struct{ Class *Class }

// primitiveSize returns the encoded size in bytes of the primitive type t, or 0 if t is not a
// primitive type.
func primitiveSize(t byte) int {
	switch t {
	case 'B', 'Z':
		return 1
	case 'C', 'S':
		return 2
	case 'I', 'F':
		return 4
	case 'J', 'D':
		return 8
	}
	return 0
}

// sizes returns the total size in bytes of the primitive fields, and the number of reference
// fields.
func (c *Class) sizes() (prim, refs int) {
	for i := range c.Fields {
		if w := primitiveSize(c.Fields[i].Type); w > 0 {
			prim += w
		} else {
			refs++
		}
	}
	return prim, refs
}

// elem returns the type code of an array class's elements, or 0 if c is not an array class.
func (c *Class) elem() byte {
	if len(c.Name) < 2 || c.Name[0] != '[' {
		return 0
	}
	return c.Name[1]
}

// primitive decodes a primitive of type t from the start of b.
func primitive(t byte, b []byte) Value {
	switch t {
	case 'B':
		return int8(b[0])
	case 'Z':
		return b[0] != 0
	case 'C':
		return Char(binary.BigEndian.Uint16(b))
	case 'S':
		return int16(binary.BigEndian.Uint16(b))
	case 'I':
		return int32(binary.BigEndian.Uint32(b))
	case 'F':
		return math.Float32frombits(binary.BigEndian.Uint32(b))
	case 'J':
		return int64(binary.BigEndian.Uint64(b))
	}
	return math.Float64frombits(binary.BigEndian.Uint64(b))
}

// Field returns the value of the named field. ok is false if the part has no such field.
func (p *Part) Field(name string) (v Value, ok bool) {
	prim, refs := 0, 0
	for i := range p.Class.Fields {
		f := &p.Class.Fields[i]
		w := primitiveSize(f.Type)
		if f.Name == name {
			switch {
			case w > 0 && prim+w <= len(p.Prim):
				return primitive(f.Type, p.Prim[prim:]), true
			case w == 0 && refs < len(p.Refs):
				return p.Refs[refs], true
			}
			return nil, false // a stream may declare fields for an Externalizable class, which writes none
		}
		if w > 0 {
			prim += w
		} else {
			refs++
		}
	}
	return nil, false
}

// Field returns the value of the named field. If several classes in the hierarchy declare it, the
// most derived class wins.
func (o *Object) Field(name string) (v Value, ok bool) {
	for i := len(o.Parts) - 1; i >= 0; i-- {
		if v, ok := o.Parts[i].Field(name); ok {
			return v, true
		}
	}
	return nil, false
}

// Len returns the number of an array's elements.
func (a *Array) Len() int {
	if w := primitiveSize(a.Class.elem()); w > 0 {
		return len(a.Prim) / w
	}
	return len(a.Refs)
}

// Elem returns element i of the array.
func (a *Array) Elem(i int) Value {
	t := a.Class.elem()
	if w := primitiveSize(t); w > 0 {
		return primitive(t, a.Prim[i*w:])
	}
	return a.Refs[i]
}

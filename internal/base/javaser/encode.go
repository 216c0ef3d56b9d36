// SPDX-License-Identifier: Apache-2.0

package javaser

import (
	"encoding/binary"
	"fmt"
)

// An Encoder writes a Java object stream: the header, followed by each value passed to Encode. A
// pointer that occurs a second time is written as a back reference. Class descriptions and field
// types are also written as references if they equal an earlier one, because a JVM has only one
// instance of each. An Encoder is not safe for concurrent use.
type Encoder struct {
	buf     []byte
	handles map[Value]uint32
	next    uint32
	classes map[string]*Class  // the first class written under each name
	types   map[string]*String // the first string written for each field type
	depth   int
}

// NewEncoder returns an Encoder whose buffer holds the stream header.
func NewEncoder() *Encoder {
	return &Encoder{buf: []byte(header), handles: map[Value]uint32{}, next: firstHandle,
		classes: map[string]*Class{}, types: map[string]*String{}}
}

// Encode returns a complete stream that contains the single value v.
func Encode(v Value) ([]byte, error) {
	e := NewEncoder()
	err := e.Encode(v)
	return e.buf, err
}

// Restart begins a new stream. The header and all further output are appended to b.
func (e *Encoder) Restart(b []byte) {
	e.resetHandles()
	e.depth = 0
	e.buf = append(b, header...)
}

// Encode appends a value to the stream. After an error, which wraps ErrValue,
// the stream must not be used.
func (e *Encoder) Encode(v Value) error {
	e.depth = 0
	switch v := v.(type) {
	case Reset:
		e.buf = append(e.buf, tcReset)
		e.resetHandles()
		return nil
	case *Exception:
		e.buf = append(e.buf, tcException)
		e.resetHandles()
		err := e.value(v.Thrown)
		e.resetHandles()
		return err
	}
	return e.value(v)
}

// Take returns the bytes written since the last call. They are valid until the next call of Encode.
func (e *Encoder) Take() []byte {
	b := e.buf
	e.buf = e.buf[:0]
	return b
}

func (e *Encoder) resetHandles() {
	clear(e.handles)
	clear(e.classes)
	clear(e.types)
	e.next = firstHandle
}

// writeBackRef writes a reference to v and returns true if v already has a handle. Otherwise the
// caller must write v and call assign.
func (e *Encoder) writeBackRef(v Value) bool {
	h, ok := e.handles[v]
	if ok {
		e.buf = append(e.buf, tcReference)
		e.buf = binary.BigEndian.AppendUint32(e.buf, h)
	}
	return ok
}

func (e *Encoder) assign(v Value) {
	e.handles[v] = e.next
	e.next++
}

func (e *Encoder) value(v Value) error {
	if e.depth++; e.depth > maxDepth {
		e.depth = 0 // the stream is unusable anyway
		return fmt.Errorf("%w: it nests deeper than %d", ErrValue, maxDepth)
	}
	err := e.node(v)
	e.depth--
	return err
}

func (e *Encoder) node(v Value) error {
	switch v := v.(type) {
	case nil:
		e.buf = append(e.buf, tcNull)
		return nil
	case *String:
		return e.string(v)
	case *Object:
		return e.object(v)
	case *Array:
		return e.array(v)
	case *Enum:
		if e.writeBackRef(v) {
			return nil
		}
		e.buf = append(e.buf, tcEnum)
		if err := e.class(v.Class); err != nil {
			return err
		}
		e.assign(v)
		return e.string(v.Const)
	case *Class:
		return e.class(v)
	case *ClassRef:
		if e.writeBackRef(v) {
			return nil
		}
		e.buf = append(e.buf, tcClass)
		err := e.class(v.Class)
		e.assign(v)
		return err
	case Block:
		e.block(v)
		return nil
	}
	return fmt.Errorf("%w: %T is no node of a stream", ErrValue, v)
}

func (e *Encoder) string(s *String) error {
	if s == nil {
		return fmt.Errorf("%w: a string that is nil", ErrValue)
	}
	if e.writeBackRef(s) {
		return nil
	}
	// The encoded length is not known in advance, so start with the short form.
	at := len(e.buf)
	e.buf = append(e.buf, tcString, 0, 0)
	var err error
	if e.buf, err = appendModified(e.buf, s.S); err != nil {
		return err
	}
	e.assign(s)
	n := len(e.buf) - at - 3
	if n <= 0xffff {
		binary.BigEndian.PutUint16(e.buf[at+1:], uint16(n))
		return nil
	}
	// The string needs the long form. Move the text to make space for a 64-bit length.
	e.buf = append(e.buf, 0, 0, 0, 0, 0, 0)
	copy(e.buf[at+9:], e.buf[at+3:])
	e.buf[at] = tcLongString
	binary.BigEndian.PutUint64(e.buf[at+1:], uint64(n))
	return nil
}

// utf writes a class or field name, which must fit a 16-bit length.
func (e *Encoder) utf(s string) (err error) {
	at := len(e.buf)
	e.buf = append(e.buf, 0, 0)
	if e.buf, err = appendModified(e.buf, s); err != nil {
		return err
	}
	n := len(e.buf) - at - 2
	if n > 0xffff {
		return fmt.Errorf("%w: a name of %d bytes", ErrValue, n)
	}
	binary.BigEndian.PutUint16(e.buf[at:], uint16(n))
	return nil
}

func (e *Encoder) block(b Block) {
	if len(b) <= 0xff {
		e.buf = append(e.buf, tcBlockData, byte(len(b)))
	} else {
		e.buf = append(e.buf, tcBlockDataLong)
		e.buf = binary.BigEndian.AppendUint32(e.buf, uint32(len(b)))
	}
	e.buf = append(e.buf, b...)
}

func (e *Encoder) custom(list []Value) error {
	for _, v := range list {
		if err := e.value(v); err != nil {
			return err
		}
	}
	e.buf = append(e.buf, tcEndBlockData)
	return nil
}

func (e *Encoder) class(c *Class) error {
	if c == nil {
		e.buf = append(e.buf, tcNull)
		return nil
	}
	if c = e.canonicalClass(c); e.writeBackRef(c) {
		return nil
	}
	// The class must get its handle (its number for back references) at the same point as in Java's
	// reader. The grammar in the package comment marks that point with [H].
	var err error
	if c.Proxy != nil {
		e.buf = append(e.buf, tcProxyClassDesc)
		e.assign(c)
		e.buf = binary.BigEndian.AppendUint32(e.buf, uint32(len(c.Proxy)))
		for i := 0; i < len(c.Proxy) && err == nil; i++ {
			err = e.utf(c.Proxy[i])
		}
	} else {
		e.buf = append(e.buf, tcClassDesc)
		err = e.utf(c.Name)
		e.buf = binary.BigEndian.AppendUint64(e.buf, uint64(c.UID))
		e.assign(c)
		e.buf = append(e.buf, c.Flags)
		e.buf = binary.BigEndian.AppendUint16(e.buf, uint16(len(c.Fields)))
		for i := 0; i < len(c.Fields) && err == nil; i++ {
			err = e.field(&c.Fields[i])
		}
	}
	if err == nil {
		err = e.custom(c.Annotation)
	}
	if err != nil {
		return err
	}
	return e.class(c.Super)
}

func (e *Encoder) field(f *Field) error {
	e.buf = append(e.buf, f.Type)
	err := e.utf(f.Name)
	if err != nil || primitiveSize(f.Type) > 0 {
		return err
	}
	sig := f.Sig
	if sig != nil && e.types[sig.S] == nil {
		e.types[sig.S] = sig
	} else if sig != nil {
		sig = e.types[sig.S]
	}
	return e.string(sig)
}

// canonicalClass returns an equal class description that has already been written, or c if there is
// none.
func (e *Encoder) canonicalClass(c *Class) *Class {
	if _, known := e.handles[c]; known {
		return c
	}
	if first := e.classes[c.Name]; first == nil {
		e.classes[c.Name] = c
	} else if first.equal(c) {
		return first
	}
	return c
}

// equal reports whether two class descriptions, including their superclasses, are equivalent.
// Distinct descriptions of proxies, or with annotations, never count as equal.
func (c *Class) equal(d *Class) bool {
	for ; c != d; c, d = c.Super, d.Super {
		if c == nil || d == nil || c.Name != d.Name || c.UID != d.UID || c.Flags != d.Flags || len(c.Fields) != len(d.Fields) ||
			c.Proxy != nil || d.Proxy != nil || len(c.Annotation)+len(d.Annotation) > 0 {
			return false
		}
		for i := range c.Fields {
			f, g := &c.Fields[i], &d.Fields[i]
			if f.Type != g.Type || f.Name != g.Name || (f.Sig == nil) != (g.Sig == nil) || f.Sig != nil && f.Sig.S != g.Sig.S {
				return false
			}
		}
	}
	return true
}

func (e *Encoder) object(o *Object) error {
	if e.writeBackRef(o) {
		return nil
	}
	e.buf = append(e.buf, tcObject)
	if err := e.class(o.Class); err != nil {
		return err
	}
	e.assign(o)
	for i := range o.Parts {
		if err := e.part(o, &o.Parts[i]); err != nil {
			return err
		}
	}
	return nil
}

func (e *Encoder) part(o *Object, p *Part) error {
	// Check the object's class rather than p.Class, because readers look for Externalizable only
	// there.
	if o.Class != nil && o.Class.Flags&Externalizable != 0 {
		return e.custom(p.Custom)
	}
	if prim, refs := p.Class.sizes(); prim != len(p.Prim) || refs != len(p.Refs) {
		return fmt.Errorf("%w: class %s has %d bytes of primitives and %d references, not %d and %d",
			ErrValue, p.Class.Name, prim, refs, len(p.Prim), len(p.Refs))
	}
	e.buf = append(e.buf, p.Prim...)
	for _, v := range p.Refs {
		if err := e.value(v); err != nil {
			return err
		}
	}
	if p.Class.Flags&WriteMethod != 0 {
		return e.custom(p.Custom)
	}
	return nil
}

func (e *Encoder) array(a *Array) error {
	if e.writeBackRef(a) {
		return nil
	}
	e.buf = append(e.buf, tcArray)
	if err := e.class(a.Class); err != nil {
		return err
	}
	e.assign(a)
	e.buf = binary.BigEndian.AppendUint32(e.buf, uint32(a.Len()))
	e.buf = append(e.buf, a.Prim...)
	for _, v := range a.Refs {
		if err := e.value(v); err != nil {
			return err
		}
	}
	return nil
}

// SPDX-License-Identifier: Apache-2.0

// Package javakey gives a cache key that is a serialized Java object a canonical form and a
// readable name.
//
// Java compares keys by their fields, but an object stream also records which fields refer to the
// same instance. Equal keys can therefore have different streams. The canonical stream writes out
// every reference in full. It has back references only where Java always has them: to a class, to
// an enum constant, and to an enclosing object.
//
// A name shows the class and the fields. It cannot be parsed back into a key, because it omits the
// class descriptions that Java needs. Instead, package resolve searches the keys that a node knows
// for one with that name.
package javakey

import (
	"slices"

	"lateral/internal/base/javaser"
)

// Kind marks a cache.JavaKey whose text is the stream of a serialized object.
const Kind = 'O'

// These limits apply to a key with every reference written out. Shared references let a short
// stream describe an exponentially large tree, so a key that exceeds the limits keeps the stream
// that Java wrote.
const (
	// small enough for a cache key, even with the longest group name or in base64
	MaxBytes = 16 << 10
	MaxDepth = 64 // real keys have a few levels

	maxMemory = 8 << 20 // bounds the memory of a decoded key, whose stream is at most 64 KiB
)

// Canonical serializes a Java key so that all keys of one class with equal fields yield the same
// stream.
func Canonical(key javaser.Value) (stream string, err error) {
	if stream, ok := rewrite(key, false); ok {
		return stream, nil
	}
	b, err := javaser.Encode(key)
	return string(b), err
}

func decode(stream string) (javaser.Value, error) {
	return javaser.Decode([]byte(stream), javaser.Limits{Memory: maxMemory})
}

// rewrite encodes a key with its shared references expanded. It reports false if the key exceeds
// the limits. If shareScalars is set, equal strings and boxed primitives are written as one
// instance.
func rewrite(key javaser.Value, shareScalars bool) (stream string, ok bool) {
	c := copier{budget: MaxBytes, shareScalars: shareScalars}
	tree := c.value(key)
	if c.budget < 0 {
		return "", false
	}
	b, err := javaser.Encode(tree)
	return string(b), err == nil && len(b) <= MaxBytes
}

// A copier copies a graph of values into a tree, by duplicating the shared values.
type copier struct {
	budget       int  // bytes that may still be copied; negative once a limit is passed
	shareScalars bool // equal strings and boxed primitives become one instance; see Variants

	// enclosing holds the objects and arrays around the current value, outermost first. copies[i]
	// is the copy of enclosing[i].
	enclosing, copies []javaser.Value
	interned          map[constant]javaser.Value
}

// A constant identifies a value that is interned, so that the copy has only one instance of it.
type constant struct{ kind, class, text string }

func (c *copier) intern(id constant, v javaser.Value) javaser.Value {
	if first, ok := c.interned[id]; ok {
		return first
	}
	if c.interned == nil {
		c.interned = map[constant]javaser.Value{}
	}
	c.interned[id] = v
	return v
}

func (c *copier) value(v javaser.Value) javaser.Value {
	if c.budget < 0 {
		return nil
	}
	switch v := v.(type) {
	case *javaser.String:
		c.budget -= len(v.S)
		text := &javaser.String{S: v.S}
		if c.shareScalars {
			return c.intern(constant{"string", "", v.S}, text)
		}
		return text
	case *javaser.Enum:
		c.budget -= len(v.Const.S)
		return c.intern(constant{"enum", v.Class.Name, v.Const.S}, &javaser.Enum{Class: v.Class, Const: &javaser.String{S: v.Const.S}})
	case javaser.Block:
		c.budget -= len(v)
	case *javaser.Object, *javaser.Array:
		return c.container(v)
	}
	return v
}

func (c *copier) container(v javaser.Value) javaser.Value {
	// A reference to an enclosing object is a cycle, which must stay a back reference.
	if i := slices.Index(c.enclosing, v); i >= 0 {
		return c.copies[i]
	}
	depth := len(c.enclosing)
	if depth == MaxDepth {
		c.budget = -1
		return nil
	}
	c.enclosing = append(c.enclosing, v)
	defer func() { c.enclosing, c.copies = c.enclosing[:depth], c.copies[:depth] }()
	if a, ok := v.(*javaser.Array); ok {
		return c.array(a)
	}
	return c.object(v.(*javaser.Object))
}

func (c *copier) array(a *javaser.Array) javaser.Value {
	out := &javaser.Array{Class: a.Class, Prim: a.Prim}
	c.copies = append(c.copies, out)
	c.budget -= len(a.Prim)
	out.Refs = c.list(a.Refs)
	return out
}

func (c *copier) object(o *javaser.Object) javaser.Value {
	out := &javaser.Object{Class: o.Class, Parts: slices.Clone(o.Parts)}
	c.copies = append(c.copies, out)
	for i := range out.Parts {
		p := &out.Parts[i]
		c.budget -= 1 + len(p.Prim)
		p.Refs, p.Custom = c.list(p.Refs), c.list(p.Custom)
	}
	if !c.shareScalars {
		return out
	}
	if text, ok := boxed(o); ok {
		return c.intern(constant{"box", o.Class.Name, text}, out)
	}
	return out
}

func (c *copier) list(values []javaser.Value) []javaser.Value {
	c.budget -= len(values)
	if c.budget < 0 {
		return nil
	}
	out := make([]javaser.Value, len(values))
	for i, v := range values {
		out[i] = c.value(v)
	}
	return out
}

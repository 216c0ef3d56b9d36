// SPDX-License-Identifier: Apache-2.0

package javaser

import "slices"

// A classCache interns the class descriptions, field types and names that a Decoder has seen. Every
// JCS 3 frame describes the same six classes again. A Class is immutable, so all frames can share
// one copy.
type classCache struct {
	classes map[string]*Class
	types   map[string]*String
	names   map[string]string
	fields  []Field // scratch buffer for the fields being read
}

// Limits that keep a stream from growing the classCache without bound. Entries beyond them are not
// cached.
const (
	maxKnown     = 1024
	maxKnownName = 256 // bytes
)

// internClass returns the cached class that equals c. If there is none, it caches c if the limits
// allow, and returns c.
func (k *classCache) internClass(c *Class) *Class {
	if c.Proxy != nil || len(c.Annotation) > 0 || len(c.Name) > maxKnownName {
		return c
	}
	if met := k.classes[c.Name]; met != nil && met.Super == c.Super && met.UID == c.UID && met.Flags == c.Flags && slices.Equal(met.Fields, c.Fields) {
		return met
	}
	if k.classes == nil {
		k.classes = map[string]*Class{}
	}
	if _, ok := k.classes[c.Name]; ok || len(k.classes) < maxKnown {
		k.classes[c.Name] = c
	}
	return c
}

// internFields returns the field list of the cached class with this name if it equals fields, and
// otherwise a copy of fields.
func (k *classCache) internFields(class string, fields []Field) []Field {
	if met := k.classes[class]; met != nil && slices.Equal(met.Fields, fields) {
		return met.Fields
	}
	return slices.Clone(fields)
}

// name reads the name of a class or field.
func (d *Decoder) name() string {
	n := d.uint16()
	if n > maxKnownName {
		return d.utfOf(int64(n))
	}
	b := d.take(n)
	if s, ok := d.cache.names[string(b)]; ok {
		return s
	}
	s := d.text(b)
	if d.err == nil && d.charge(n) && len(d.cache.names) < maxKnown {
		if d.cache.names == nil {
			d.cache.names = map[string]string{}
		}
		d.cache.names[string(b)] = s // keyed by the modified UTF-8 bytes
	}
	return s
}

// signature reads and interns the type of a reference field.
func (d *Decoder) signature() *String {
	at := d.handles.n
	s := d.stringValue("a field's type")
	if s == nil || len(s.S) > maxKnownName {
		return s
	}
	if met := d.cache.types[s.S]; met != nil {
		if d.handles.n > at { // the string got a new handle, so point it at the cached copy
			d.handles.set(at, met)
		}
		return met
	}
	if len(d.cache.types) < maxKnown {
		if d.cache.types == nil {
			d.cache.types = map[string]*String{}
		}
		d.cache.types[s.S] = s
	}
	return s
}

// SPDX-License-Identifier: Apache-2.0

package jcs

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"lateral/internal/base/javaser"
)

// ErrProtocol is wrapped by every error about input that is a valid Java object stream but not
// a JCS message.
var ErrProtocol = errors.New("not a JCS message")

// ParseMessage reads a message from a decoded object. It accepts the field names of all
// generations, skips unknown fields, and gives missing ones their default, as Java does.
func ParseMessage(v javaser.Value) (*Message, error) {
	o, err := expectObject(v, "auxiliary.lateral.LateralElementDescriptor")
	if err != nil {
		return nil, err
	}
	m := &Message{Gen: GenerationOf(o.Class.Name), Hash: NoHash}
	f := fieldReader{o}
	m.Requester = f.int64("requesterId")
	if h, ok := o.Field("valHashCode"); ok {
		m.Hash, _ = h.(int32)
	}
	if m.Op, err = f.op(); err != nil {
		return nil, err
	}
	e, err := ParseElement(f.value("ce", "payload"))
	switch {
	case err == nil:
		m.Element = *e
	case m.Op != Dispose: // Dispose needs no element
		return nil, fmt.Errorf("%s: %w", m.Op, err)
	}
	// JCS 1.3 and 1.3.3 share a package name, but only 1.3 has a version field in its attributes.
	if m.Gen == JCS13 && m.Attr != nil && !e.Attr.hasVersionField {
		m.Gen = JCS133
	}
	if m.Op == Update && (m.Value == nil || m.Attr == nil) {
		return nil, fmt.Errorf("%w: %s without a value or attributes", ErrProtocol, m.Op)
	}
	return m, nil
}

func (f fieldReader) op() (Op, error) {
	switch c := f.value("command").(type) {
	case int32:
		if c > 0 && c <= int32(GetMatching) {
			return Op(c), nil
		}
		return 0, fmt.Errorf("%w: command %d", ErrProtocol, c)
	case *javaser.Enum:
		if i := slices.Index(opNames[:], c.Const.S); i > 0 {
			return Op(i), nil
		}
		return 0, fmt.Errorf("%w: command %.40q", ErrProtocol, c.Const.S)
	}
	return 0, fmt.Errorf("%w: no command", ErrProtocol)
}

// ParseElement reads a CacheElement.
func ParseElement(v javaser.Value) (*Element, error) {
	o, err := expectObject(v, "engine.CacheElement")
	if err != nil {
		return nil, err
	}
	f := fieldReader{o}
	e := &Element{Key: f.value("key"), Value: f.value("val", "value")}
	name, ok := f.value("cacheName").(*javaser.String)
	if !ok || name.S == "" || len(name.S) > maxRegionName {
		return nil, fmt.Errorf("%w: an element without the name of a region, or one of more than %d bytes", ErrProtocol, maxRegionName)
	}
	e.Region, e.regionString = name.S, name
	if a := f.value("attr", "elementAttributes"); a != nil {
		e.Attr, err = parseAttributes(a)
	}
	return e, err
}

func parseAttributes(v javaser.Value) (*Attributes, error) {
	o, err := expectObject(unwrapAdapters(v), "engine.ElementAttributes")
	if err != nil {
		return nil, err
	}
	f := fieldReader{o}
	a := &Attributes{Eternal: f.bool("IS_ETERNAL", "IsEternal"), Lateral: f.bool("IS_LATERAL", "IsLateral"), Remote: f.bool("IS_REMOTE", "IsRemote"),
		Spool: f.bool("IS_SPOOL", "IsSpool"), Size: int(f.int64("size")), unit: time.Second}
	_, a.hasVersionField = o.Field("version")
	eternal, _ := o.Field("IS_ETERNAL")
	_, a.Atomic = eternal.(*javaser.Object)
	// JCS 2 and 3 send the unit of the TTLs as timeFactor, in milliseconds. Accept units of up to a
	// day.
	if n, ok := f.value("timeFactor").(int64); ok && n > 0 && n <= 1000*3600*24 {
		a.unit = time.Duration(n) * time.Millisecond
	}
	a.Created = f.time("createTime")
	a.MaxLife = f.ttl(a.unit, "maxLifeSeconds", "maxLife", "MaxLife")
	a.MaxIdle = f.ttl(a.unit, "maxIdleTimeSeconds", "maxIdleTime", "MaxIdleTime")
	// JCS 4 keeps the access time in a nested holder object.
	if h, ok := f.value("mutableLastAccessTime").(*javaser.Object); ok {
		a.Accessed = fieldReader{h}.time("lastAccessTime")
	} else {
		a.Accessed = f.time("lastAccessTime")
	}
	return a, nil
}

// expectObject returns v as an object, or an error unless v is an instance of relativeClass. That
// class name is relative to the root package of any generation.
func expectObject(v javaser.Value, relativeClass string) (*javaser.Object, error) {
	o, ok := v.(*javaser.Object)
	if !ok {
		return nil, fmt.Errorf("%w: %s where %s should be", ErrProtocol, describeValue(v), relativeClass)
	}
	if g := GenerationOf(o.Class.Name); g == nil || o.Class.Name != g.Root+"."+relativeClass {
		return nil, fmt.Errorf("%w: class %.100q where %s should be", ErrProtocol, o.Class.Name, relativeClass)
	}
	return o, nil
}

// describeValue returns a short description of v for an error message. It avoids Tree, which would
// render the whole value first.
func describeValue(v javaser.Value) string {
	switch v := v.(type) {
	case nil:
		return "null"
	case *javaser.String:
		return fmt.Sprintf("the string %.60q", v.S)
	case *javaser.Object:
		return fmt.Sprintf("class %.100q", v.Class.Name)
	case *javaser.Array:
		return fmt.Sprintf("array %.100q", v.Class.Name)
	case *javaser.Exception:
		return "exception of " + describeValue(v.Thrown)
	}
	return fmt.Sprintf("a %T", v)
}

// A fieldReader reads the fields of a Java object. Its methods accept alternative names, because
// field names differ between generations.
type fieldReader struct{ *javaser.Object }

func (f fieldReader) value(names ...string) javaser.Value {
	for _, n := range names {
		if v, ok := f.Field(n); ok {
			return v
		}
	}
	return nil
}

// primitive reads a field that is a primitive in stock JCS, and may be an atomic in Open-Xchange's
// build.
func (f fieldReader) primitive(names ...string) javaser.Value {
	return unwrapAtomic(f.value(names...))
}

func (f fieldReader) bool(names ...string) bool {
	b, _ := f.primitive(names...).(bool)
	return b
}

func (f fieldReader) int64(names ...string) int64 {
	switch n := f.primitive(names...).(type) {
	case int32:
		return int64(n)
	case int64:
		return n
	}
	return 0
}

// time reads a field that holds milliseconds since 1970 or a java.time.Instant. A time outside the
// years 1970 to 9999 is replaced by the Unix epoch.
func (f fieldReader) time(name string) time.Time {
	t := time.UnixMilli(0)
	switch v := f.primitive(name).(type) {
	case int64:
		t = time.UnixMilli(v)
	case *javaser.Object:
		if p, ok := javaser.Scalar(v); ok {
			if at, ok := p.(time.Time); ok {
				t = at
			}
		}
	}
	if t.Unix() < 0 || t.Year() > 9999 {
		t = time.UnixMilli(0)
	}
	return t.UTC()
}

// ttl reads a TTL field that holds a count of unit or a java.time.Duration. It returns -1, meaning
// unlimited, for a count of -1, a negative Duration or a missing field.
func (f fieldReader) ttl(unit time.Duration, names ...string) time.Duration {
	switch v := f.primitive(names...).(type) {
	case int64:
		switch {
		case v == -1:
			return -1
		case v <= 0:
			return time.Nanosecond // expires at once, as in JCS
		case v > math.MaxInt64/int64(unit):
			return math.MaxInt64 / unit * unit
		}
		return time.Duration(v) * unit
	case *javaser.Object:
		if p, ok := javaser.Scalar(v); ok {
			if d, ok := p.(time.Duration); ok && d >= 0 {
				return max(d, time.Nanosecond)
			}
		}
	}
	return -1
}

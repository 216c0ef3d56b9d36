// SPDX-License-Identifier: Apache-2.0

package javaser

import (
	"encoding/binary"
	"math"
	"slices"
	"time"
)

// A Set holds the members of a java.util.Set, in stream order.
type Set []any

// A Map holds the entries of a java.util.Map, in stream order.
type Map []Entry

// An Entry is one key of a Map with its value.
type Entry struct{ Key, Value any }

// workBudget returns how much work Plain and Hash may do on a value, given the length of its
// stream. Visiting a value costs one unit, and so does hashing a byte. The budget is several times
// what a stream without back references needs. It is necessary because a short stream can expand
// exponentially, for example with nested lists that each contain the next list twice.
func workBudget(size int) int { return 4*size + 1<<10 }

// Plain converts a value made of JDK classes to an ordinary Go value: nil, string, bool, int8 to
// int64, float32, float64, Char, time.Time (from Date and Instant), time.Duration, []byte, []any
// (from lists and object arrays), Set or Map. size is the length of the stream that v was decoded
// from.
//
// ok is false if v contains any other class, or if expanding its shared references would make it
// far larger than its stream.
func Plain(v Value, size int) (p any, ok bool) {
	budget := workBudget(size)
	return plain(v, 0, &budget)
}

// Scalar converts a boxed primitive, Date, Instant or Duration to the corresponding Go value. ok is
// false for anything else. It never descends into collections, so it is cheap for any v.
func Scalar(v Value) (p any, ok bool) {
	if o, is := v.(*Object); is {
		return scalar(o)
	}
	return nil, false
}

// Elements returns the elements of a JDK list or set, without converting them.
func Elements(v Value) (list []Value, ok bool) {
	o, is := v.(*Object)
	if !is {
		return nil, false
	}
	kind, list, ok := items(o)
	return list, ok && kind != "map"
}

// Pairs returns the contents of a JDK map as alternating keys and values, without converting them.
func Pairs(v Value) (flat []Value, ok bool) {
	o, is := v.(*Object)
	if !is {
		return nil, false
	}
	kind, flat, ok := items(o)
	return flat, ok && kind == "map" && len(flat)%2 == 0
}

func plain(v Value, depth int, budget *int) (any, bool) {
	if *budget--; *budget < 0 || depth > DefaultDepth {
		return nil, false
	}
	switch v := v.(type) {
	case nil:
		return nil, true
	case *String:
		return v.S, true
	case *Array:
		if v.Class.elem() == 'B' {
			return v.Prim, true
		}
		if primitiveSize(v.Class.elem()) > 0 {
			return nil, false
		}
		return plainList(v.Refs, depth, budget)
	case *Object:
		if p, ok := scalar(v); ok {
			return p, true
		}
		kind, list, ok := items(v)
		if !ok {
			return nil, false
		}
		switch kind {
		case "list":
			return plainList(list, depth, budget)
		case "set":
			l, ok := plainList(list, depth, budget)
			return Set(l), ok
		}
		return plainMap(list, depth, budget)
	}
	return nil, false
}

func plainList(list []Value, depth int, budget *int) ([]any, bool) {
	out := make([]any, 0, len(list))
	for _, v := range list {
		p, ok := plain(v, depth+1, budget)
		if !ok {
			return nil, false
		}
		out = append(out, p)
	}
	return out, true
}

func plainMap(list []Value, depth int, budget *int) (Map, bool) {
	l, ok := plainList(list, depth, budget)
	if !ok {
		return nil, false
	}
	out := make(Map, 0, len(l)/2)
	for i := 0; i+1 < len(l); i += 2 {
		out = append(out, Entry{l[i], l[i+1]})
	}
	return out, true
}

// maxSeconds is the bound below which a number of seconds fits in a time.Duration.
const maxSeconds = int64(math.MaxInt64/time.Second) - 1

// scalar converts a boxed primitive, Date, Instant or Duration to a Go value.
func scalar(o *Object) (any, bool) {
	switch o.Class.Name {
	case "java.lang.Integer", "java.lang.Long", "java.lang.Short", "java.lang.Byte", "java.lang.Character",
		"java.lang.Boolean", "java.lang.Double", "java.lang.Float":
		v, ok := o.Field("value")
		if _, ref := v.(*Object); ref || v == nil {
			return nil, false
		}
		return v, ok
	case "java.util.Date", "java.sql.Date", "java.sql.Time":
		if b := o.block("java.util.Date"); len(b) == 8 {
			return time.UnixMilli(int64(binary.BigEndian.Uint64(b))).UTC(), true
		}
	case "java.time.Ser":
		// The java.time classes share one serialized form: a type byte (1 for Duration, 2 for
		// Instant), 8 bytes of seconds and 4 bytes of nanoseconds.
		b := o.block("java.time.Ser")
		if len(b) != 13 {
			return nil, false
		}
		s, n := int64(binary.BigEndian.Uint64(b[1:])), int64(int32(binary.BigEndian.Uint32(b[9:])))
		switch {
		case b[0] == 1 && s > -maxSeconds && s < maxSeconds:
			return time.Duration(s)*time.Second + time.Duration(n), true
		case b[0] == 2:
			return time.Unix(s, n).UTC(), true
		}
	}
	return nil, false
}

// part returns the part of o that the named class declares, or nil.
func (o *Object) part(class string) *Part {
	for i := range o.Parts {
		if o.Parts[i].Class.Name == class {
			return &o.Parts[i]
		}
	}
	return nil
}

// block returns the raw bytes at the start of what the named class's writeObject or writeExternal
// method wrote, or nil.
func (o *Object) block(class string) []byte {
	if p := o.part(class); p != nil && len(p.Custom) > 0 {
		b, _ := p.Custom[0].(Block)
		return b
	}
	return nil
}

// custom reads the size and elements that a JDK collection's writeObject method wrote for the named
// class. The size is the int32 at the given byte offset in the first block of raw data. The
// elements are the values after that block.
func (o *Object) custom(class string, at int) (n int, list []Value) {
	p := o.part(class)
	if p == nil {
		return 0, nil
	}
	for i, v := range p.Custom {
		if b, ok := v.(Block); ok {
			if len(b) >= at+4 {
				return int(int32(binary.BigEndian.Uint32(b[at:]))), p.Custom[i+1:]
			}
			return 0, nil
		}
	}
	return 0, nil
}

// maxWraps limits how many nested collection wrappers, such as Collections.unmodifiableList, are
// unwrapped. A stream can make a wrapper contain itself.
const maxWraps = 16

// items returns the contents of a JDK collection. kind is "list", "set" or "map". For a map, list
// alternates keys and values.
func items(o *Object) (kind string, list []Value, ok bool) { return unwrap(o, maxWraps) }

func unwrap(o *Object, wraps int) (kind string, list []Value, ok bool) {
	for ; wraps > 0; wraps-- {
		in, keys := wrappedCollection(o)
		if in == nil {
			return collectionItems(o)
		}
		if keys {
			kind, list, ok := unwrap(in, wraps-1)
			return "set", everySecond(list), ok && kind == "map"
		}
		o = in
	}
	return "", nil, false
}

// wrappedCollection returns the collection that backs o, or nil if o is not a wrapper. keys is true
// if o is a set view of the returned map's keys.
func wrappedCollection(o *Object) (in *Object, keys bool) {
	for _, w := range []struct {
		class, field string
		keys         bool
	}{
		{"java.util.Collections$UnmodifiableCollection", "c", false}, {"java.util.Collections$UnmodifiableMap", "m", false},
		{"java.util.Collections$SynchronizedCollection", "c", false}, {"java.util.Collections$SynchronizedMap", "m", false},
		{"java.util.Collections$CheckedCollection", "c", false}, {"java.util.Collections$CheckedMap", "m", false},
		{"java.util.Collections$SetFromMap", "m", true}, {"java.util.concurrent.ConcurrentHashMap$KeySetView", "map", true},
		{"java.util.concurrent.ConcurrentSkipListSet", "m", true}, {"java.util.concurrent.CopyOnWriteArraySet", "al", false},
	} {
		if o.part(w.class) != nil { // also matches subclasses, such as UnmodifiableRandomAccessList
			v, _ := o.Field(w.field)
			in, _ = v.(*Object)
			return in, w.keys
		}
	}
	return nil, false
}

func everySecond(list []Value) (out []Value) {
	for i := 0; i < len(list); i += 2 {
		out = append(out, list[i])
	}
	return out
}

// collectionItems returns the kind and contents of a JDK collection that is not a wrapper.
func collectionItems(o *Object) (kind string, list []Value, ok bool) {
	// Each class has its own layout. The cases set n to the declared number of entries, and the
	// variable "each" to the number of values per entry (2 for maps).
	n, each := 0, 1
	switch name := o.Class.Name; name {
	case "java.util.ArrayList":
		kind = "list"
		_, list = o.custom(name, 0)
		size, _ := o.Field("size")
		s, _ := size.(int32)
		n = int(s)
	case "java.util.LinkedList", "java.util.ArrayDeque", "java.util.concurrent.CopyOnWriteArrayList":
		kind = "list"
		n, list = o.custom(name, 0)
	case "java.util.Vector", "java.util.Stack":
		kind = "list"
		size, _ := o.Field("elementCount")
		s, _ := size.(int32)
		v, _ := o.Field("elementData")
		if a, is := v.(*Array); is && primitiveSize(a.Class.elem()) == 0 && s >= 0 && int(s) <= len(a.Refs) {
			return kind, a.Refs[:s], true
		}
		return "", nil, false
	case "java.util.HashSet", "java.util.LinkedHashSet":
		kind = "set"
		n, list = o.custom("java.util.HashSet", 8)
	case "java.util.TreeSet":
		kind = "set"
		n, list = o.custom(name, 0)
	case "java.util.HashMap", "java.util.LinkedHashMap":
		kind, each = "map", 2
		n, list = o.custom("java.util.HashMap", 4)
	case "java.util.TreeMap", "java.util.IdentityHashMap":
		kind, each = "map", 2
		n, list = o.custom(name, 0)
	case "java.util.Hashtable", "java.util.Properties":
		kind, each = "map", 2
		n, list = o.custom("java.util.Hashtable", 4)
	case "java.util.concurrent.ConcurrentHashMap":
		kind, each = "map", 2
		if p := o.part(name); p != nil && len(p.Custom) >= 2 {
			list, n = p.Custom, len(p.Custom)/2-1 // terminated by two nulls
		}
	case "java.util.concurrent.ConcurrentSkipListMap":
		kind, each = "map", 2
		if p := o.part(name); p != nil && len(p.Custom)%2 == 1 {
			list, n = p.Custom, len(p.Custom)/2 // terminated by one null
		}
	default:
		return specialCollectionItems(o)
	}
	// Check the declared size against the values that are actually present.
	if n < 0 || n > len(list)/each || n*each != len(list) && kind != "map" {
		return "", nil, false
	}
	return kind, list[:n*each], true
}

// maxCopies bounds the length of a Collections.nCopies list, which takes only a few bytes in the
// stream however long it is.
const maxCopies = 1 << 16

// specialCollectionItems returns the kind and contents of the JDK's special-purpose collections:
// empty and singleton collections, nCopies, Arrays.asList, List.of, Set.of and Map.of.
func specialCollectionItems(o *Object) (kind string, list []Value, ok bool) {
	switch o.Class.Name {
	case "java.util.Collections$CopiesList":
		size, _ := o.Field("n")
		v, ok := o.Field("element")
		n, _ := size.(int32)
		if !ok || n < 0 || n > maxCopies {
			return "", nil, false
		}
		return "list", slices.Repeat([]Value{v}, int(n)), true
	case "java.util.Collections$EmptyList":
		return "list", nil, true
	case "java.util.Collections$EmptySet":
		return "set", nil, true
	case "java.util.Collections$EmptyMap":
		return "map", nil, true
	case "java.util.Collections$SingletonList", "java.util.Collections$SingletonSet":
		v, ok := o.Field("element")
		if o.Class.Name == "java.util.Collections$SingletonSet" {
			return "set", []Value{v}, ok
		}
		return "list", []Value{v}, ok
	case "java.util.Collections$SingletonMap":
		k, ok := o.Field("k")
		v, ok2 := o.Field("v")
		return "map", []Value{k, v}, ok && ok2
	case "java.util.Arrays$ArrayList":
		v, _ := o.Field("a")
		if a, ok := v.(*Array); ok && primitiveSize(a.Class.elem()) == 0 {
			return "list", a.Refs, true
		}
	case "java.util.CollSer": // List.of, Set.of, Map.of
		n, list := o.custom("java.util.CollSer", 0)
		tag, _ := o.Field("tag")
		t, _ := tag.(int32)
		kind = map[int32]string{1: "list", 2: "set", 3: "map", 4: "list"}[t&0xff]
		return kind, list, kind != "" && n == len(list) && (kind != "map" || n%2 == 0)
	}
	return "", nil, false
}

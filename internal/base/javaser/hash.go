// SPDX-License-Identifier: Apache-2.0

package javaser

import (
	"encoding/binary"
	"math"
	"time"
)

// HashString returns what Java's String.hashCode returns for s.
func HashString(s string) (h int32) {
	utf16Units(s, func(u uint16) { h = 31*h + int32(u) })
	return h
}

// Hash returns Java's hashCode for a value of a JDK class that Plain supports. Equal values of
// these classes have the same hash on every JVM. size is the length of the stream that v was
// decoded from.
//
// ok is false if v has no such portable hash, as for arrays, enums and application classes. It is
// also false if hashing would take far longer than reading the stream, for example for a list that
// refers to the same large string a million times.
func Hash(v Value, size int) (h int32, ok bool) {
	budget := workBudget(size)
	return hash(v, 0, &budget)
}

func hash(v Value, depth int, budget *int) (h int32, ok bool) {
	if *budget--; *budget < 0 || depth > DefaultDepth {
		return 0, false
	}
	switch v := v.(type) {
	case nil:
		return 0, true
	case *String:
		if *budget -= len(v.S); *budget < 0 {
			return 0, false
		}
		return HashString(v.S), true
	case *Object:
		if p, ok := scalar(v); ok {
			return hashScalar(v, p)
		}
		kind, list, ok := items(v)
		switch v.Class.Name {
		case "java.util.ArrayDeque", "java.util.IdentityHashMap", "java.util.Collections$UnmodifiableCollection", "java.util.Collections$SynchronizedCollection", "java.util.Collections$CheckedCollection":
			return 0, false // these classes use the identity hash, which differs between JVMs
		}
		if !ok {
			return 0, false
		}
		return hashItems(kind, list, depth, budget)
	}
	return 0, false
}

// hashItems combines the hashes of a collection's items as java.util.List, Set and Map specify. For
// a map, list alternates keys and values.
func hashItems(kind string, list []Value, depth int, budget *int) (h int32, ok bool) {
	if kind == "list" {
		h = 1
	}
	for i := 0; i < len(list); i++ {
		e, ok := hash(list[i], depth+1, budget)
		if !ok {
			return 0, false
		}
		switch kind {
		case "list":
			h = 31*h + e
		case "set":
			h += e
		default:
			i++
			w, ok := hash(list[i], depth+1, budget)
			if !ok {
				return 0, false
			}
			h += e ^ w
		}
	}
	return h, true
}

func hashScalar(o *Object, p any) (int32, bool) {
	switch p := p.(type) {
	case bool:
		if p {
			return 1231, true
		}
		return 1237, true
	case int8:
		return int32(p), true
	case int16:
		return int32(p), true
	case int32:
		return p, true
	case Char:
		return int32(p), true
	case int64:
		return foldLong(uint64(p)), true
	case float32:
		if p != p {
			return 0x7fc00000, true // Float.floatToIntBits maps every NaN to this value
		}
		return int32(math.Float32bits(p)), true
	case float64:
		if p != p {
			return foldLong(0x7ff8000000000000), true
		}
		return foldLong(math.Float64bits(p)), true
	case time.Time:
		if b := o.block("java.util.Date"); len(b) == 8 {
			return foldLong(binary.BigEndian.Uint64(b)), true
		}
		return foldLong(uint64(p.Unix())) + 51*int32(p.Nanosecond()), true // java.time.Instant
	case time.Duration:
		b := o.block("java.time.Ser")
		return foldLong(binary.BigEndian.Uint64(b[1:])) + 51*int32(binary.BigEndian.Uint32(b[9:])), true
	}
	return 0, false
}

// foldLong computes Java's Long.hashCode.
func foldLong(v uint64) int32 { return int32(v ^ v>>32) }

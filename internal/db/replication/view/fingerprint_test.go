// SPDX-License-Identifier: Apache-2.0

package view

import (
	"hash/crc64"
	"math/bits"
	"reflect"
	"slices"
	"testing"
	"time"
)

// A fingerprinter hashes a world, so that the explorer can recognize a state that it has already
// visited. It finds the fields by reflection, so a new field of Machine or world is part of the state
// unless it has the tag `fingerprint:"-"`.
//
// The model's clock advances by a nanosecond at every reading, so equivalent states rarely have equal
// times. A time is therefore hashed as its value in milliseconds, plus its rank among all times.
type fingerprinter struct {
	times, sorted []Time
	pointers      map[uintptr]uint64 // the hashes of the views in the current world, which are widely shared
	fields        map[reflect.Type][]int
}

func newFingerprinter() *fingerprinter {
	return &fingerprinter{pointers: map[uintptr]uint64{}, fields: map[reflect.Type][]int{}}
}

func (f *fingerprinter) of(w *world) uint64 {
	f.times = f.times[:0]
	clear(f.pointers)
	sum := f.add(0, reflect.ValueOf(w))
	f.sorted = append(f.sorted[:0], f.times...)
	slices.Sort(f.sorted)
	f.sorted = slices.Compact(f.sorted)
	for _, t := range f.times {
		rank, _ := slices.BinarySearch(f.sorted, t)
		sum = mix(sum, uint64(rank))
	}
	return sum
}

// add mixes a value into a hash. It panics on a kind of value that it cannot hash, such as a function.
func (f *fingerprinter) add(sum uint64, v reflect.Value) uint64 {
	switch v.Kind() {
	case reflect.Bool:
		return mix(sum, uint64(count(v.Bool())))
	case reflect.String:
		return mixBytes(sum, []byte(v.String()))
	case reflect.Int, reflect.Int32, reflect.Int64:
		if t := Time(v.Int()); t%time.Millisecond != 0 && t != Never && v.Type() == reflect.TypeFor[Time]() {
			f.times = append(f.times, t)
			return mix(sum, uint64(t.Round(time.Millisecond)+1))
		}
		return mix(sum, uint64(v.Int()))
	case reflect.Pointer:
		return mix(sum, f.ofPointer(v))
	case reflect.Struct:
		for _, i := range f.hashedFields(v.Type()) {
			sum = f.add(sum, v.Field(i))
		}
		return sum
	case reflect.Slice, reflect.Array:
		if v.Type() == reflect.TypeFor[[]byte]() {
			return mixBytes(sum, v.Bytes())
		}
		for i := range v.Len() {
			if element := v.Index(i); !element.IsZero() {
				sum = f.add(mix(sum, uint64(i)), element)
			}
		}
		return mix(sum, uint64(v.Len()))
	case reflect.Map:
		// Add the entries up, so that their order does not matter.
		var entries uint64
		for key, value := range v.Seq2() {
			entries += f.add(f.add(0, key), value)
		}
		return mix(sum, entries)
	}
	return mix(sum, v.Uint())
}

func (f *fingerprinter) ofPointer(v reflect.Value) uint64 {
	if v.IsNil() {
		return 0
	}
	if v.Type() != reflect.TypeFor[*View]() {
		return f.add(1, v.Elem())
	}
	if f.pointers[v.Pointer()] == 0 {
		f.pointers[v.Pointer()] = f.add(1, v.Elem())
	}
	return f.pointers[v.Pointer()]
}

func (f *fingerprinter) hashedFields(t reflect.Type) []int {
	indexes, known := f.fields[t]
	if known {
		return indexes
	}
	for i := range t.NumField() {
		if t.Field(i).Tag.Get("fingerprint") != "-" {
			indexes = append(indexes, i)
		}
	}
	f.fields[t] = indexes
	return indexes
}

// mix adds a number to a hash. It has no random seed, so an exploration is repeatable.
func mix(sum, n uint64) uint64 {
	const oddMultiplier = 0x9e3779b97f4a7c15
	return bits.RotateLeft64((sum^n)*oddMultiplier, 29)*oddMultiplier + 1
}

var crcTable = crc64.MakeTable(crc64.ECMA)

func mixBytes(sum uint64, b []byte) uint64 { return mix(sum, crc64.Checksum(b, crcTable)) }

// If two different states had the same fingerprint, the explorer would silently skip one of them.
func TestFingerprintDistinguishesStates(t *testing.T) {
	original, f := newWorld("ddw"), newFingerprinter()
	for name, c := range map[string]struct {
		change   func(*world)
		wantSame bool
	}{
		"another reading of the clock": {func(w *world) { w.time() }, true},
		"another history":              {func(w *world) { w.apply(event{what: "heal"}) }, true},
		"a later time":                 {func(w *world) { w.now += beat }, false},
		"a longer promise":             {func(w *world) { w.hosts[1].machine.promisedUntil += beat }, false},
		"another order of two times":   {func(w *world) { w.hosts[0].machine.now = w.now }, false},
		"a peer that has exited":       {func(w *world) { w.hosts[1].machine.peers[0].ended = true }, false},
		"another view":                 {func(w *world) { w.hosts[1].machine.View = w.hosts[1].machine.View.next() }, false},
		"a lost message":               {func(w *world) { w.queue = w.queue[1:] }, false},
		"no acknowledgements":          {func(w *world) { w.hosts[0].acked = nil }, false},
		"a stalled link":               {func(w *world) { w.links[0][1] = stalled }, false},
	} {
		original.time()
		changed := original.clone()
		c.change(changed)
		if same := f.of(changed) == f.of(original); same != c.wantSame {
			t.Errorf("%s: same fingerprint = %v, want %v", name, same, c.wantSame)
		}
	}
}

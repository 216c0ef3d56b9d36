// SPDX-License-Identifier: Apache-2.0

package store

import (
	"io"

	"lateral/cache"
	"lateral/internal/storage/collection"
)

// A Footprint is the memory that one key takes.
type Footprint struct {
	Key     string
	Type    string // as the command TYPE has it, or java
	Bytes   int64  // with the overhead of the entry
	Expires bool
}

// FootprintOf returns that of an element which is held outside a table.
func FootprintOf(e *cache.Element) Footprint {
	_, expires := e.Ends()
	return Footprint{e.Key, typeName(e.Value.Form, collection.KindOf(&e.Value)), Weight(e.Key, &e.Value), expires}
}

func (e *Entry) footprint() Footprint {
	return Footprint{e.Key(), typeName(e.form, e.Kind()), e.weight(), IsVolatile(e.attr)}
}

func typeName(form cache.Form, kind collection.Kind) string {
	if form == cache.FormJava {
		return "java"
	}
	return kind.String()
}

// Footprints yields that of each element in memory, and notes no access. No lock is held during yield, so its time
// delays no writer. A key that is removed and put again meanwhile may come twice.
func (t *Table) Footprints(yield func(Footprint) bool) {
	step := make([]Footprint, 0, walkSlots)
	visit := func(e *Entry) {
		if isLive(e.state) {
			step = append(step, e.footprint())
		}
	}
	t.Walk(visit, func() error {
		for _, f := range step {
			if !yield(f) {
				return io.EOF
			}
		}
		step = step[:0]
		t.PaceWalk()
		return nil
	})
}

// BytesOf returns the Bytes of a key's Footprint, or 0 if it is not in memory. It notes no access.
func (t *Table) BytesOf(key string) (bytes int64) {
	t.withLive(key, func(e *Entry) { bytes = e.weight() })
	return bytes
}

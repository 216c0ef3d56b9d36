// SPDX-License-Identifier: Apache-2.0

package store

import (
	"slices"
	"sync/atomic"
)

// A ReadSet finds out whether several reads have seen a single point in time, without keeping writers out.
// The reader calls Begin, calls Add before it reads each key, and calls Unchanged after the last read. The
// keys may be in different tables. The zero value is ready for Begin.
type ReadSet struct {
	table *Table // the table of the last key
	seen  []seenCount
}

// A seenCount is the value that a counter of changes had before a key was read.
type seenCount struct {
	counter *atomic.Uint32
	count   uint32
}

// changeCounts counts the changes of all keys of a node in a fixed amount of memory. Keys share
// counters, so a count may also rise because another key has changed. A writer raises the count after it
// has changed and logged the key, and before it unlocks the key's shard.
type changeCounts [4096]atomic.Uint32

func (c *changeCounts) of(hash uint32) *atomic.Uint32 { return &c[hash%uint32(len(c))] }

func (c *changeCounts) raise(hash uint32) { c.of(hash).Add(1) }

// NoteChangeOfAll makes Unchanged return false for every ReadSet that has already begun.
func (t *Table) NoteChangeOfAll() { t.changesOfAll.Add(1) }

// maxKeptReads is the largest number of keys for which a ReadSet keeps its memory between two uses.
const maxKeptReads = 128

// Begin empties the set.
func (r *ReadSet) Begin() { r.table, r.seen = nil, r.seen[:0] }

// Watch starts watching for the changes that may affect any key of t. Add does so too.
func (r *ReadSet) Watch(t *Table) {
	if t != r.table {
		r.table = t
		r.note(&t.changesOfAll)
	}
}

// Add must be called before a key of t is read.
func (r *ReadSet) Add(t *Table, key string) {
	r.Watch(t)
	r.note(t.budget.changes.of(uint32(t.Hash(key))))
}

func (r *ReadSet) note(counter *atomic.Uint32) {
	r.seen = append(r.seen, seenCount{counter, counter.Load()})
}

// Unchanged ends the use of the set, and reports whether it is certain that no key has changed since it was
// added. All the values that were read were then current at the moment of the call.
func (r *ReadSet) Unchanged() bool {
	unchanged := !slices.ContainsFunc(r.seen, func(s seenCount) bool { return s.counter.Load() != s.count })
	clear(r.seen) // An idle session must not keep a closed table in memory.
	r.table = nil
	if cap(r.seen) > maxKeptReads {
		r.seen = nil
	}
	return unchanged
}

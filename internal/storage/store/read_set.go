// SPDX-License-Identifier: Apache-2.0

package store

import "sync/atomic"

// A ReadSet finds out whether several reads of one table have seen a single point in time, without
// keeping writers out. The reader calls Begin, calls Add before it reads each key, and calls Unchanged
// after the last read. The zero value is ready for Begin.
type ReadSet struct {
	table *Table
	all   uint32 // Table.changesOfAll at Begin
	keys  []seenCount
}

// A seenCount is the value that a key's counter in changeCounts had before the key was read.
type seenCount struct{ index, count uint32 }

// changeCounts counts the changes of all keys of a node in a fixed amount of memory. Keys share
// counters, so a count may also rise because another key has changed. A writer raises the count after it
// has changed and logged the key, and before it unlocks the key's shard.
type changeCounts [4096]atomic.Uint32

func (c *changeCounts) indexOf(hash uint32) uint32 { return hash % uint32(len(c)) }

func (c *changeCounts) raise(hash uint32) { c[c.indexOf(hash)].Add(1) }

// NoteChangeOfAll makes Unchanged return false for every ReadSet that has already begun.
func (t *Table) NoteChangeOfAll() { t.changesOfAll.Add(1) }

// maxKeptReads is the largest number of keys for which a ReadSet keeps its memory between two uses.
const maxKeptReads = 128

// Begin empties the set, and starts watching for changes of t.
func (r *ReadSet) Begin(t *Table) {
	r.table, r.all, r.keys = t, t.changesOfAll.Load(), r.keys[:0]
}

// Add must be called before a key is read.
func (r *ReadSet) Add(key string) {
	counts := &r.table.budget.changes
	index := counts.indexOf(uint32(r.table.Hash(key)))
	r.keys = append(r.keys, seenCount{index, counts[index].Load()})
}

// Unchanged ends the use of the set, and reports whether it is certain that no key has changed since it was
// added. All the values that were read were then current at the moment of the call.
func (r *ReadSet) Unchanged() bool {
	table, keys := r.table, r.keys
	r.table = nil
	if cap(keys) > maxKeptReads {
		r.keys = nil
	}
	for _, seen := range keys {
		if table.budget.changes[seen.index].Load() != seen.count {
			return false
		}
	}
	return table.changesOfAll.Load() == r.all
}

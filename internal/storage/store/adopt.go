// SPDX-License-Identifier: Apache-2.0

package store

import "iter"

// NewStaged returns an empty table whose entries t can later take over with Adopt. Its memory counts
// against t's Budget, but it has no bounds, and nothing in it expires or is evicted. Reset releases
// its memory.
func (t *Table) NewStaged() *Table {
	staged := New(Config{Policy: t.policy, MaxObjects: -1, Shards: len(t.shards), Seed: t.seed, Order: t.replicationLog, Marker: t.marker})
	// The table is not registered with the Budget, which would choose victims from it.
	staged.budget, staged.attrs, staged.traits.attrs = t.budget, t.attrs, t.attrs
	staged.rule.Store(t.rule.Load())
	staged.loading.Store(true)
	return staged
}

// Adopt replaces all entries of t by those of a table from NewStaged, which must not be used again.
// Its time does not depend on the number of keys, and a reader sees either the old or the new entries.
// whileLocked is called with both before any reader or writer continues.
func (t *Table) Adopt(staged *Table, whileLocked func(old, adopted iter.Seq[*Entry])) {
	t.lockAll()
	defer t.unlockAll()
	old := t.clearLocked()
	var adopted []*chunk
	for i := range t.shards {
		t.shards[i].adopt(&staged.shards[i])
		adopted = append(adopted, t.shards[i].chunks...)
	}
	from := staged.entryCounters()
	for i, counter := range t.entryCounters() {
		counter.Store(from[i].Load())
	}
	t.marked.Store(staged.marked.Load())
	if staged.hadVolatile.Load() {
		t.hadVolatile.Store(true)
	}
	whileLocked(entriesOf(old), entriesOf(adopted))
}

// adopt moves the entries of another shard into s, which is empty. The eviction heaps are left
// behind, and are built when they are needed.
func (s *shard) adopt(from *shard) {
	s.index, s.resize, s.chunks, s.roots = from.index, from.resize, from.chunks, from.roots
	s.free, s.used, s.valueless, s.lfu = from.free, from.used, from.valueless, from.lfu
	s.purgeQueue, s.deadlines, s.newest = from.purgeQueue, from.deadlines, from.newest
	s.tally, s.blockExpiry = from.tally, from.blockExpiry
	s.earliestExpiry.Store(from.earliestExpiry.Load())
	if s.used > 0 {
		s.publishLayout()
	}
	if s.byTime != nil {
		for e := range entriesOf(s.chunks) {
			s.byTime.add(e)
		}
	}
}

// RecordToMove returns a Record for storing the entry in another table, which then shares the memory of
// a long value instead of copying it.
func (e *Entry) RecordToMove() Record {
	rec := e.Record()
	if e.extra != nil {
		rec.Whole = e.extra.data
	}
	return rec
}

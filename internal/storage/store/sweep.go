// SPDX-License-Identifier: Apache-2.0

package store

import (
	"iter"
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/base/invariant"
	"lateral/internal/base/sleep"
)

// Each calls yield with every element and tombstone, under the read lock of one shard at a time. The
// lock is released periodically. Each visits no key twice, and every key that exists throughout once.
func (t *Table) Each(yield func(rec Record) bool) {
	for i := range t.shards {
		if !t.eachIn(&t.shards[i], yield) {
			return
		}
	}
}

func (t *Table) eachIn(s *shard, yield func(rec Record) bool) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.eachVersion(s.yieldRead, func(e *Entry, _ uint32) bool { return yield(e.Record()) })
}

// Sweep calls judge for every element and tombstone under the shard's write lock, and applies the
// returned Verdict. It returns the number of dropped entries. When judge returns Keep, it may set
// rec.Hidden to nil to forget the version that peers hold.
func (t *Table) Sweep(judge func(rec *Record) Verdict) int { return t.SweepSome(nil, judge) }

// SweepSome calls judge for the entries that filter selects, applies each Verdict, and returns the
// number of dropped entries. A nil filter selects all entries. Filtering is cheaper than judging,
// which makes an entry's value immutable. The lock is released periodically. No key is visited twice,
// and a key that is inserted during the sweep may be left out.
func (t *Table) SweepSome(filter func(*Entry) bool, judge func(rec *Record) Verdict) (n int) {
	for i := range t.shards {
		n += t.sweepShard(&t.shards[i], filter, judge)
	}
	return n
}

func (t *Table) sweepShard(s *shard, filter func(*Entry) bool, judge func(rec *Record) Verdict) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var rec Record // declared once, because passing it to judge moves it to the heap
	s.eachVersion(s.yield, func(e *Entry, slot uint32) (more bool) {
		if filter != nil && !filter(e) {
			return true
		}
		rec = e.Record()
		fate := judge(&rec)
		switch fate {
		case Drop:
			t.remove(s, e, slot)
			n++
		case Tombstone:
			t.stripValue(s, e, slot, cache.Tombstone)
			s.indexTombstone(e, e.time)
		case Uncover:
			t.stripValue(s, e, slot, e.Hidden().State)
			if e.state == cache.Tombstone {
				s.indexTombstone(e, e.time)
			}
		case Keep:
			// If judge has cleared rec.Hidden, forget the version that peers hold. The entry was
			// ranked by that version's stamp, so its eviction order may change.
			if e.Hidden() != nil && rec.Hidden == nil {
				e.extra.hidden = nil
				s.rerank(t.policy, e, slot, e.state)
			}
		}
		return true
	})
	if invariant.Enabled {
		t.checkShard(s)
		s.mu.forgetVisits()
	}
	if n > 0 && s.count() == 0 {
		s.clear()
	}
	return n
}

// stripValue turns an entry into one without a value, in the given state. An entry that was written
// only locally takes the stamp of the version that peers hold, if there is one.
func (t *Table) stripValue(s *shard, e *Entry, slot uint32, state cache.State) {
	s.beforeChange(slot)
	was := e.state
	s.byTime.remove(e)
	t.recount(e, false, state, int64(len(e.Key())))
	t.weigh(s, e, -1)
	stamp, attr := e.OrderStamp(), e.Attr()
	if state == evictedMarker {
		attr = &cache.DefaultAttributes
	} else if hidden := e.Hidden(); hidden != nil {
		attr = hidden.Attr
	}
	rest := cache.Element{Key: e.Key(), Attr: attr, Stamp: stamp, State: state}
	e.fill(&Record{Element: rest, Shared: state != evictedMarker}, &t.traits, nil, s.rootsOf(slot))
	t.weigh(s, e, 1)
	s.rerank(t.policy, e, slot, was)
}

// Clear removes all elements and tombstones, and calls dropped for each. Eviction markers remain.
func (t *Table) Clear(dropped func(rec *Record)) {
	t.Sweep(func(rec *Record) Verdict {
		dropped(rec)
		return Drop
	})
}

// Reset removes all entries without visiting them, and returns the number of elements removed. It
// calls whileLocked when the table is empty and still locked. dropped iterates over the removed
// entries, for callers that may have to restore them.
//
// All entries must have stamp times below cutoff. If that is not certain, Reset does nothing and
// dropped is nil.
func (t *Table) Reset(cutoff uint64, whileLocked func()) (elements int, dropped iter.Seq[Record]) {
	t.lockAll()
	defer t.unlockAll()
	var newest uint64
	for i := range t.shards {
		newest = max(newest, t.shards[i].newest)
	}
	// The removed keys are not recorded one by one. If Reset does nothing, the caller removes them.
	t.watchers.removed.addUnknown(newest)
	if newest >= cutoff {
		return 0, nil
	}
	elements = t.Len()
	chunks := t.clearLocked()
	whileLocked()
	return elements, func(yield func(Record) bool) {
		entriesOf(chunks)(func(e *Entry) bool { return yield(e.Record()) })
	}
}

// clearLocked empties the table without visiting its entries, and returns the chunks that hold them.
// The caller has called lockAll.
func (t *Table) clearLocked() (chunks []*chunk) {
	roots := new(rootSet) // the old roots stay with the old chunks
	for i := range t.shards {
		s := &t.shards[i]
		chunks = append(chunks, s.chunks...)
		s.clear()
		s.roots = roots
		s.byTime.clear()
		s.valueless, s.deadlines = 0, nil
		// Return the shard's whole weight to the Budget.
		s.tally = shardTally{unreported: s.tally.unreported - s.tally.live - s.tally.dead - s.tally.overhead}
		t.reportWeight(s)
	}
	for _, counter := range t.entryCounters() {
		counter.Store(0)
	}
	t.marked.Store(false)
	return chunks
}

func (t *Table) entryCounters() []*atomic.Int64 {
	return []*atomic.Int64{&t.elements, &t.dead, &t.markers, &t.bytes, &t.deadBytes, &t.timedHashes}
}

// entriesOf yields the elements and tombstones in some chunks.
func entriesOf(chunks []*chunk) iter.Seq[*Entry] {
	return func(yield func(*Entry) bool) {
		for _, c := range chunks {
			for i := range c.entries {
				if e := &c.entries[i]; e.hasVersion() && !yield(e) {
					return
				}
			}
		}
	}
}

// EachShard calls visit with the records of each shard in turn. The shard is read-locked during the
// whole call, which blocks its writers for a time proportional to its size. It is meant for
// checking builds.
func (t *Table) EachShard(visit func(shard int, records iter.Seq[Record])) {
	for i := range t.shards {
		t.shards[i].withRecords(func(records iter.Seq[Record]) { visit(i, records) })
	}
}

func (s *shard) withRecords(use func(iter.Seq[Record])) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	use(func(yield func(Record) bool) {
		for slot := range s.used {
			if e := s.at(slot); e.hasVersion() && !yield(e.Record()) {
				return
			}
		}
	})
}

// Walk calls visit with every element and tombstone, under the shard's read lock. Unlike Each, it
// does not make the values immutable. Between batches it calls pause with no lock held, and stops
// if pause returns an error. pause should call PaceWalk.
func (t *Table) Walk(visit func(*Entry), pause func() error) error {
	for i := range t.shards {
		if err := t.shards[i].walk(visit, pause); err != nil {
			return err
		}
	}
	return nil
}

// PaceWalk slows a Walk down if necessary, so that clients and the garbage collector can keep up. The
// caller must not hold a lock that clients need.
func (t *Table) PaceWalk() {
	sleep.Yield()
	t.budget.Allocated(paceEvery)
	t.budget.Pace()
}

func (s *shard) walk(visit func(*Entry), pause func() error) error {
	s.activePasses.Add(1)
	defer s.activePasses.Add(-1)
	for from, more := uint32(0), true; more; from += walkSlots {
		s.rlock()
		for slot := from; slot < min(from+walkSlots, s.used); slot++ {
			s.prefetchAhead(slot)
			if e := s.at(slot); e.hasVersion() {
				visit(e)
			}
		}
		more = from+walkSlots < s.used
		s.mu.RUnlock()
		if err := pause(); err != nil {
			return err
		}
	}
	return nil
}

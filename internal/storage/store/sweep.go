// SPDX-License-Identifier: Apache-2.0

package store

import (
	"iter"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/base/invariant"
)

// Each yields every element. Writers of one shard at a time wait.
func (t *Table) Each(yield func(rec Record) bool) {
	for i := range t.shards {
		if !t.eachIn(&t.shards[i], yield) {
			return
		}
	}
}

// yieldLockPeriodically lets others have the lock during a long pass. A key that is removed and put again meanwhile
// may come twice, which the comparison of replicas could not bear.
func (t *Table) yieldLockPeriodically(lock sync.Locker, slot uint32) {
	if slot%1024 == 1023 && t.policy != ByStamp {
		lock.Unlock()
		lock.Lock()
	}
}

func (t *Table) eachIn(s *shard, yield func(rec Record) bool) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	s.activePasses.Add(1)
	defer s.activePasses.Add(-1)
	for slot := range s.used { // in the order of memory, not of the heap
		t.yieldLockPeriodically(s.mu.RLocker(), slot)
		if slot >= s.used { // the shard was cleared meanwhile
			break
		}
		e := s.at(slot)
		if !e.hasVersion() {
			continue
		}
		if !yield(e.Record()) {
			return false
		}
	}
	return true
}

// Sweep applies the verdict of judge to every element, under its lock, and counts the dropped
// ones. judge may clear rec.hidden of an element that it keeps.
func (t *Table) Sweep(judge func(rec *Record) Verdict) int { return t.SweepSome(nil, judge) }

// SweepSome is Sweep of the entries that a filter chooses; the others stay private. It lets writers in
// often, so a key that is removed and put again meanwhile may come twice.
func (t *Table) SweepSome(filter func(*Entry) bool, judge func(rec *Record) Verdict) (n int) {
	for i := range t.shards {
		n += t.sweepShard(&t.shards[i], filter, judge)
	}
	return n
}

// yield hands the write lock of a pass to waiting goroutines.
func (s *shard) yield() {
	s.mu.Unlock()
	s.entryLock.Lock() // they hold it until they have had their turn
	s.mu.Lock()
	s.entryLock.Unlock()
}

func (t *Table) sweepShard(s *shard, filter func(*Entry) bool, judge func(rec *Record) Verdict) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.activePasses.Add(1)
	defer s.activePasses.Add(-1)
	var rec Record // here, since judge makes it escape
	for slot := range s.used {
		if filter == nil {
			t.yieldLockPeriodically(&s.mu, slot)
		} else if slot%walkSlots == walkSlots-1 {
			s.yield()
		}
		s.prefetchAhead(slot)
		if slot >= s.used { // the shard was cleared meanwhile
			break
		}
		e := s.at(slot)
		if !e.hasVersion() || (filter != nil && !filter(e)) {
			continue
		}
		rec = e.Record()
		fate := judge(&rec)
		switch fate {
		case Drop:
			t.remove(s, e, slot)
			n++
		case Tombstone:
			t.stripValue(s, e, slot, cache.Tombstone)
			s.indexTombstone(e.time, e.time, slot)
		case Uncover:
			t.stripValue(s, e, slot, e.Hidden().State)
			if e.state == cache.Tombstone {
				s.indexTombstone(e.time, e.time, slot)
			}
		case Keep:
			if e.Hidden() != nil && rec.Hidden == nil {
				e.extra.hidden = nil
				s.rerank(t.policy, e, slot, e.state)
			}
		}
	}
	if invariant.Enabled {
		t.checkShard(s)
	}
	if n > 0 && s.count() == 0 {
		s.clear()
	}
	return n
}

// stripValue leaves of an entry what peers know, without a value: the tombstone of
// that, or, if the entry hides it, its place in the digest.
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
	e.fill(&Record{Element: rest, Shared: state != evictedMarker}, &t.traits, nil)
	t.weigh(s, e, 1)
	s.rerank(t.policy, e, slot, was)
}

// Clear drops all entries, and reports each.
func (t *Table) Clear(dropped func(rec *Record)) {
	t.Sweep(func(rec *Record) Verdict {
		dropped(rec)
		return Drop
	})
}

// Reset drops all entries without visiting them, and counts the elements. It calls also, while the table
// is empty and locked. The records of dropped are the entries, for a caller that has to put them back.
// If an entry may have a stamp of a time or later, Reset does nothing, and dropped is nil.
func (t *Table) Reset(before uint64, also func()) (elements int, dropped iter.Seq[Record]) {
	t.lockAll()
	defer t.unlockAll()
	for i := range t.shards {
		if t.shards[i].newest >= before {
			return 0, nil
		}
	}
	elements = t.Len()
	var chunks []*chunk
	for i := range t.shards {
		s := &t.shards[i]
		chunks = append(chunks, s.chunks...)
		s.clear()
		s.byTime.clear()
		s.valueless, s.deadlines = 0, nil
		s.tally = shardTally{unreported: s.tally.unreported - s.tally.live - s.tally.dead - s.tally.overhead}
		t.reportWeight(s)
	}
	for _, count := range []*atomic.Int64{&t.elements, &t.dead, &t.markers, &t.bytes, &t.deadBytes, &t.timedHashes} {
		count.Store(0)
	}
	t.marked.Store(false)
	also()
	return elements, func(yield func(Record) bool) {
		for _, c := range chunks {
			for i := range c.entries {
				if e := &c.entries[i]; e.hasVersion() && !yield(e.Record()) {
					return
				}
			}
		}
	}
}

// EachShard calls visit with all records of each shard in turn, while no writer changes that.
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

// walkSlots is for how many slots at a time Walk locks a shard.
const walkSlots = 256

// Walk calls visit with every entry, under a read lock, and shares no value. It calls pause often, while
// it holds no lock, and ends at its first error. pause calls PaceWalk.
func (t *Table) Walk(visit func(*Entry), pause func() error) error {
	for i := range t.shards {
		if err := t.shards[i].walk(visit, pause); err != nil {
			return err
		}
	}
	return nil
}

// PaceWalk lets the collector keep up with a Walk.
func (t *Table) PaceWalk() {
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

// SPDX-License-Identifier: Apache-2.0

package store

import (
	"iter"
	"sync"

	"lateral/cache"
	"lateral/internal/invariant"
)

// Each yields every element. Writers of one shard at a time wait.
func (t *Table) Each(yield func(rec Record) bool) {
	for i := range t.shards {
		if !t.eachIn(&t.shards[i], yield) {
			return
		}
	}
}

// pause lets others have the lock during a long pass. A key that is removed and put again meanwhile
// may come twice, which the comparison of replicas could not bear.
func (t *Table) pause(lock sync.Locker, slot uint32) {
	if slot%1024 == 1023 && t.policy != ByStamp {
		lock.Unlock()
		lock.Lock()
	}
}

func (t *Table) eachIn(s *shard, yield func(rec Record) bool) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	s.passes.Add(1)
	defer s.passes.Add(-1)
	for slot := range s.used { // in the order of memory, not of the heap
		t.pause(s.mu.RLocker(), slot)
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
func (t *Table) Sweep(judge func(rec *Record) Verdict) int {
	n := 0
	for i := range t.shards {
		n += t.sweepShard(&t.shards[i], judge)
	}
	return n
}

func (t *Table) sweepShard(s *shard, judge func(rec *Record) Verdict) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.passes.Add(1)
	defer s.passes.Add(-1)
	var rec Record // here, since judge makes it escape
	for slot := range s.used {
		t.pause(&s.mu, slot)
		if slot >= s.used { // the shard was cleared meanwhile
			break
		}
		e := s.at(slot)
		if !e.hasVersion() {
			continue
		}
		rec = e.Record()
		fate := judge(&rec)
		switch fate {
		case Drop:
			t.remove(s, e, slot)
			n++
		case Tombstone:
			t.strip(s, e, slot, cache.Tombstone)
			s.indexTombstone(e.time, e.time, slot)
		case Uncover:
			t.strip(s, e, slot, e.Hidden().State)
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

// strip leaves of an entry what peers know, without a value: the tombstone of
// that, or, if the entry hides it, its place in the digest.
func (t *Table) strip(s *shard, e *Entry, slot uint32, state cache.State) {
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
	e.fill(&Record{Element: rest, Shared: state != evictedMarker}, &t.traits)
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
// it holds no lock, and ends at its first error.
func (t *Table) Walk(visit func(*Entry), pause func() error) error {
	for i := range t.shards {
		if err := t.shards[i].walk(visit, pause); err != nil {
			return err
		}
	}
	return nil
}

func (s *shard) walk(visit func(*Entry), pause func() error) error {
	s.passes.Add(1)
	defer s.passes.Add(-1)
	for from, more := uint32(0), true; more; from += walkSlots {
		s.rlock()
		for slot := from; slot < min(from+walkSlots, s.used); slot++ {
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

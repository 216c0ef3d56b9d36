// SPDX-License-Identifier: Apache-2.0

package region

import (
	"math"
	"strings"
	"sync"

	"lateral/cache"
)

// each yields every element. Writers of one shard at a time wait.
func (t *table) each(yield func(rec record) bool) {
	for i := range t.shards {
		if !t.eachIn(&t.shards[i], yield) {
			return
		}
	}
}

// pause lets others have the lock during a long pass. A key that is removed and put again meanwhile
// may come twice, which the comparison of replicas could not bear.
func (t *table) pause(lock sync.Locker, slot uint32) {
	if slot%1024 == 1023 && t.policy != byStamp {
		lock.Unlock()
		lock.Lock()
	}
}

func (t *table) eachIn(s *shard, yield func(rec record) bool) bool {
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
		if e.free() || e.state == evictedMarker {
			continue
		}
		if !yield(e.record()) {
			return false
		}
	}
	return true
}

// sweep applies the verdict of judge to every element, under its lock, and counts the dropped
// ones. judge may clear rec.hidden of an element that it keeps.
func (t *table) sweep(judge func(rec *record) verdict) int {
	n := 0
	for i := range t.shards {
		n += t.sweepShard(&t.shards[i], judge)
	}
	return n
}

func (t *table) sweepShard(s *shard, judge func(rec *record) verdict) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.passes.Add(1)
	defer s.passes.Add(-1)
	var rec record // here, since judge makes it escape
	for slot := range s.used {
		t.pause(&s.mu, slot)
		if slot >= s.used { // the shard was cleared meanwhile
			break
		}
		e := s.at(slot)
		if e.free() || e.state == evictedMarker {
			continue
		}
		rec = e.record()
		fate := judge(&rec)
		switch fate {
		case drop:
			t.remove(s, e, slot)
			n++
		case tombstone:
			t.strip(s, e, slot, cache.Tombstone)
			s.indexTombstone(e.time, e.time, slot)
		case uncover:
			t.strip(s, e, slot, e.hidden().state)
			if e.state == cache.Tombstone {
				s.indexTombstone(e.time, e.time, slot)
			}
		case keep:
			if e.hidden() != nil && rec.hidden == nil {
				e.extra.hidden = nil
				s.rerank(t.policy, e, slot, e.state)
			}
		}
	}
	if n > 0 && s.count() == 0 {
		s.clear()
	}
	return n
}

// strip leaves of an entry what peers know, without a value: the tombstone of
// that, or, if the entry hides it, its place in the digest.
func (t *table) strip(s *shard, e *entry, slot uint32, state cache.State) {
	was := e.state
	s.byTime.remove(e)
	t.recount(e, false, state, int64(e.keyLen))
	t.weigh(s, e, -1)
	stamp, attr := e.orderStamp(), e.attr
	if state == evictedMarker {
		attr = &cache.DefaultAttributes
	} else if hidden := e.hidden(); hidden != nil {
		attr = hidden.attr
	}
	e.time, e.traits = stamp.Time, t.traits.get(attr, stamp.Node, extra{})
	e.form = cache.FormBytes
	e.setData(strings.Clone(e.key()))
	e.state = state
	e.shared = state != evictedMarker
	e.mark = false
	t.weigh(s, e, 1)
	s.rerank(t.policy, e, slot, was)
}

func (t *table) clear(dropped func(rec *record)) {
	t.sweep(func(rec *record) verdict {
		dropped(rec)
		return drop
	})
}

// due calls over with the expired elements. It skips shards that can have none.
func (t *table) due(now int64, over func(key string)) {
	for i := range t.shards {
		t.shards[i].due(now, over)
	}
}

func (s *shard) due(now int64, over func(key string)) {
	s.mu.RLock() // readers do not use ends, and one pass runs at a time
	defer s.mu.RUnlock()
	if now < s.ends {
		return
	}
	next := int64(math.MaxInt64)
	for slot := range s.used {
		e := s.at(slot)
		if e.free() || e.attr.Eternal || !isLive(e.state) {
			continue
		}
		el := e.record()
		if at, ok := el.Ends(); ok && at <= now {
			over(el.Key)
		} else if ok {
			next = min(next, at)
		}
	}
	s.ends = next
}

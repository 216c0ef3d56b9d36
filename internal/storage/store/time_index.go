// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math"
	"sync"

	"lateral/internal/base/cache"
)

// A timeIndex holds the keys of a table's elements sorted by stamp, which is the only order that
// memory and disk stores have in common. It is needed only to scan a region that has disk stores.
// The first call to Since builds the index, writes keep it up to date, and DropIdleTimeIndex frees
// it.
type timeIndex struct {
	use      sync.Mutex // held by Since and DropIdleTimeIndex; taken before a shard's lock
	lastUsed int64      // when Since last used the index, in Unix ms; guarded by use

	mu   sync.Mutex // taken under a shard's lock
	keys *timedKeys // covers the shards whose byTime is set; nil if there is no index
}

func (e *Entry) timeIndexKey() timedKey { return timedKey{e.Stamp().UnixMilli(), e.Key()} }

// timeIndexIdle is how long an unused time index is kept, in ms.
const timeIndexIdle = 60_000

// Since calls yield with the live keys whose stamps are at or after from (Unix ms), oldest first.
// It stops after about n keys, but never in the middle of a millisecond. It returns the time to
// resume from, or math.MaxInt64 at the end. Only the first call of a scan, which builds the index,
// takes time proportional to the size of the table.
func (t *Table) Since(now, from int64, n int, yield func(at int64, key string)) (next int64) {
	found, next := t.since(now, from, max(n, 1))
	for _, d := range found {
		// A key that has just left memory is still yielded, because it may not be on disk yet.
		if !t.expiredInMemory(now, d.key) {
			yield(d.at, d.key)
		}
	}
	return next
}

func (t *Table) expiredInMemory(now int64, key string) bool {
	hash := t.Hash(key)
	s := t.shard(hash)
	s.rlock()
	defer s.mu.RUnlock()
	e, _ := s.find(key, uint32(hash))
	return e != nil && e.state == cache.Live && e.Expired(now)
}

func (t *Table) since(now, from int64, n int) (found []timedKey, next int64) {
	x := &t.byTime
	x.use.Lock()
	defer x.use.Unlock()
	x.lastUsed = now
	if x.keys == nil {
		t.indexByTime()
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	next = math.MaxInt64
	x.keys.Ascend(timedKey{at: from}, func(d timedKey) (more bool) {
		if len(found) >= n && d.at != found[len(found)-1].at {
			next = d.at
			return false
		}
		found = append(found, d)
		return true
	})
	return found, next
}

func (t *Table) indexByTime() {
	t.byTime.keys = newTimedKeys(32)
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.Lock()
		// From here on writers update the index, including while the lock is released below.
		s.byTime = &t.byTime
		s.activePasses.Add(1)
		for slot := uint32(0); slot < s.used; slot++ {
			if e := s.at(slot); !e.free() {
				s.byTime.add(e)
			}
			if slot%walkSlots == walkSlots-1 {
				s.yield()
			}
		}
		s.activePasses.Add(-1)
		s.mu.Unlock()
	}
}

// DropIdleTimeIndex frees the index if no scan has used it for timeIndexIdle.
func (t *Table) DropIdleTimeIndex(now int64) {
	x := &t.byTime
	x.use.Lock()
	defer x.use.Unlock()
	if x.keys == nil || now-x.lastUsed < timeIndexIdle {
		return
	}
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.Lock()
		s.byTime = nil
		s.mu.Unlock()
	}
	x.keys = nil
}

// add indexes e if e is live. It does nothing if x is nil.
func (x *timeIndex) add(e *Entry) {
	if x != nil && e.state == cache.Live {
		x.mu.Lock()
		x.keys.Set(e.timeIndexKey())
		x.mu.Unlock()
	}
}

// remove takes e out of the index. It must be called before e is changed or freed.
func (x *timeIndex) remove(e *Entry) {
	if x != nil && e.state == cache.Live {
		x.mu.Lock()
		x.keys.Delete(e.timeIndexKey())
		x.mu.Unlock()
	}
}

// clear removes all entries.
func (x *timeIndex) clear() {
	if x != nil {
		x.mu.Lock()
		x.keys.Clear()
		x.mu.Unlock()
	}
}

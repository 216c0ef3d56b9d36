// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math"
	"sync"

	"github.com/tidwall/btree"

	"lateral/cache"
)

// A timeIndex has the keys of a table's elements in the order of their stamps, which is the one
// order that memory and disks have in common. It exists only while a region with disks is scanned:
// the first call of Since builds it, writes keep it current, and Shrink drops it when it is unused.
type timeIndex struct {
	use      sync.Mutex // held by Since and DropIdleTimeIndex; taken before a shard's lock
	lastUsed int64      // ms; guarded by use

	mu   sync.Mutex                   // taken under a shard's lock
	keys *btree.BTreeG[timeIndexItem] // of the shards with byTime set; nil if there are none
}

// A timeIndexItem is a key with the time of its version, in ms since 1970.
type timeIndexItem struct {
	at  int64
	key string
}

func (a timeIndexItem) before(b timeIndexItem) bool {
	return a.at < b.at || (a.at == b.at && a.key < b.key)
}

func (e *Entry) timeIndexKey() timeIndexItem { return timeIndexItem{e.Stamp().UnixMilli(), e.Key()} }

// timeIndexIdle is for how many ms an unused index is kept.
const timeIndexIdle = 60_000

// Since calls yield with live keys that have versions of a time or later (ms since 1970): about the n
// oldest, and all others of the last one's millisecond. It returns the time to go on from,
// math.MaxInt64 at the end. Only the first call of a scan costs by the size of the region.
func (t *Table) Since(now, from int64, n int, yield func(at int64, key string)) (next int64) {
	found, next := t.since(now, from, max(n, 1))
	for _, d := range found {
		if !t.expiredInMemory(now, d.key) { // one that has left memory since may not be on a disk yet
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

func (t *Table) since(now, from int64, n int) (found []timeIndexItem, next int64) {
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
	x.keys.Ascend(timeIndexItem{at: from}, func(d timeIndexItem) (more bool) {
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
	t.byTime.keys = btree.NewBTreeGOptions(timeIndexItem.before, btree.Options{NoLocks: true})
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.Lock()
		s.byTime = &t.byTime // from here on writers index their entries, also during a pause
		s.activePasses.Add(1)
		for slot := uint32(0); slot < s.used; slot++ {
			if e := s.at(slot); !e.free() {
				s.byTime.add(e)
			}
			if slot%1024 == 1023 {
				s.mu.Unlock()
				s.mu.Lock()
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

// add indexes an entry if that is live. x may be nil.
func (x *timeIndex) add(e *Entry) {
	if x != nil && e.state == cache.Live {
		x.mu.Lock()
		x.keys.Set(e.timeIndexKey())
		x.mu.Unlock()
	}
}

// remove undoes add, before an entry is changed or freed.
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

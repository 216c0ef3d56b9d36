// SPDX-License-Identifier: Apache-2.0

package store

import (
	"sync"
	"sync/atomic"

	"github.com/zeebo/xxh3"

	"lateral/internal/base/cache"
)

// A missing key has no version, so comparing versions cannot show that a key was created and removed
// again. A table can therefore remember its recent removals. A reader of a missing key takes a mark
// (AbsenceMark), and later asks whether the key has had a value since (ExistedSince). A mark is a
// stamp time, so it is also valid on other hosts that have applied the same writes.

// A removalHistory holds a stamp time for each recently removed key: the time of the removal, or, for
// an expired or evicted key, the time of its last write. Either time is later than any mark that was
// taken before the key was created.
//
// The history is a hash table that grows up to a fixed size. From then on, a full bucket keeps its
// newest times. A cache that expires or evicts old keys therefore displaces no recent removal.
type removalHistory struct {
	enabled atomic.Bool
	// floor is the time up to which removals may be missing, because their keys are not known.
	floor  HighWater
	newest HighWater // no time in the history, including floor, is later

	mu      sync.Mutex      // guards buckets; no other lock is taken under it
	buckets []removalBucket // the length is 0 or a power of two
}

// A removalBucket holds the removals whose hashes end in the same bits. Unused slots are zero.
type removalBucket [8]removedKey

type removedKey struct{ hash, time uint64 }

// maxRemovalBuckets limits a history to 32,768 keys in 512 KiB.
const maxRemovalBuckets = 4096

// slotFor returns the slot that has the given hash, or else the slot with the oldest time.
func (h *removalHistory) slotFor(hash uint64) *removedKey {
	bucket := &h.buckets[hash&uint64(len(h.buckets)-1)]
	oldest := &bucket[0]
	for i := range bucket {
		if bucket[i].hash == hash {
			return &bucket[i]
		}
		if bucket[i].time < oldest.time {
			oldest = &bucket[i]
		}
	}
	return oldest
}

// add records that a key has lost its value.
func (h *removalHistory) add(key string, time uint64) {
	if !h.enabled.Load() {
		return
	}
	hash := xxh3.HashString(key)
	h.newest.Raise(time)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.buckets == nil {
		h.buckets = make([]removalBucket, 1)
	}
	slot := h.slotFor(hash)
	for slot.hash != hash && slot.time != 0 && len(h.buckets) < maxRemovalBuckets {
		h.grow()
		slot = h.slotFor(hash)
	}
	if time > slot.time {
		*slot = removedKey{hash, time}
	}
}

// grow doubles the number of buckets.
func (h *removalHistory) grow() {
	old := h.buckets
	h.buckets = make([]removalBucket, 2*len(old))
	for _, bucket := range old {
		for _, removed := range bucket {
			if removed.time != 0 {
				*h.slotFor(removed.hash) = removed
			}
		}
	}
}

// addUnknown records that any key may have been removed up to the given time.
func (h *removalHistory) addUnknown(time uint64) {
	h.newest.Raise(time)
	h.floor.Raise(time)
}

// mayHave reports whether the key may have been recorded with a time after mark.
func (h *removalHistory) mayHave(key string, mark uint64) bool {
	if h.floor.Load() > mark {
		return true
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.buckets == nil {
		return false
	}
	// If the key is not in its bucket, it may have been displaced, but only once the history has stopped
	// growing. Its time is then no later than the oldest time in the bucket, which is 0 unless the bucket is full.
	hash := xxh3.HashString(key)
	slot := h.slotFor(hash)
	return (slot.hash == hash || len(h.buckets) == maxRemovalBuckets) && slot.time > mark
}

// RememberRemovals makes the table record its removals from now on, for marks that other hosts take.
func (t *Table) RememberRemovals() {
	if h := &t.watchers.removed; !h.enabled.Load() {
		h.enabled.Store(true)
	}
}

// NoteRestored must be called for each change that is loaded from a file or a full sync. Such a
// source does not list the keys that were removed before the change.
func (t *Table) NoteRestored(stamp cache.Stamp) { t.watchers.removed.addUnknown(stamp.Time) }

// ForgetRemovals empties the history, because the table is going to get the data of another host.
// The discarded stamps may lie in the future, and would then be later than every mark.
func (t *Table) ForgetRemovals() {
	h := &t.watchers.removed
	h.mu.Lock()
	defer h.mu.Unlock()
	h.buckets = nil
	h.floor.Store(0)
	h.newest.Store(0)
}

// AbsenceMark returns a mark for ExistedSince: the time of the table's newest write or removal. It
// must be called before the read that finds the key missing.
func (t *Table) AbsenceMark() uint64 {
	t.RememberRemovals()
	mark := t.watchers.removed.newest.Load()
	for i := range t.shards {
		s := &t.shards[i]
		t.rlock(s)
		mark = max(mark, s.newest)
		t.runlock(s)
	}
	return mark
}

// ExistedSince reports whether a key that was missing when mark was taken has had a value since. It
// also reports true if the table cannot tell: if thousands of keys have been removed since, or if
// other keys were written since, and the table was then emptied or reloaded.
func (t *Table) ExistedSince(key string, mark uint64) bool {
	rec, found := t.Lookup(key) // This also finds a value that has expired.
	return (found && rec.State == cache.Live && rec.Stamp.Time > mark) || t.watchers.removed.mayHave(key, mark)
}

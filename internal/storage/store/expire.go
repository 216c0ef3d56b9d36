// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math"
	"math/rand/v2"
	"sync/atomic"

	"lateral/cache"
)

// An element that is due is hidden from each reader by that reader's time. It is removed only by the
// horizon, since a write that has found it live may still be on its way: in a log, or in a
// transaction.

// Horizon returns the time by which elements and fields may be removed.
func (t *Table) Horizon(now int64) int64 {
	if at := t.budget.freeze.at.Load(); at != 0 {
		now = min(now, at)
	}
	return t.LogTime(now)
}

// LogTime is that of Hooks.
func (t *Table) LogTime(now int64) int64 {
	if t.hooks.LogTime == nil {
		return now
	}
	return t.hooks.LogTime(now)
}

// NoteExpiry precedes the removal of something that is due at a time.
func (t *Table) NoteExpiry(at int64) { t.expiredAt.Raise(uint64(at)) }

// MayExpire reports whether an element or a field has had a lifetime.
func (t *Table) MayExpire() bool { return t.hadVolatile.Load() || t.timedHashes.Load() > 0 }

// ExpiredAfter reports whether something may have been removed that was still live at a time.
func (t *Table) ExpiredAfter(at int64) bool { return int64(t.expiredAt.Load()) > at }

// Expire drops the elements of some keys, or their fields, as far as they are over their lifetime.
func (t *Table) Expire(now int64, keys ...string) {
	for _, key := range keys {
		t.expire(now, key, t.Hash(key))
	}
	if len(keys) > 0 {
		t.Evict() // of tombstones
	}
}

// expire drops an element that a read found over its lifetime, unless a writer was faster.
func (t *Table) expire(now int64, key string, hash uint64) {
	t.Lock(hash)
	defer t.Unlock(hash)
	t.hooks.Expire(t.Horizon(now), key, hash, math.MaxInt)
}

// ExpireDue is Expire for all elements that are due, which it counts. It skips shards that can have none.
func (t *Table) ExpireDue(now int64) (due int) {
	horizon := t.Horizon(now)
	for i := range t.shards {
		t.expiring.Lock()
		keys := t.shards[i].expiredKeys(horizon)
		t.expiring.Unlock()
		t.Expire(now, keys...)
		due += len(keys)
	}
	return due
}

// noteExpiry keeps shard.earliestExpiry true for an element that is stored.
func (s *shard) noteExpiry(e *cache.Element) {
	if s.earliestExpiry == 0 {
		return
	}
	if at, ok := e.Ends(); ok {
		s.earliestExpiry = min(s.earliestExpiry, at)
	}
}

func (s *shard) expiredKeys(now int64) (keys []string) {
	s.rlock() // readers do not use ends, and one pass runs at a time
	none := now < s.earliestExpiry
	if !none {
		s.earliestExpiry = math.MaxInt64 // the pass lowers it, as do the writers between its steps
	}
	s.mu.RUnlock()
	if none {
		return nil
	}
	var attr cache.Attributes
	s.walk(func(e *Entry) {
		if e.attr.Eternal || !isLive(e.state) {
			return
		}
		el := cache.Element{Attr: e.AttrIn(&attr), Stamp: e.Stamp(), Accessed: e.LastAccess()}
		at, ok := el.Ends()
		if ok && at <= now {
			keys = append(keys, e.Key())
		}
		if ok { // also if it is due: a follower keeps an idle key until the primary removes it
			s.earliestExpiry = min(s.earliestExpiry, at)
		}
	}, func() error { return nil })
	return keys
}

// ManyExpired reports whether a tenth of a large table may be removed, by a sample. That pays for a pass over it.
func (t *Table) ManyExpired(now int64) bool {
	const draws, fewElements, fewBytes = 100, 4096, 4 << 20
	if !t.hadVolatile.Load() || (t.Len() < fewElements && t.bytes.Load() < fewBytes) {
		return false
	}
	horizon, expired := t.Horizon(now), 0
	t.sample(draws, rand.NewPCG(uint64(now), t.seed).Uint64, func(e *Entry) (more bool) {
		if e.Expired(horizon) {
			expired++
		}
		return true
	})
	return expired >= draws/10
}

// A HighWater is a time that concurrent writers raise.
type HighWater struct{ atomic.Uint64 }

// Raise makes it at least a value.
func (h *HighWater) Raise(to uint64) {
	for done := false; !done; {
		old := h.Load()
		if to <= old {
			return
		}
		done = h.CompareAndSwap(old, to)
	}
}

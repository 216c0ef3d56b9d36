// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math"
	"math/rand/v2"
	"sync/atomic"
)

// Expiry has two stages. First, each reader hides an element that has expired by the reader's own
// time. The element is physically removed later, once Table.Horizon has passed its expiry time.
// Until then a write that saw the element alive may still be in flight, in a replication log or in
// a transaction.

// Horizon returns the time, in Unix ms, up to which expired elements and fields may be removed. It
// lags behind the current time while a transaction runs (see Budget.Freeze), or while earlier
// writes may still arrive.
func (t *Table) Horizon(now int64) int64 {
	if at := t.budget.freeze.at.Load(); at != 0 {
		now = min(now, at)
	}
	return t.LogTime(now)
}

// LogTime returns a time before which no more writes can arrive (Hooks.LogTime). Without that hook
// it returns the current time.
func (t *Table) LogTime(now int64) int64 {
	if t.hooks.LogTime == nil {
		return now
	}
	return t.hooks.LogTime(now)
}

// NoteExpiry records that an element or field that is expired at time at is about to be removed.
// See ExpiredAfter.
func (t *Table) NoteExpiry(at int64) { t.expiredAt.Raise(uint64(at)) }

// MayExpire reports whether any element has ever had a TTL, or any hash currently has a field with
// a TTL.
func (t *Table) MayExpire() bool { return t.hadVolatile.Load() || t.timedHashes.Load() > 0 }

// ExpiredAfter reports whether expiry may have removed an element or field that was still live at
// time at.
func (t *Table) ExpiredAfter(at int64) bool { return int64(t.expiredAt.Load()) > at }

// Expire passes each key to Hooks.Expire, which removes the element, or fields of it, if they had
// expired by Horizon(now).
func (t *Table) Expire(now int64, keys ...string) {
	for _, key := range keys {
		t.expire(now, key, t.Hash(key))
	}
	if len(keys) > 0 {
		t.Evict() // expiry may have created too many tombstones
	}
}

// expire locks the key and removes it if it is still expired. A writer may have replaced the
// element since the caller looked.
func (t *Table) expire(now int64, key string, hash uint64) {
	t.Lock(hash)
	defer t.Unlock(hash)
	t.hooks.Expire(t.Horizon(now), key, hash, math.MaxInt)
}

// ManyExpired reports whether a sample suggests that at least a tenth of the table has expired,
// which makes a full pass worthwhile. It returns false for small tables.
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

// IsCheapToSweep reports whether elements may expire, and the table is so small that ExpireDue can
// run every second.
func (t *Table) IsCheapToSweep() bool {
	const maxElements = 10_000
	elements := t.Len()
	return t.hadVolatile.Load() && elements > 0 && elements <= maxElements
}

// A HighWater is a timestamp that only increases. It is safe for concurrent use.
type HighWater struct{ atomic.Uint64 }

// Raise sets h to value if value is larger.
func (h *HighWater) Raise(value uint64) {
	for done := false; !done; {
		old := h.Load()
		if value <= old {
			return
		}
		done = h.CompareAndSwap(old, value)
	}
}

// ExpireAll removes the expired hash fields and elements, and returns the number of elements. It calls
// pause between steps.
func (t *Table) ExpireAll(now int64, pause func()) (expired int) {
	t.ExpireFields(now, -1)
	expired = t.ExpireDue(now, pause)
	t.DropIdleTimeIndex(now)
	return expired
}

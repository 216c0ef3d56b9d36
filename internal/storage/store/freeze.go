// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
)

// A freeze keeps the tables of a node from expiring and evicting while a command of several steps runs.
type freeze struct {
	evictions  sync.RWMutex // held by the freeze; an eviction tries to share it, and never waits
	at         atomic.Int64 // the time of the command (ms); 0 without one
	used       atomic.Int64 // the Budget's sum when the command began; 0 without one
	postponed  atomic.Bool  // an eviction waits for the end
	overBudget atomic.Bool  // one of the Budget does

	mu      sync.Mutex // guards waiting; no other lock is taken under it
	waiting []postponedEviction
}

// freezing is the time of a freeze that is about to read the clock. An expiry that does not see it has read
// the clock earlier.
const freezing = 1

// A postponedEviction is a call of EvictOlder that waits for the end of a freeze.
type postponedEviction struct {
	table *Table
	key   string
	stamp cache.Stamp
	heat  int64
}

// Freeze returns the time. Until Thaw no element is evicted, and none that is live at that time is
// removed for its lifetime. A second caller waits.
func (b *Budget) Freeze() (now int64) {
	f := &b.freeze
	f.evictions.Lock()
	f.used.Store(max(b.used.Load(), 1))
	f.at.Store(freezing)
	now = b.now()
	f.at.Store(now)
	return now
}

// Thaw ends Freeze, and makes up for the evictions.
func (b *Budget) Thaw() {
	f := &b.freeze
	f.at.Store(0)
	f.used.Store(0)
	f.evictions.Unlock()
	if !f.postponed.Load() {
		return
	}
	f.mu.Lock()
	f.postponed.Store(false)
	waiting := f.waiting
	f.waiting = nil
	f.mu.Unlock()
	for _, x := range waiting {
		x.table.EvictOlder(b.now(), x.key, x.stamp, x.heat)
	}
	overBudget := f.overBudget.Swap(false)
	if overBudget {
		b.evict()
	}
	for _, t := range *b.tables.Load() {
		t.Evict()
	}
}

// Withheld returns by how much the sum has fallen during the present Freeze. That memory is not free yet, because a
// transaction keeps what it removes for its undo. It takes no lock.
func (b *Budget) Withheld() int64 { return max(-b.grownInFreeze(), 0) }

// grownInFreeze returns by how much the sum has changed during the present Freeze, or 0 without one.
func (b *Budget) grownInFreeze() int64 {
	before := b.freeze.used.Load()
	if before == 0 {
		return 0
	}
	return b.used.Load() - before
}

// Instant returns the time of a Freeze that lasts, or else now.
func (b *Budget) Instant(now int64) int64 {
	if at := b.freeze.at.Load(); at > freezing {
		return min(at, now)
	}
	return now
}

// FrozenFor returns for how long the present Freeze has lasted, or 0 without one.
func (b *Budget) FrozenFor() time.Duration {
	now := b.now()
	return time.Duration(now-b.Instant(now)) * time.Millisecond
}

// ReaderInstant is Instant for a caller beside the one that freezes. Unless that is the present, to a tick of the clock,
// the caller would see elements that have expired on other hosts.
func (b *Budget) ReaderInstant(now int64) (instant int64, isPresent bool) {
	instant = min(cmp.Or(b.freeze.at.Load(), now), now)
	return instant, now-instant <= 1
}

// beginEviction reports whether the caller may evict, until endEviction. Otherwise Thaw will.
func (f *freeze) beginEviction() (allowed bool) {
	allowed = f.evictions.TryRLock()
	if allowed {
		return true
	}
	f.postponed.Store(true)
	return f.evictions.TryRLock() // Thaw may have missed the flag
}

func (f *freeze) endEviction() { f.evictions.RUnlock() }

// beginOrPostpone is beginEviction for EvictOlder.
func (f *freeze) beginOrPostpone(t *Table, key string, stamp cache.Stamp, heat int64) (allowed bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	allowed = f.beginEviction()
	if !allowed {
		f.waiting = append(f.waiting, postponedEviction{t, strings.Clone(key), stamp, heat})
	}
	return allowed
}

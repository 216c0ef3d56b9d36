// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
)

// A freeze suspends expiry and eviction in all tables of a node while a multi-step command, such as
// a transaction, runs.
type freeze struct {
	evictions  sync.RWMutex // write-locked during a freeze; evictions use TryRLock and never wait
	at         atomic.Int64 // the command's time in Unix ms; 0 if not frozen
	used       atomic.Int64 // Budget.used when the freeze began; 0 if not frozen
	postponed  atomic.Bool  // an eviction was skipped, and Thaw must catch up
	overBudget atomic.Bool  // a skipped eviction was for the Budget's limit

	mu      sync.Mutex // guards waiting; its holder never waits for another lock
	waiting []postponedEviction
}

// freezing is the value of freeze.at while Freeze reads the clock. Freeze sets it first, so code
// that removes expired keys and still finds freeze.at zero has read the clock before Freeze does.
// It therefore cannot remove a key that is live at the time that Freeze returns.
const freezing = 1

// A postponedEviction is a call of EvictOlder that waits for the end of a freeze.
type postponedEviction struct {
	table *Table
	key   string
	stamp cache.Stamp
	heat  int64
}

// Freeze suspends eviction and expiry, and returns the current time. Until Thaw, no victim is
// chosen to free memory, and no element that is live at the returned time expires. An element that
// could never fit in its table is still evicted, and RepeatEviction still takes effect. If the
// Budget is already frozen, Freeze waits.
func (b *Budget) Freeze() (now int64) {
	f := &b.freeze
	f.evictions.Lock()
	f.used.Store(max(b.used.Load(), 1))
	f.at.Store(freezing)
	now = b.now()
	f.at.Store(now)
	return now
}

// Thaw ends a Freeze, and performs the evictions that were postponed.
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

// Withheld returns by how many bytes usage has fallen during the current Freeze. That memory is not
// free yet, because a transaction keeps removed values for rollback. It takes no lock.
func (b *Budget) Withheld() int64 { return max(-b.grownInFreeze(), 0) }

// grownInFreeze returns by how many bytes usage has changed during the current Freeze, or 0 if the
// Budget is not frozen.
func (b *Budget) grownInFreeze() int64 {
	before := b.freeze.used.Load()
	if before == 0 {
		return 0
	}
	return b.used.Load() - before
}

// Instant returns the time of the current Freeze, or now if the Budget is not frozen.
func (b *Budget) Instant(now int64) int64 {
	if at := b.freeze.at.Load(); at > freezing {
		return min(at, now)
	}
	return now
}

// FrozenFor returns how long the current Freeze has lasted, or 0 if the Budget is not frozen.
func (b *Budget) FrozenFor() time.Duration {
	now := b.now()
	return time.Duration(now-b.Instant(now)) * time.Millisecond
}

// ReaderInstant returns the time at which a reader must evaluate TTLs. That is the time of the
// current Freeze, or the current time if there is none. isPresent reports whether the result is at
// most 1 ms in the past. With an older time, the reader would see elements that have already
// expired on other hosts.
func (b *Budget) ReaderInstant(now int64) (instant int64, isPresent bool) {
	instant = min(cmp.Or(b.freeze.at.Load(), now), now)
	return instant, now-instant <= 1
}

// beginEviction reports whether eviction is allowed. If so, the caller must call endEviction when
// done. If not, Thaw will evict instead.
func (f *freeze) beginEviction() (allowed bool) {
	allowed = f.evictions.TryRLock()
	if allowed {
		return true
	}
	f.postponed.Store(true)
	return f.evictions.TryRLock() // try again, because Thaw may have run before f.postponed was set
}

func (f *freeze) endEviction() { f.evictions.RUnlock() }

// beginOrPostpone reports whether eviction is allowed, in which case the caller must call
// endEviction. Otherwise it queues the arguments, and Thaw passes them to EvictOlder.
func (f *freeze) beginOrPostpone(t *Table, key string, stamp cache.Stamp, heat int64) (allowed bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	allowed = f.beginEviction()
	if !allowed {
		f.waiting = append(f.waiting, postponedEviction{t, strings.Clone(key), stamp, heat})
	}
	return allowed
}

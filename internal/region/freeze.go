// SPDX-License-Identifier: Apache-2.0

package region

import (
	"strings"
	"sync"
	"sync/atomic"

	"lateral/cache"
)

// A freeze keeps the regions of a node from expiring and evicting while a command of several steps runs.
type freeze struct {
	evictions  sync.RWMutex // held by the freeze; an eviction tries to share it, and never waits
	at         atomic.Int64 // the time of the command (ms); 0 without one
	postponed  atomic.Bool  // an eviction waits for the end
	overBudget atomic.Bool  // one of the Budget does

	mu      sync.Mutex // guards notices; no other lock is taken under it
	notices []postponedNotice
}

// freezing is the time of a freeze that is about to read the clock. An expiry that does not see it has read
// the clock earlier.
const freezing = 1

type postponedNotice struct {
	region *Region
	notice cache.Command
}

// Freeze returns the time. Until Thaw no element is evicted, and none that is live at that time is
// removed for its lifetime. A second caller waits.
func (b *Budget) Freeze() (now int64) {
	f := &b.freeze
	f.evictions.Lock()
	f.at.Store(freezing)
	now = b.now()
	f.at.Store(now)
	return now
}

// Thaw ends Freeze, and makes up for the evictions.
func (b *Budget) Thaw() {
	f := &b.freeze
	f.at.Store(0)
	f.evictions.Unlock()
	if !f.postponed.Load() {
		return
	}
	f.mu.Lock()
	f.postponed.Store(false)
	notices := f.notices
	f.notices = nil
	f.mu.Unlock()
	for _, n := range notices {
		n.region.receiveNotice(b.now(), &n.notice)
	}
	overBudget := f.overBudget.Swap(false)
	if overBudget {
		b.evict()
	}
	for _, r := range *b.regions.Load() {
		r.mem.evict()
	}
}

// Instant returns the time of a Freeze that lasts, or else now.
func (b *Budget) Instant(now int64) int64 {
	if at := b.freeze.at.Load(); at > freezing {
		return min(at, now)
	}
	return now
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

// beginNotice is beginEviction for the notice of a peer.
func (f *freeze) beginNotice(r *Region, c *cache.Command) (allowed bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	allowed = f.beginEviction()
	if !allowed {
		f.notices = append(f.notices, postponedNotice{r, cache.Command{Key: strings.Clone(c.Key), Stamp: c.Stamp, Hash: c.Hash}})
	}
	return allowed
}

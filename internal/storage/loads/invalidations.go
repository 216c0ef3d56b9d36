// SPDX-License-Identifier: Apache-2.0

// Package loads keeps a value that is being loaded from a data source or a tier from outliving a change
// of its key. Databases and cache regions both use it.
//
//   - invalidations.go: tickets, which detect a change during a load.
//   - source_versions.go: versions, which detect a value from a lagging replica of the source.
//   - flights.go: how concurrent callers share one load.
package loads

import (
	"sync/atomic"

	"lateral/internal/storage/store"
)

// A Ticket detects invalidations that race with a load. Take one before loading a value from its
// source. If the key is invalidated before the value is stored, the ticket becomes stale and
// the value is not cached. This is the lease of Nishtala et al. (NSDI 2013), applied within one
// node. Tickets are comparable; equal tickets have seen the same invalidations.
type Ticket struct {
	stripe, epoch uint64
	last          int64
}

// LastInvalidated returns the time of the latest invalidation before the ticket was taken (Unix ms), or 0.
func (t Ticket) LastInvalidated() int64 { return t.last }

// numStripes is the number of invalidation counters per region. Keys that share a counter cause
// each other's fills to be rejected, which only costs an extra load.
const numStripes = 4096

// Invalidations counts the invalidations of a table's keys, for comparison with tickets. Its methods
// identify a key by its hash in that table. The zero value is ready for use.
type Invalidations struct {
	epoch   atomic.Uint64 // counts invalidations that affect more than one key
	epochAt atomic.Int64
	// perStripe counts invalidations by key hash. It takes 96 KiB, so it is allocated lazily,
	// normally for the first ticket. Until then no ticket exists that could become stale.
	perStripe atomic.Pointer[[numStripes]stripeCount]
	// observed is set once Generation has been called. The next change then allocates perStripe.
	observed atomic.Bool
}

type stripeCount struct {
	n        atomic.Uint64
	at       atomic.Int64  // time of the last invalidation (Unix ms); written before n
	removals atomic.Uint64 // how many of the n invalidations were removals
}

// StripeOf maps a key's hash to the index of its invalidation counter. It uses different bits of
// the hash than the table does.
func StripeOf(hash uint64) int { return int(hash>>48) & (numStripes - 1) }

func (v *Invalidations) stripe(hash uint64) *stripeCount {
	v.StartCounting()
	return &v.perStripe.Load()[StripeOf(hash)]
}

// StartCounting records invalidations from now on, although no ticket has been taken yet.
func (v *Invalidations) StartCounting() {
	if v.perStripe.Load() == nil {
		v.perStripe.CompareAndSwap(nil, new([numStripes]stripeCount))
	}
}

// Used reports whether invalidations need counting, because a ticket has been taken or a counter
// has been read.
func (v *Invalidations) Used() bool { return v.perStripe.Load() != nil || v.observed.Load() }

// Ticket returns a ticket for a key. Call it before loading the value.
func (v *Invalidations) Ticket(hash uint64) Ticket {
	s := v.stripe(hash)
	t := Ticket{stripe: s.n.Load(), epoch: v.epoch.Load()}
	t.last = max(s.at.Load(), v.epochAt.Load())
	return t
}

// IsStale reports whether the key may have been invalidated since t was taken. The shard must be
// locked.
func (v *Invalidations) IsStale(hash uint64, t Ticket) bool {
	return v.epoch.Load() != t.epoch || v.stripe(hash).n.Load() != t.stripe
}

// Add records that one key was invalidated at time now. The shard must be locked.
func (v *Invalidations) Add(hash uint64, now int64) {
	if v.Used() {
		s := v.stripe(hash)
		s.at.Store(now)
		s.n.Add(1)
	}
}

// AddRemoval records an invalidation of one key, and also counts it as a removal.
func (v *Invalidations) AddRemoval(hash uint64, now int64) {
	v.Add(hash, now)
	if p := v.perStripe.Load(); p != nil {
		p[StripeOf(hash)].removals.Add(1)
	}
}

// AddAll makes every ticket stale. It then locks each shard of the table once, so that any loaded
// value that has already passed its ticket check is in memory, where the caller can remove it.
func (v *Invalidations) AddAll(table *store.Table, now int64) {
	v.epochAt.Store(now)
	v.epoch.Add(1)
	table.LockEach(func(int) {})
}

// Removals returns a counter that increases with each removal of a key, whether or not the key
// existed. Counting starts no later than the first call. Removals of other keys may increase it too.
func (v *Invalidations) Removals(hash uint64) uint64 {
	return v.epoch.Load() + v.stripe(hash).removals.Load()
}

// Generation returns a positive counter that increases with each invalidation of a key. Invalidations of
// other keys may increase it too.
func (v *Invalidations) Generation(hash uint64) uint64 {
	if v.perStripe.Load() == nil {
		v.observed.Store(true)
	}
	n := 1 + v.epoch.Load()
	if p := v.perStripe.Load(); p != nil {
		n += p[StripeOf(hash)].n.Load()
	}
	return n
}

// LastOf returns when a key, or another key that shares its counter, was last invalidated (Unix ms).
// It returns 0 if no invalidation was recorded.
func (v *Invalidations) LastOf(hash uint64) int64 {
	last := v.epochAt.Load()
	if p := v.perStripe.Load(); p != nil {
		last = max(last, p[StripeOf(hash)].at.Load())
	}
	return last
}

// SPDX-License-Identifier: Apache-2.0

package region

import "sync/atomic"

// A Ticket detects invalidations that race with a load. Take one before loading a value from its
// source, and pass it to Fill. If the key is invalidated in between, the ticket becomes stale and
// the value is not cached. This is the lease of Nishtala et al. (NSDI 2013), applied within one
// node. Tickets are comparable; equal tickets have seen the same invalidations.
type Ticket struct {
	stripe, epoch uint64
	last          int64 // time of the latest invalidation before the ticket was taken (Unix ms)
}

// numStripes is the number of invalidation counters per region. Keys that share a counter cause
// each other's fills to be rejected, which only costs an extra load.
const numStripes = 4096

// invalidations counts the invalidations of a region's keys, for comparison with tickets.
type invalidations struct {
	epoch   atomic.Uint64 // counts invalidations that affect more than one key
	epochAt atomic.Int64
	// perStripe counts invalidations by key hash. It takes 96 KiB, so it is allocated lazily,
	// normally for the first ticket. Until then no ticket exists that could become stale.
	perStripe atomic.Pointer[[numStripes]stripeCount]
	// observed is set once Region.Generation has been called. The next change then allocates
	// perStripe.
	observed atomic.Bool
}

type stripeCount struct {
	n        atomic.Uint64
	at       atomic.Int64  // time of the last invalidation (Unix ms); written before n
	removals atomic.Uint64 // how many of the n invalidations were removals
}

// stripeOf maps a key's hash to the index of its invalidation counter. It uses different bits of
// the hash than the table does.
func stripeOf(hash uint64) int { return int(hash>>48) & (numStripes - 1) }

func (v *invalidations) counters() *[numStripes]stripeCount {
	if p := v.perStripe.Load(); p != nil {
		return p
	}
	v.perStripe.CompareAndSwap(nil, new([numStripes]stripeCount))
	return v.perStripe.Load()
}

func (v *invalidations) ticket(hash uint64) Ticket {
	s := &v.counters()[stripeOf(hash)]
	t := Ticket{stripe: s.n.Load(), epoch: v.epoch.Load()}
	t.last = max(s.at.Load(), v.epochAt.Load())
	return t
}

// isStale reports whether the key may have been invalidated since t was taken. The shard must be
// locked.
func (v *invalidations) isStale(hash uint64, t Ticket) bool {
	return v.epoch.Load() != t.epoch || v.counters()[stripeOf(hash)].n.Load() != t.stripe
}

// add records that one key was invalidated at time now. The shard must be locked.
func (v *invalidations) add(hash uint64, now int64) {
	if v.used() {
		s := &v.counters()[stripeOf(hash)]
		s.at.Store(now)
		s.n.Add(1)
	}
}

// remove records an invalidation of one key, and also counts it as a removal.
func (v *invalidations) remove(hash uint64, now int64) {
	v.add(hash, now)
	if p := v.perStripe.Load(); p != nil {
		p[stripeOf(hash)].removals.Add(1)
	}
}

// Removals returns a counter that increases with each removal of key, by this node or a peer,
// whether or not the key existed. Counting starts no later than the first call. Removals of other
// keys may increase it too.
func (r *Region) Removals(key string) uint64 {
	return r.invalidations.epoch.Load() + r.invalidations.counters()[stripeOf(r.mem.Hash(key))].removals.Load()
}

// Generation returns a counter that increases with each put, removal and TTL change of key, whether
// or not the key is in memory. Changes to other keys may increase it too. It returns 0 in a region
// without tiers.
func (r *Region) Generation(key string) uint64 {
	if !r.tiered.Load() {
		return 0
	}
	return r.invalidations.generation(r.mem.Hash(key))
}

func (v *invalidations) generation(hash uint64) uint64 {
	if v.perStripe.Load() == nil {
		v.observed.Store(true)
	}
	n := 1 + v.epoch.Load()
	if p := v.perStripe.Load(); p != nil {
		n += p[stripeOf(hash)].n.Load()
	}
	return n
}

// invalidateAll makes every ticket stale. It then locks each shard once, so that any fill that has
// already passed its ticket check is in memory, where the caller can remove it.
func (r *Region) invalidateAll(now int64) {
	r.invalidations.epochAt.Store(now)
	r.invalidations.epoch.Add(1)
	r.mem.LockEach(func(int) {})
}

// Ticket returns a ticket for key. Call it before loading the value.
func (r *Region) Ticket(key string) Ticket { return r.invalidations.ticket(r.mem.Hash(key)) }

// used reports whether invalidations need counting, because a ticket has been taken or a counter
// has been read.
func (v *invalidations) used() bool { return v.perStripe.Load() != nil || v.observed.Load() }

// SPDX-License-Identifier: Apache-2.0

package region

import "sync/atomic"

// A Ticket is taken before a value is loaded from where it comes from, and
// handed in with it. Whatever invalidates the key in between makes it void, so
// a value that was read before an invalidation is never kept after it
// (Nishtala et al., NSDI 2013: leases, here within one node). Tickets are
// comparable: two that are equal saw the same invalidations.
type Ticket struct {
	stripe, epoch uint64
	last          int64 // ms, of the latest invalidation that it saw
}

// numStripes is how many counters of invalidations a region has. Keys that share
// one reject each other's fills, which costs a load and nothing else.
const numStripes = 4096

// invalidations are what tickets are compared with.
type invalidations struct {
	epoch   atomic.Uint64 // of everything, or of more than one key
	epochAt atomic.Int64
	// perStripe counts by key. It is made by the first ticket: before that there is
	// nothing that could be void. 96 KiB.
	perStripe atomic.Pointer[[numStripes]stripeCount]
	// observed says that a generation has been read. The next change makes the counters, so an unused region has none.
	observed atomic.Bool
}

type stripeCount struct {
	n        atomic.Uint64
	at       atomic.Int64  // ms; written before n
	removals atomic.Uint64 // of n, removals
}

// stripeOf takes other bits of the hash than memory does.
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

// isStale reports whether the ticket is; the key's lock is held.
func (v *invalidations) isStale(hash uint64, t Ticket) bool {
	return v.epoch.Load() != t.epoch || v.counters()[stripeOf(hash)].n.Load() != t.stripe
}

// one key was invalidated at now; its lock is held.
func (v *invalidations) add(hash uint64, now int64) {
	if v.used() {
		s := &v.counters()[stripeOf(hash)]
		s.at.Store(now)
		s.n.Add(1)
	}
}

// remove is add for a removal.
func (v *invalidations) remove(hash uint64, now int64) {
	v.add(hash, now)
	if p := v.perStripe.Load(); p != nil {
		p[stripeOf(hash)].removals.Add(1)
	}
}

// Removals returns a number that grows with each removal of the key since it was first asked
// for, here or by a peer, whether the key was there or not. A removal of another key may
// count, too.
func (r *Region) Removals(key string) uint64 {
	return r.invalidations.epoch.Load() + r.invalidations.counters()[stripeOf(r.mem.Hash(key))].removals.Load()
}

// Generation returns a number that grows with each put, removal and new lifetime of the key, in
// memory or not. A change of another key may count, too. It is 0 in a region without tiers.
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

// invalidateAll voids every ticket. It returns after every fill that had found
// its ticket valid is in memory, where the caller then finds it.
func (r *Region) invalidateAll(now int64) {
	r.invalidations.epochAt.Store(now)
	r.invalidations.epoch.Add(1)
	r.mem.LockEach(func(int) {})
}

// Ticket is to be taken before a value of the key is loaded.
func (r *Region) Ticket(key string) Ticket { return r.invalidations.ticket(r.mem.Hash(key)) }

// used reports whether a ticket has been taken or a generation read.
func (v *invalidations) used() bool { return v.perStripe.Load() != nil || v.observed.Load() }

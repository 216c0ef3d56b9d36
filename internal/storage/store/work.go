// SPDX-License-Identifier: Apache-2.0

package store

import (
	"context"
	"maps"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/sleep"
)

// Commands work in the memory between the data's limit and that of the process. One that needs more than a little
// reserves it first. Keys that may be evicted count as room, and a reservation evicts as many as it needs.

// Work is the memory that a command takes while it runs, on any host.
type Work struct {
	Buffers int64 // its request or reply, with all copies of that
	Results int64 // what it may claim as it runs; see Room
	Growth  int64 // what stays as data, beside the Results
}

// Total returns the sum.
func (w Work) Total() int64 { return w.Buffers + w.Results + w.Growth }

func (w Work) plus(v Work) Work {
	return Work{w.Buffers + v.Buffers, w.Results + v.Results, w.Growth + v.Growth}
}

// These are parts of the data's limit.
const (
	// unreservedPart is what a command may take without a reservation.
	unreservedPart, minUnreserved = 64, 2 << 20
	// standingPart is what commands may take without any eviction. It leaves the collector some room.
	standingPart = 16
	// utmostPart takes its place if too little can be evicted.
	utmostPart = 7
)

// workMargin is for what no estimate has: the frames of a long message, and the records of the command before, which
// the disk has not taken yet. The room between the runtime's limit and that of the process holds any more.
const workMargin = 8 << 20

// reservationLife (ms) ends the reservation of a host that has died.
const reservationLife = 60_000

type reservation struct {
	Work
	until int64
}

type reservations struct {
	claimants atomic.Int32 // see BeginClaims
	total     atomic.Int64
	claimable atomic.Pointer[map[uint64]int64] // their Results and Growth, by owner; the map never changes
	cleared   atomic.Int64                     // by how much the data is to stay below its limit

	mu      sync.Mutex // guards byOwner, and the changes of the sums; taken before a shard's lock
	byOwner map[uint64]reservation
}

// Bound returns the data's limit on the smallest host that this one evicts for; 0 is none.
func (b *Budget) Bound() int64 {
	limit, room := b.limit.Load(), b.copyRoom.Load()
	if room > 0 && (limit == 0 || room < limit) {
		return room
	}
	return limit
}

// Unused returns the bytes that the data may still take, if there is a Bound.
func (b *Budget) Unused() int64 {
	unused := b.limit.Load() - b.used.Load()
	if room := b.copyRoom.Load(); room > 0 && (!b.Limited() || room-b.ordered.Load() < unused) {
		unused = room - b.ordered.Load()
	}
	return max(unused, 0)
}

// unpromised returns what is Unused, and neither Withheld nor cleared for a reservation.
func (b *Budget) unpromised() int64 { return max(b.Unused()-b.Withheld()-b.work.cleared.Load(), 0) }

// Claimable returns what an owner has reserved for the claims of its command. It takes no lock.
func (b *Budget) Claimable(owner uint64) int64 {
	if byOwner := b.work.claimable.Load(); byOwner != nil {
		return (*byOwner)[owner]
	}
	return 0
}

// NeedsReservation reports whether a command has to reserve some work before it begins. It takes no lock.
func (b *Budget) NeedsReservation(w Work) bool {
	bound, unused := b.Bound(), b.unpromised()
	ample := unused > bound/2 && w.Total() < unused/2
	return bound > 0 && w.Total() > max(bound/unreservedPart, minUnreserved) && !ample
}

// BeginClaims precedes the claims of a command that can be repeated. It returns how many such commands are under way
// beside it. EndClaims must follow.
func (b *Budget) BeginClaims() (others int) { return int(b.work.claimants.Add(1)) - 1 }

// EndClaims follows when the command has run.
func (b *Budget) EndClaims() { b.work.claimants.Add(-1) }

// WorkRoom returns what such a command of an owner may claim, if there is a Bound. Each of the others halves what it
// gets without a reservation, so that all of them together get less than twice the room of one. It takes no lock.
func (b *Budget) WorkRoom(owner uint64, others int) int64 {
	shared := max(b.Bound()/unreservedPart, minUnreserved) + b.unpromised()/2
	return max(shared>>others, b.Claimable(owner))
}

// UtmostRoom is WorkRoom for a command that cannot be repeated with a reservation.
func (b *Budget) UtmostRoom(owner uint64) int64 {
	return max(max(b.Bound()/utmostPart, minUnreserved)+b.unpromised()/2, b.Claimable(owner))
}

// Reserved returns the sum of all reservations. It takes no lock.
func (b *Budget) Reserved() int64 { return b.work.total.Load() }

// MostWork returns the largest sum of reservations.
func (b *Budget) MostWork() int64 { return b.workAfterEvicting(b.Evictable()) }

func (b *Budget) workAfterEvicting(bytes int64) int64 {
	bound := b.Bound()
	return b.Unused() + max(bound/utmostPart, bound/standingPart+bytes)
}

// sparing returns what is evicted of some bytes for memory that a command may do without: a guess, or a margin.
func sparing(evictable int64) int64 { return evictable / 3 * 2 }

// NextClaim returns the Results to reserve for a command that has lacked some bytes. What it needs in all shows only
// when it runs, so the steps double until they are a notable part of the keys.
func (b *Budget) NextClaim(owner uint64, needed int64) int64 {
	const guessedPart = 2 // bounds what is evicted for a script that writes without end
	const stepPart = 8
	claimable := b.Claimable(owner)
	buffers := b.Reserved() - claimable
	next := max(claimable+min(claimable, b.Bound()/stepPart), b.Bound()/standingPart-buffers)
	return max(needed, min(next, b.workAfterEvicting(sparing(b.Evictable()))-buffers, b.Unused()+b.Bound()/guessedPart))
}

// Reserve replaces the reservation of an owner, or with no work ends it. It evicts nothing: Clear does.
func (b *Budget) Reserve(owner uint64, w Work) (granted bool) {
	r := &b.work
	r.mu.Lock()
	defer r.mu.Unlock()
	more := w.Total() - r.byOwner[owner].Total()
	if more > 0 && b.Bound() > 0 && r.total.Load()+more > b.MostWork() {
		return false
	}
	if r.byOwner == nil {
		r.byOwner = map[uint64]reservation{}
	}
	r.byOwner[owner] = reservation{w, b.now() + reservationLife}
	b.sumReservations()
	return true
}

func (b *Budget) expireReservations() {
	if b.Reserved() == 0 {
		return
	}
	b.work.mu.Lock()
	defer b.work.mu.Unlock()
	b.sumReservations()
}

// sumReservations needs their lock.
func (b *Budget) sumReservations() {
	r, now := &b.work, b.now()
	maps.DeleteFunc(r.byOwner, func(_ uint64, v reservation) bool { return v.Total() == 0 || v.until < now })
	var sum Work
	claimable := map[uint64]int64{}
	for owner, v := range r.byOwner {
		sum, claimable[owner] = sum.plus(v.Work), v.Results+v.Growth
	}
	r.total.Store(sum.Total())
	r.claimable.Store(&claimable)
	r.cleared.Store(b.clearanceFor(sum))
}

// clearanceFor returns by how much the data is to stay below its limit for some work. Work that takes all the standing
// room leaves the collector none, so it gets a margin too.
func (b *Budget) clearanceFor(w Work) int64 {
	standing := b.Bound() / standingPart
	beyond := max(w.Buffers+w.Results-standing, 0)
	needed := w.Growth + beyond
	if needed == 0 {
		return 0
	}
	unused, evictable := b.Unused(), b.evictableHere()
	wanted := needed + min(beyond, standing, workMargin)
	switch most := unused + sparing(evictable); {
	case needed <= most:
		return min(wanted, most)
	case evictable == 0, w.Total() <= b.workAfterEvicting(0): // the few keys with a TTL may be all sessions
		return 0
	}
	return min(wanted, unused+evictable)
}

// evictableHere is Evictable without what only a Primary evicts.
func (b *Budget) evictableHere() (bytes int64) {
	for _, t := range *b.tables.Load() {
		if t.Role() != Follower {
			bytes += t.evictableBytes()
		}
	}
	return bytes
}

// lacksClearance reports whether the data takes room that reservations need.
func (b *Budget) lacksClearance() bool {
	cleared := b.work.cleared.Load()
	return cleared > 0 && (b.exceeded(cleared) || b.exceedsCopyRoom(cleared))
}

// evictForWork evicts one step of that. The caller holds mu.
func (b *Budget) evictForWork() {
	end := b.used.Load() - maxMargin
	for more := true; more && b.lacksClearance() && b.used.Load() > end; {
		now := b.now()
		more = b.evictOne(now, caches) || b.evictOne(now, sessions)
		if !more {
			b.work.cleared.Store(min(b.work.cleared.Load(), b.Unused())) // what is free stays promised
		}
	}
}

// Clear evicts a part of what the reservations need, in steps between which others write. It reports whether there was
// anything to evict, and is then to be called again.
func (b *Budget) Clear(ctx context.Context) (evicted bool) {
	const steps = 16
	for step := 0; step < steps && b.lacksClearance() && ctx.Err() == nil; step++ {
		evicted = true
		b.evict()
		if b.freeze.at.Load() != 0 { // a script runs
			sleep.For(ctx, time.Millisecond)
		}
		runtime.Gosched()
	}
	return evicted
}

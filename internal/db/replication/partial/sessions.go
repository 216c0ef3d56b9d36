// SPDX-License-Identifier: Apache-2.0

package partial

import (
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
)

// Terms holds the limits within which the primary may currently grant leases and keys.
type Terms struct {
	Lease time.Duration
	Until Time // when the primary's own lease expires
	// Listed holds the light hosts that the view lists, so that every later primary will know to
	// wait for their leases. Only these get a lease.
	Listed  []cache.NodeID
	Entries int // the maximum size of the directory
}

// A Link is the connection to a light host. Its methods must not block.
type Link interface {
	Send(message []byte)
	// Idle reports whether all messages have been written.
	Idle() bool
}

// A directorySession is the primary's state for the latest session of a light host.
type directorySession struct {
	id      uint64 // 0 for a session with an earlier primary
	link    Link
	slot    slot
	until   Time // when the lease expires; 0 if there is none
	asked   Time // the light host's clock when it requested that lease
	revoked bool // the session gets no more leases or keys
	barrier *commitBarrier
	// lapsed means that the lease has expired, while the light host has kept its link and its keys; see lapse.
	lapsed bool
	// owesReleases means that keys were invalidated during a lapse, and their releases may still arrive. The session
	// gets no grants meanwhile, because such a release would be taken for the end of the new grant.
	owesReleases bool
	// queued counts the bytes of grants and change notifications since the link was last idle.
	queued int

	// To detect a slow host, one invalidation at a time is timed.
	timed         fingerprint
	invalidatedAt Time // 0 if no invalidation is being timed
	// waited is how long the last timed invalidation took. TakeWait resets it to 0.
	waited time.Duration
}

// Begin initializes the directory when this host becomes the primary. inherited lists the light
// hosts that may hold a lease from an earlier primary. No commit is allowed until those leases have
// ended.
func (d *Directory) Begin(clock func() Time, lease time.Duration, inherited []cache.NodeID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.sessions, d.bySlot, d.invalidations = map[cache.NodeID]*directorySession{}, map[slot]*directorySession{}, map[fingerprint]*invalidation{}
	d.clock = clock
	for _, process := range inherited {
		d.sessions[process] = &directorySession{slot: noSlot, until: clock() + withClockMargin(lease), revoked: true, barrier: d.raiseBarrier(0)}
	}
}

// HasInheritedLeases reports whether a light host may still hold a lease from an earlier primary.
func (d *Directory) HasInheritedLeases() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, s := range d.sessions {
		if s.id == 0 && s.until != 0 {
			return true
		}
	}
	return false
}

// End clears the directory when this host stops being the primary. The next primary has to wait for
// the outstanding leases.
func (d *Directory) End() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.terms, d.table, d.barriers = Terms{}, holderTable{}, nil
	d.sessions, d.bySlot, d.invalidations, d.tracking = nil, nil, nil, nil
	d.active.Store(false)
	d.publishBarrier()
}

// Reconcile sets the limits for new leases, and stops waiting for the sessions whose lease has expired
// or whose process has exited. It forgets the hosts that have neither a lease nor a link. It returns
// the processes that may still hold a lease, sorted.
func (d *Directory) Reconcile(now Time, t Terms, linked, ended func(cache.NodeID) bool) (leased []cache.NodeID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.terms = t
	for _, process := range slices.Sorted(maps.Keys(d.sessions)) {
		s := d.sessions[process]
		switch {
		case s.until == 0:
		case ended(process), now >= s.until && s.revoked:
			d.closeSession(s)
		case now >= s.until:
			d.lapse(s)
		}
		if s.until != 0 {
			leased = append(leased, process)
		} else if !linked(process) {
			d.closeSession(s)
			delete(d.sessions, process)
		}
	}
	d.table.sweep()
	return leased
}

// TakeWait returns how long a light host took to answer a timed invalidation, if it has answered
// one since the last call.
func (d *Directory) TakeWait(process cache.NodeID) (waited time.Duration, measured bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if s := d.sessions[process]; s != nil {
		waited, s.waited = s.waited, 0
	}
	return waited, waited > 0
}

// lapse stops waiting for a session whose lease has expired, but lets the light host keep its keys. The host is still
// sent invalidations. It reads them before its next lease, which follows on the same link, so it never serves a key
// that has changed in the meantime.
func (d *Directory) lapse(s *directorySession) {
	s.until, s.lapsed, s.owesReleases = 0, true, true
	for f := range d.invalidations {
		d.table.remove(f, s.slot)
		d.finishInvalidation(f)
	}
}

// closeSession releases all keys of a session. It may be called only when the light host provably
// answers no more reads in that session.
func (d *Directory) closeSession(s *directorySession) {
	s.until, s.revoked = 0, true
	d.liftBarrier(s.barrier)
	d.tracking = slices.DeleteFunc(d.tracking, func(other *directorySession) bool { return other == s })
	delete(d.bySlot, s.slot)
	d.active.Store(len(d.bySlot)+len(d.tracking) > 0)
	if s.slot == noSlot {
		return
	}
	d.table.vacate(s.slot)
	s.slot = noSlot
	for f := range d.invalidations {
		d.finishInvalidation(f)
	}
}

// revoke tells a light host to start a new session, with an empty cache. The old session's keys
// count as cached until the host does so, or its lease expires.
func (d *Directory) revoke(s *directorySession) {
	s.revoked = true
	d.buffer = appendHead(d.buffer[:0], revokeMessage, s.id)
	s.link.Send(d.buffer)
}

// Receive handles a message from a Holder. clock is the time by which keys expire, in ms.
func (d *Directory) Receive(now Time, clock int64, from cache.NodeID, link Link, message string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	in := valuecodec.Reader{Rest: message}
	kind, id := in.Byte(), in.Uvarint64()
	switch kind {
	case renewMessage:
		asked, echo := Time(in.Uvarint()), Time(in.Uvarint())
		if in.Bad == "" && d.sessions != nil {
			d.renew(now, clock, from, d.sessionOf(from, id, link, in.Rest != ""), asked, echo)
		}
	case releaseMessage:
		f := fingerprint(in.Uint64())
		if s := d.sessions[from]; in.Bad == "" && s != nil && s.id == id && s.slot != noSlot {
			if s.timed == f && s.invalidatedAt != 0 {
				s.waited, s.invalidatedAt = now-s.invalidatedAt, 0
			}
			d.table.remove(f, s.slot)
			d.finishInvalidation(f)
		}
	default:
		return ErrMessage
	}
	if in.Bad != "" {
		return ErrMessage
	}
	return nil
}

// sessionOf returns the session with the number id, and creates it if it is new, which closes the
// host's previous session. It returns nil if id is 0 or belongs to an earlier session.
func (d *Directory) sessionOf(process cache.NodeID, id uint64, link Link, tracks bool) *directorySession {
	s := d.sessions[process]
	if s != nil && (id == 0 || id > s.id) {
		d.closeSession(s)
	}
	switch {
	case id == 0:
		return nil
	case s == nil || id > s.id:
		d.sessions[process] = &directorySession{id: id, link: link, slot: noSlot}
		if tracks {
			d.tracking = append(d.tracking, d.sessions[process])
			d.active.Store(true)
		}
	case id < s.id:
		return nil
	}
	return d.sessions[process]
}

// renew grants a lease in response to a request. The request must echo the time of the last request
// that got a lease, which proves that the light host receives this host's messages.
func (d *Directory) renew(now Time, clock int64, process cache.NodeID, s *directorySession, asked, echo Time) {
	lease := min(d.terms.Lease, d.terms.Until-now)
	switch {
	case s == nil:
		return
	case s.revoked:
		d.revoke(s)
		return
	case echo != s.asked, lease <= 0, !slices.Contains(d.terms.Listed, process):
		return
	}
	if s.slot == noSlot {
		s.slot = d.table.takeSlot()
		d.bySlot[s.slot] = s
		d.active.Store(true)
	}
	// If the request echoes a lease from after the lapse, the host has answered all earlier invalidations.
	s.owesReleases, s.lapsed = s.lapsed, false
	s.asked, s.until = asked, max(s.until, now+withClockMargin(lease))
	message := binary.AppendUvarint(appendHead(d.buffer[:0], leaseMessage, s.id), uint64(asked))
	d.buffer = binary.AppendUvarint(binary.AppendUvarint(message, uint64(lease)), uint64(clock))
	s.link.Send(d.buffer)
}

// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/mesh"
)

// status returns the lease state of each member, or nil if there are no strict regions.
func (s *Leases) status() (out []cache.LeaseStatus) {
	if s.requestedLength == 0 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := int64(s.mesh.Age())
	for id, e := range s.members {
		if !e.counts() {
			continue
		}
		out = append(out, cache.LeaseStatus{Host: e.Host, Service: e.Service, Endpoint: e.Endpoint, ID: id.String(),
			Held: time.Duration(max(0, e.until-now)), Granted: time.Duration(max(0, e.granted-now)), Why: e.noLeaseReason(now)})
	}
	for _, addr := range s.unreachedAddrs {
		out = append(out, cache.LeaseStatus{Addr: addr, Why: "it is configured, and nothing has been reached there"})
	}
	slices.SortFunc(out, func(a, b cache.LeaseStatus) int {
		return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Service, b.Service), cmp.Compare(a.Endpoint, b.Endpoint), cmp.Compare(a.ID, b.ID), cmp.Compare(a.Addr, b.Addr))
	})
	return out
}

// noLeaseReason returns the reason why this node holds no lease from the member, or "" if it does.
func (f *leaseMember) noLeaseReason(now int64) string {
	switch {
	case f.until > now:
		return ""
	case f.link == nil && f.everLinked:
		return "its link is down and it did not shut down cleanly, so it may be removing elements"
	case f.link == nil:
		return "it is known and was never linked, so it may be removing elements"
	}
	return "it has not answered for the length of a lease"
}

// Leases (Gray & Cheriton, SOSP 1989) guarantee that a node has missed no removal. A node that
// holds a lease from every member may serve elements from its memory. A node that removes an
// element waits until each member has acknowledged the removal, or until the lease that it
// granted to that member has expired.
//
// Clocks of different nodes are never compared. The holder counts from the moment it sent the
// request; the granter counts from the grant, which is later, and longer by rateMargin. Both
// use a monotonic clock.
const (
	// MaxLease bounds the length of a lease: a longer one delays removals too much. Package ccf
	// has the lower bound, below which a lease would be lost in any pause of the process.
	MaxLease = time.Minute
	// rateMargin is the fraction by which the granter counts longer: each of the two clocks
	// may run up to 1 % fast or slow, 20 times what NTP slews.
	rateMargin = 50
	// asksPerLease: a lease lapses only after three late answers in a row.
	asksPerLease = 4
)

// Leases are the members of the group as strict regions count them, the leases that they have
// granted to this node, and those that it has granted to them.
//
// A member is every node that this one has had a link with and that has not said goodbye,
// without a time limit: a node that is cut off may be removing elements. It stops being one
// when its process is known to have ended: this node or a peer has seen its successor,
// or an operator confirms it (mesh.Mesh.Forget). Members are also the nodes that a
// linked peer counts, linked or not (see converge.Frontier), and those that discovery reports,
// by id or by a configured address.
type Leases struct {
	mesh       *mesh.Mesh
	c          *mesh.Config
	memberList *mesh.MemberList
	frontier   *converge.Frontier
	ackers     *mesh.Notifier
	linkOf     func(*mesh.Link) *leaseLink

	requestedLength int64        // ns of the lease that this node asks for; 0 if no region is strict
	until           atomic.Int64 // ns since mesh.Config.Started until which this node holds a lease from every member

	refreshing sync.Mutex // one refreshMembers at a time; taken before all other locks

	mu             sync.Mutex // guards what follows; taken last
	members        map[cache.NodeID]*leaseMember
	unreachedAddrs []string // configured addresses at which no member was found yet
	fence          uint64   // leases are granted only to peers that were sent our changes up to this one
	holds          map[uint64]*keyLock
	lastHold       uint64
	leaving        bool  // nothing is served any more
	joined         int64 // Age when this incarnation began
	refusingHolds  bool  // no new key locks
}

// A leaseMember is one member of Leases.
type leaseMember struct {
	cache.Party
	receive    bool       // applies our removals, so it may serve from memory
	link       *leaseLink // nil if it has none now
	everLinked bool       // it has had a link
	reported   bool       // see Leases
	left       bool       // it said goodbye
	until      int64      // end of the lease that this node holds from it
	granted    int64      // end of the last lease that it holds from this node
}

func (f *leaseMember) counts() bool { return !f.left && (f.everLinked || f.reported) }

// Until returns the Age until which this node holds leases from all members. A caller that
// reads Until first, then memory, and then finds that Age is still smaller serves no element
// whose removal has already returned on any node.
func (s *Leases) Until() time.Duration { return time.Duration(s.until.Load()) }

// renew requests leases for as long as there are strict regions.
func (s *Leases) renew(ctx context.Context) error {
	for ctx.Err() == nil {
		for _, l := range s.memberList.Links() {
			s.linkOf(l).requestLease()
		}
		s.mu.Lock()
		s.recountLocked() // the start phase, in which other members are found, may be over
		s.mu.Unlock()
		sleep.For(ctx, time.Duration(s.requestedLength)/asksPerLease)
	}
	return nil
}

// requestLease makes the write loop request a lease.
func (l *leaseLink) requestLease() {
	if l.leases.requestedLength != 0 && l.leases.c.Receive {
		l.askDue.Store(true)
		l.Link.Out.Wake()
	}
}

// receiveLease handles a granted lease. It counts from the time of the request, which the frame
// echoes. Because frames arrive in order, everything that the peer had removed before the
// grant has arrived.
func (l *leaseLink) receiveLease(s *mesh.Payload) error {
	sent, lease := s.Uint64(), s.Uint64()
	if err := s.Err(); err != nil {
		return err
	}
	if sent > uint64(l.leases.mesh.Age()) || lease > uint64(MaxLease) {
		return mesh.ProtocolErrorf("a lease of %d ns that was asked for at %d, which is to come", lease, sent)
	}
	leases := l.leases
	leases.mu.Lock()
	defer leases.mu.Unlock()
	if p := leases.members[l.Link.Member().ID()]; p != nil && p.link == l {
		p.until = max(p.until, int64(sent+lease))
		leases.recountLocked()
	}
	return nil
}

// recountLocked updates the time until which memory may be served. During the first lease
// length after its start a node may not have found all members yet, so it serves nothing.
func (s *Leases) recountLocked() {
	until := int64(math.MaxInt64)
	for _, p := range s.members {
		if p.counts() {
			until = min(until, p.until)
		}
	}
	if want := s.requestedLength; want == 0 || s.leaving || !s.c.Receive || len(s.unreachedAddrs) > 0 || int64(s.mesh.Age())-s.joined < want {
		until = 0
	}
	s.until.Store(until)
}

// setLink records the link of a member; nil if it has none. Leases and key locks belong to
// one link, so both start over. left means that the peer said goodbye and all its changes have
// arrived; it must be recorded in the same step, see dropDeadMembers.
func (s *Leases) setLink(id cache.NodeID, l *leaseLink, left bool) {
	s.mu.Lock()
	e := s.memberLocked(id)
	e.link, e.until = l, 0
	if l != nil {
		e.Party, e.receive, e.everLinked, e.left = l.Link.Party(), l.Link.Receives(), true, false
	}
	if left {
		e.left = true
	}
	if l == nil && !s.Strict() {
		delete(s.members, id) // no lease is requested any more
	}
	s.recountLocked()
	s.mu.Unlock()
	s.ackers.Wake()
}

// stopServing is called before the goodbye: peers that have read the goodbye do not wait for
// this node any more.
func (s *Leases) stopServing() {
	s.mu.Lock()
	s.leaving = true
	s.recountLocked()
	s.mu.Unlock()
}

func (s *Leases) memberLocked(id cache.NodeID) *leaseMember {
	e := s.members[id]
	if e == nil {
		e = &leaseMember{receive: true}
		s.members[id] = e
	}
	return e
}

// restart puts the leases in the state after a process start: during the first lease length
// the node has to find the other members.
func (s *Leases) restart() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leaving, s.joined = false, int64(s.mesh.Age())
}

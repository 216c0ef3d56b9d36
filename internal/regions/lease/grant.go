// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh"
)

// A leaseRequest is a peer's request for a lease. sent is the peer's uptime (mesh.Mesh.Age) when it
// asked, and lease is the requested length, both in nanoseconds.
type leaseRequest struct{ sent, lease uint64 }

func (l *leaseLink) receiveAsk(s *mesh.Payload) error {
	a := &leaseRequest{sent: s.Uint64(), lease: s.Uint64()}
	if err := s.Err(); err != nil {
		return err
	}
	if a.lease > uint64(MaxLease) || a.lease == 0 {
		return mesh.ProtocolErrorf("a lease of %d ns is asked for, at most %d are granted", a.lease, MaxLease)
	}
	if l.Link.Receives() {
		l.pendingRequest.Store(a)
		l.Link.Out.Wake()
	}
	return nil
}

// appendAsk appends a request for a lease. The lease counts from the time in the frame.
func (l *leaseLink) appendAsk(buf []byte) []byte {
	buf = mesh.AppendHeader(buf, frameAsk, 16)
	buf = binary.BigEndian.AppendUint64(buf, uint64(l.leases.mesh.Age()))
	return binary.BigEndian.AppendUint64(buf, uint64(l.leases.requestedLength))
}

// appendGrant appends the grant for the peer's pending lease request. It postpones the grant until
// the peer has been sent every change and hold that a caller on this node is waiting for.
func (l *leaseLink) appendGrant(w *mesh.Writer, buf []byte) []byte {
	a := l.pendingRequest.Load()
	if a == nil || w.NextChange() == 0 {
		return buf
	}
	s := l.leases
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.members[l.Link.Member().ID()]
	switch {
	case e == nil || e.link != l:
		return buf
	case w.NextChange() <= s.fence:
		return buf // there are more changes to send; the write loop comes back at once
	case !w.SentMemberSet():
		// The peer must first be told which members this node knows, because it needs leases from
		// them too.
		return buf
	}
	for n := range s.holds {
		if !l.sentHolds[n] {
			l.holdDue.Store(true)
			l.Link.Out.Wake()
			return buf
		}
	}
	// Record when the lease expires by our clock, with a margin for clock drift.
	e.granted = max(e.granted, int64(l.leases.mesh.Age())+int64(a.lease+a.lease/rateMargin))
	l.pendingRequest.CompareAndSwap(a, nil)
	buf = mesh.AppendHeader(buf, frameLease, 16)
	buf = binary.BigEndian.AppendUint64(buf, a.sent)
	return binary.BigEndian.AppendUint64(buf, a.lease)
}

// Fence ensures that no further lease is granted to a member until it has been sent all changes
// logged here so far.
func (s *Leases) Fence() {
	s.mu.Lock()
	s.fenceLocked()
	s.mu.Unlock()
}

func (s *Leases) fenceLocked() { s.fence = max(s.fence, s.mesh.Logged()) }

// Settle waits until no member can serve from memory an element that was removed here before the
// call: each member has acknowledged the removals, or its lease from this node has expired. The
// error wraps cache.ErrUnsettled if a known member could not be linked in time or ctx ended.
func (s *Leases) Settle(ctx context.Context) error {
	s.mu.Lock()
	s.fenceLocked()
	last, granted := s.fence, s.grantedLocked()
	s.mu.Unlock()
	if err := s.waitForMembers(ctx, granted, func(_ cache.NodeID, p *mesh.Member) bool { return p.Acked() >= last }); err != nil {
		return fmt.Errorf("%w: applied locally and being replicated, but %w", cache.ErrUnsettled, err)
	}
	return nil
}

// grantedLocked returns when each member's current lease from this node expires. Callers need not
// wait for later leases, because those are granted only after the changes have been sent.
func (s *Leases) grantedLocked() map[cache.NodeID]int64 {
	g := make(map[cache.NodeID]int64, len(s.members))
	for id, e := range s.members {
		g[id] = e.granted
	}
	return g
}

// maxWait returns how long to wait for a member that is known but was never linked: one lease
// length, plus the time to detect a dead link.
func (s *Leases) maxWait() time.Duration {
	return time.Duration(s.requestedLength) + s.c.LinkTimeout
}

// waitForMembers waits until each member either satisfies the callback or has no valid lease any
// more. granted holds the expiry time of each member's lease. The error describes a missing member
// if the wait times out or ctx ends.
func (s *Leases) waitForMembers(ctx context.Context, granted map[cache.NodeID]int64, done func(id cache.NodeID, p *mesh.Member) bool) error {
	s.ackers.Subscribe()
	defer s.ackers.Unsubscribe()
	giveUp := s.mesh.Age() + s.maxWait()
	for _, over := range granted {
		giveUp = max(giveUp, time.Duration(over)+1)
	}
	for {
		// Get the channel before checking, so that no wakeup is missed in between.
		news := s.ackers.Next()
		next, reason := s.unsettled(granted, done)
		now := s.mesh.Age()
		switch {
		case reason == "":
			return nil
		case now >= giveUp:
			return errors.New(reason)
		}
		t := time.NewTimer(min(next, giveUp) - now)
		select {
		case <-news:
		case <-t.C:
		case <-ctx.Done():
			t.Stop()
			return fmt.Errorf("%s: %w", reason, ctx.Err())
		}
		t.Stop()
	}
}

// unsettled describes one reason to keep waiting for the members, or returns "" if there is none.
// next is the uptime (mesh.Mesh.Age) at which to check again, even without an acknowledgement.
func (s *Leases) unsettled(granted map[cache.NodeID]int64, done func(cache.NodeID, *mesh.Member) bool) (next time.Duration, reason string) {
	peers := map[cache.NodeID]*mesh.Member{}
	for _, p := range s.memberList.All() {
		peers[p.ID()] = p
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.mesh.Age()
	next = now + s.maxWait()
	if young := time.Duration(s.requestedLength); now < young {
		next, reason = young, "this node has just started and may not have found all others"
	}
	if len(s.unreachedAddrs) > 0 {
		reason = "nothing has been reached at " + s.unreachedAddrs[0] + ", which is configured"
	}
	for id, e := range s.members {
		over := time.Duration(granted[id])
		switch {
		case !e.counts() || !e.receive:
		case !e.everLinked:
			reason = fmt.Sprintf("%s/%s.%s is known and not linked yet", e.Host, e.Service, e.Endpoint)
		case over <= now, peers[id] != nil && done(id, peers[id]):
		default:
			next, reason = min(next, over), fmt.Sprintf("%s/%s.%s has not acknowledged it", e.Host, e.Service, e.Endpoint)
		}
	}
	return next, reason
}

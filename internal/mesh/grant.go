// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"lateral/cache"
	"lateral/internal/changelog"
	"lateral/internal/mutant"
)

// asked is a peer's request for a lease.
type asked struct{ sent, lease uint64 }

func (l *Link) takeAsk(s *Payload) error {
	a := &asked{sent: s.Uint64(), lease: s.Uint64()}
	if err := s.Err(); err != nil {
		return err
	}
	if a.lease > uint64(MaxLease) || a.lease == 0 {
		return ProtocolErrorf("a lease of %d ns is asked for, at most %d are granted", a.lease, MaxLease)
	}
	if l.peerHello.Receive {
		l.wanted.Store(a)
		l.Wake()
	}
	return nil
}

// asks appends a request for a lease. The lease counts from the time in the frame.
func (l *Link) asks(buf []byte) []byte {
	buf = AppendHeader(buf, frameAsk, 16)
	buf = binary.BigEndian.AppendUint64(buf, uint64(l.m.Age()))
	return binary.BigEndian.AppendUint64(buf, uint64(l.m.leases.want.Load()))
}

// grant appends the lease that the peer has asked for, once the peer has been sent every
// change and every hold that a caller on this node waits for.
func (l *Link) grant(buf []byte, cur *changelog.Cursor) []byte {
	a := l.wanted.Load()
	if a == nil || cur == nil {
		return buf
	}
	s := &l.m.leases
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.members[l.peer.id]
	switch {
	case e == nil || e.link != l:
		return buf
	case cur.Seq() <= s.floor:
		return buf // there are more changes to send; the write loop comes back at once
	case !mutant.Off(mutant.LeaseFollowsMemberSet) && !l.sentMemberSet():
		return buf // the peer must first know the members that this node counts
	}
	for n := range s.holds {
		if !l.toldHolds[n] {
			l.holdDue.Store(true)
			l.Wake()
			return buf
		}
	}
	e.granted = max(e.granted, int64(l.m.Age())+int64(a.lease+a.lease/rateMargin))
	l.wanted.CompareAndSwap(a, nil)
	buf = AppendHeader(buf, frameLease, 16)
	buf = binary.BigEndian.AppendUint64(buf, a.sent)
	return binary.BigEndian.AppendUint64(buf, a.lease)
}

// Fence makes sure that every lease granted from now on goes to a member that has been sent
// all changes made here until now.
func (m *Mesh) Fence() {
	m.leases.mu.Lock()
	m.fenceLocked()
	m.leases.mu.Unlock()
}

func (m *Mesh) fenceLocked() { m.leases.floor = max(m.leases.floor, m.Logged()) }

// Settle returns when no member serves from memory what was removed here before the call: each
// has acknowledged the removals, or its lease from this node has expired. The error wraps
// cache.ErrUnsettled if a known member could not be linked yet or ctx ended.
func (m *Mesh) Settle(ctx context.Context) error {
	s := &m.leases
	s.mu.Lock()
	m.fenceLocked()
	last, granted := s.floor, s.grantedLocked()
	s.mu.Unlock()
	if err := m.settle(ctx, granted, func(_ cache.NodeID, p *Member) bool { return p.acked.Load() >= last }); err != nil {
		return fmt.Errorf("%w: done here and on its way, but %w", cache.ErrUnsettled, err)
	}
	return nil
}

// grantedLocked returns when the leases currently held by the members expire. Later leases
// need no waiting: they are granted only after the changes were sent.
func (s *leases) grantedLocked() map[cache.NodeID]int64 {
	g := make(map[cache.NodeID]int64, len(s.members))
	for id, e := range s.members {
		g[id] = e.granted
	}
	return g
}

// patience is how long to wait, in addition to its lease, for a member that is known but was
// never linked: the time it takes to detect a dead link.
func (m *Mesh) patience() time.Duration {
	return time.Duration(m.leases.want.Load()) + m.c.LinkTimeout
}

func (m *Mesh) settle(ctx context.Context, granted map[cache.NodeID]int64, done func(id cache.NodeID, p *Member) bool) error {
	m.ackers.waiting.Add(1)
	defer m.ackers.waiting.Add(-1)
	giveUp := m.Age() + m.patience()
	for _, over := range granted {
		giveUp = max(giveUp, time.Duration(over)+1)
	}
	for {
		news := m.ackers.wait() // before checking, so that no change is missed in between
		next, reason := m.unsettled(granted, done)
		now := m.Age()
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

// unsettled describes one of the members being waited for, or returns "" if there is none, and
// returns when the wait may end by time alone.
func (m *Mesh) unsettled(granted map[cache.NodeID]int64, done func(cache.NodeID, *Member) bool) (next time.Duration, reason string) {
	peers := map[cache.NodeID]*Member{}
	for _, p := range m.roster.All() {
		peers[p.id] = p
	}
	s := &m.leases
	s.mu.Lock()
	defer s.mu.Unlock()
	now := m.Age()
	next = now + m.patience()
	if young := time.Duration(s.want.Load()); now < young {
		next, reason = young, "this node has just started and may not have found all others"
	}
	if len(s.nameless) > 0 {
		reason = "nothing has been reached at " + s.nameless[0] + ", which is configured"
	}
	for id, e := range s.members {
		over := time.Duration(granted[id])
		switch {
		case !e.counts() || !e.receive:
		case !e.met:
			reason = fmt.Sprintf("%s/%s.%s is known and not linked yet", e.Host, e.Service, e.Endpoint)
		case over <= now || peers[id] != nil && done(id, peers[id]):
		default:
			next, reason = min(next, over), fmt.Sprintf("%s/%s.%s has not acknowledged it", e.Host, e.Service, e.Endpoint)
		}
	}
	return next, reason
}

// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"encoding/binary"
	"errors"
	"time"

	"lateral/cache"
	"lateral/internal/cluster/converge"
)

// A Clock gives the versions of a node's changes. *cache.Clock is one.
type Clock interface {
	// Settled returns a time up to which every change that has a version is in the logs.
	Settled(nowMs int64) uint64
	Observe(nowMs int64, s cache.Stamp) bool
}

// ClockGuard is how far the clocks of members may differ. Stable lags by that much, so that
// writes a joining node made just before it was counted are not older than it.
const ClockGuard = 500 * time.Millisecond

// errDead refuses an id that other members have reported as ended.
var errDead = errors.New(deadReason + ", and removals are no longer kept for it: it joins again as a new one, but a host of an earlier version has to be restarted")

// deadReason is the start of that text in every version, by which peers recognise it.
const deadReason = "that incarnation was said to have ended"

// frontierSendState is the frontier as a write loop last sent it to its peer.
type frontierSendState struct {
	version        uint64 // of the member set
	f              uint64
	everywhere     uint64
	pending        frontierSnapshot // it is sent once the peer has been sent the log before number at
	at             uint64           // 0 before the first
	requestedRound uint64           // the last frontier round for which a sync was requested
}

// A frontierSnapshot is the state of this node at one moment.
type frontierSnapshot struct {
	settled       uint64 // everything that it has written up to this time is in its log
	f, everywhere uint64
	version       uint64 // of the member set over which those two were computed
}

// Stable returns the version time up to which every change is replicated to all members, or 0
// if unknown.
func (m *Mesh) Stable() uint64 {
	return Guarded(m.frontier.Stable())
}

// Direct is converge.Frontier.Direct.
func (m *Mesh) Direct() uint64 { return m.frontier.Direct() }

// Had reports whether a change with this version has been on this node: if its element is
// missing, it was removed or evicted. For writers that this node was never linked with, that
// is known only up to the frontier.
func (m *Mesh) Had(s cache.Stamp) bool {
	f, _ := m.frontier.F()
	if s.Node == m.c.Node || s.Time <= Guarded(f) {
		return true
	}
	var ids []cache.NodeID
	for _, p := range m.memberList.All() {
		p.mu.Lock()
		if cache.NodeID(p.lastHello.Node) == s.Node {
			ids = append(ids, p.id)
		}
		p.mu.Unlock()
	}
	for _, id := range ids {
		if heard, _ := m.frontier.Progress(id); s.Time <= heard {
			return true
		}
	}
	return false
}

// Single reports whether this node is the only member and no other is expected.
func (m *Mesh) Single() bool { return m.frontier.Alone() && !m.repairs.ExpectsFiles() }

// Plain reports whether a linked peer supports neither collections nor lifetimes apart from
// the value.
func (m *Mesh) Plain() bool { return m.legacyLinks.Load() > 0 }

// Guarded returns a version time less ClockGuard.
func Guarded(t uint64) uint64 {
	if lag := cache.StampAt(ClockGuard.Milliseconds(), 0).Time; t > lag {
		return t - lag
	}
	return 0
}

// addToFrontier makes a link's peer a member before anything is sent to it.
func (m *Mesh) addToFrontier(l *Link) error {
	if l.isCounted() && !m.frontier.Linked(cache.NodeID(l.peerHello.ID), l.peerHello.Receive) {
		return errDead
	}
	return nil
}

// appendFrontier appends the frontier for the peer. It is queued behind the changes and everything else
// that was read from memory before, so a peer that receives F has received all data older than
// F.
func (w *Writer) appendFrontier(buf []byte, nextRead uint64) []byte {
	l := w.l
	if !l.frontDue.Swap(false) {
		return buf
	}
	t, f := &w.frontierState, l.m.frontier
	set, frontier, everywhere, version := f.Set()
	due := w.dueFrontier(frontierSnapshot{f: frontier, everywhere: everywhere, version: version}, nextRead)
	switch {
	case due.version != version:
		frontier, everywhere = 0, 0
	case l.Out.hasUnsentData():
		frontier, everywhere = t.f, t.everywhere
	default:
		frontier, everywhere = due.f, due.everywhere
	}
	if t.version != version {
		t.version = version
		buf = appendMemberSet(buf, set)
	}
	t.f, t.everywhere = frontier, everywhere
	buf = AppendHeader(buf, frameFront, 24)
	buf = binary.BigEndian.AppendUint64(buf, due.settled)
	buf = binary.BigEndian.AppendUint64(buf, frontier)
	return binary.BigEndian.AppendUint64(buf, everywhere)
}

// dueFrontier returns the latest front of which the peer has been sent all earlier changes, or zero if that is no news.
// F must not overtake them either: one may prolong a value that F shows as removed.
func (w *Writer) dueFrontier(present frontierSnapshot, nextRead uint64) (due frontierSnapshot) {
	l, s := w.l, &w.frontierState
	if l.m.c.Clock == nil || !l.peerHello.Receive {
		return present
	}
	if nextRead == 0 || nextRead < s.at {
		return frontierSnapshot{}
	}
	due = s.pending
	present.settled = l.m.c.Clock.Settled(l.m.c.Now().UnixMilli())
	s.pending, s.at = present, l.m.c.Log.Next()
	if nextRead >= s.at {
		return present
	}
	return due
}

func appendMemberSet(buf []byte, set []converge.Member) []byte {
	p := make([]byte, 0, 10*len(set))
	for _, m := range set {
		p = binary.BigEndian.AppendUint64(p, uint64(m.ID))
		p = append(p, byte(m.Standing), 0)
		if m.Receives {
			p[len(p)-1] = 1
		}
	}
	return AppendFrame(buf, frameReckon, p)
}

// handleFrontier handles the peer's frontier.
func (l *Link) handleFrontier(s *Payload) error {
	t, f, everywhere := s.Uint64(), s.Uint64(), s.Uint64()
	if err := s.Err(); err != nil {
		return err
	}
	now := l.m.c.Now().UnixMilli()
	if l.m.beyondSkew(cache.Stamp{Time: max(t, f, everywhere)}.UnixMilli() - now) {
		return nil // a stable time in the future would purge new tombstones; heartbeat checks the skew
	}
	l.m.frontier.Told(l.peer.id, f, everywhere)
	if t != 0 && l.m.c.Clock != nil {
		l.m.c.Clock.Observe(now, cache.Stamp{Time: t})
		l.m.frontier.Heard(l.peer.id, t)
	}
	if s, ok := l.m.c.Directory.(*OutageTracker); ok && t != 0 { // the first on a link follows everything that the peer's log had for this node
		s.caughtUp(l.peer.id)
	}
	return nil
}

// hasNeverLinkedMember reports whether other members know a member that this node never had a link
// with.
func (m *Mesh) hasNeverLinkedMember() bool {
	set, _, _, _ := m.frontier.Set()
	for _, o := range set {
		if o.ID == m.ID() || o.Standing != converge.Counting {
			continue
		}
		p := m.memberList.Find(o.ID)
		if p == nil || !p.wasLinked() {
			return true
		}
	}
	return false
}

// firstUnmetPeer returns an expected peer that never had a link, or nil. A peer is expected if it has a
// configured address or discovery reports it.
func (m *Mesh) firstUnmetPeer() *Peer {
	for _, p := range m.c.Directory.Peers() {
		if p.ID == 0 || (!m.frontier.Counts(p.ID) && m.isCounted(m.memberList.Find(p.ID))) {
			return &p
		}
	}
	return nil
}

// awaitUnmet makes the frontier wait for expected peers. Every link calls it with each of its
// heartbeats; it runs at most twice per heartbeat interval.
func (m *Mesh) awaitUnmet() {
	last, now := m.unmetCheckedAt.Load(), int64(m.Age())
	if last != 0 && now-last < int64(m.c.Heartbeat/2) || !m.unmetCheckedAt.CompareAndSwap(last, max(now, 1)) {
		return
	}
	m.frontier.Await(m.firstUnmetPeer() != nil || m.repairs.ExpectsFiles())
	m.apart.Store(m.hasNeverLinkedMember())
}

// requestRoundIfNeeded requests a round of syncs if the frontier waits for one.
func (w *Writer) requestRoundIfNeeded() {
	l := w.l
	l.m.awaitUnmet()
	t := &w.frontierState
	if l.m.frontier.Wants(l.peer.id, t.requestedRound) {
		t.requestedRound = l.m.frontier.Round()
		l.RequestRound()
	}
}

// Apart reports whether there is a member that this node was never linked with.
func (m *Mesh) Apart() bool { return m.apart.Load() }

// SentMemberSet reports whether the peer has been sent the current set of members that this
// node counts. If not, it schedules that.
func (w *Writer) SentMemberSet() bool {
	l := w.l
	if _, version := l.m.frontier.F(); w.frontierState.version == version {
		return true
	}
	l.frontDue.Store(true)
	l.Out.Wake()
	return false
}

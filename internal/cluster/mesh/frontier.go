// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"encoding/binary"
	"errors"
	"time"

	"lateral/cache"
	"lateral/internal/cluster/converge"
)

// A Clock assigns the versions of a node's changes. *cache.Clock implements it.
type Clock interface {
	// Settled returns a version time up to which every change that was given a version has been
	// appended to the logs.
	Settled(nowMs int64) uint64
	Observe(nowMs int64, s cache.Stamp) bool
}

// ClockGuard is how far the clocks of members may differ. Mesh.Stable lags by this much, so that it
// does not pass writes that a joining node made just before it became a member.
const ClockGuard = 500 * time.Millisecond

// errDead refuses a member whose process has been reported as exited.
var errDead = errors.New(deadReason + ", and removals are no longer kept for it: it joins again as a new one, but a host of an earlier version has to be restarted")

// deadReason is the prefix of errDead's text. Peers recognize the refusal by it, so it is the same
// in every release.
const deadReason = "that incarnation was said to have ended"

// frontierSendState records what a write loop has sent its peer about the frontier, and what is
// waiting to be sent.
type frontierSendState struct {
	version        uint64 // version of the member set last sent
	f              uint64
	everywhere     uint64
	pending        frontierSnapshot // sent once the peer has been sent all changes before number at
	at             uint64           // 0 before the first snapshot
	requestedRound uint64           // the frontier's round number when this link last requested a sync
}

// A frontierSnapshot captures this node's frontier at one moment.
type frontierSnapshot struct {
	settled uint64 // everything this node wrote up to this version time is in its log
	// This node has the writes of all members up to time f, and all members have them up to time
	// everywhere.
	f, everywhere uint64
	version       uint64 // version of the member set over which f and everywhere were computed
}

// Stable returns the version time up to which every change is replicated to all members, or 0
// if unknown.
func (m *Mesh) Stable() uint64 {
	return MinusClockGuard(m.frontier.Stable())
}

// Direct returns the part of the stable time that all members have reported to this node directly;
// see converge.Frontier.Direct.
func (m *Mesh) Direct() uint64 { return m.frontier.Direct() }

// HasReceived reports whether the change with stamp s has already reached this node. If so, and its element
// is missing, the element was removed or evicted. For writers that this node was never linked with,
// this is known only up to the frontier.
func (m *Mesh) HasReceived(s cache.Stamp) bool {
	f, _ := m.frontier.F()
	if s.Node == m.c.Node || s.Time <= MinusClockGuard(f) {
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

// IsOnlyMember reports whether this node is the only member and no other is expected.
func (m *Mesh) IsOnlyMember() bool { return m.frontier.Alone() && !m.repairs.ExpectsFiles() }

// HasLegacyPeer reports whether any linked peer is too old to support collections and TTLs that change
// separately from the value.
func (m *Mesh) HasLegacyPeer() bool { return m.legacyLinks.Load() > 0 }

// MinusClockGuard returns the version time t minus ClockGuard, or 0 if t is smaller than that.
func MinusClockGuard(t uint64) uint64 {
	if lag := cache.StampAt(ClockGuard.Milliseconds(), 0).Time; t > lag {
		return t - lag
	}
	return 0
}

// addToFrontier adds the link's peer to the frontier's member set. It must be called before
// anything is sent on the link. It returns errDead if the peer's process is known to have exited.
func (m *Mesh) addToFrontier(l *Link) error {
	if l.isCounted() && !m.frontier.Linked(cache.NodeID(l.peerHello.ID), l.peerHello.Receive) {
		return errDead
	}
	return nil
}

// appendFrontier appends a front frame if one is due, preceded by the member set if that has
// changed. nextRead is the first change that the peer has not been sent. The frame follows the
// changes and all other data read from memory earlier, so a peer that receives F has received all
// data older than F.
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
		// No snapshot for the current member set is due yet, so report no frontier.
		frontier, everywhere = 0, 0
	case l.Out.hasUnsentData():
		// Data read from memory is still queued. Repeat the previous values, so that F does not
		// overtake that data.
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

// dueFrontier returns the latest snapshot for which the peer has been sent all earlier changes, or
// a zero snapshot if there is nothing new. F must not overtake those changes, because one of them
// may extend the TTL of a value that F implies was removed.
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

// handleFrontier handles a front frame, which carries the peer's frontier.
func (l *Link) handleFrontier(s *Payload) error {
	t, f, everywhere := s.Uint64(), s.Uint64(), s.Uint64()
	if err := s.Err(); err != nil {
		return err
	}
	now := l.m.c.Now().UnixMilli()
	if l.m.beyondSkew(cache.Stamp{Time: max(t, f, everywhere)}.UnixMilli() - now) {
		// Ignore times in the future, which would purge new tombstones. handleHeartbeat deals with
		// the skew itself.
		return nil
	}
	l.m.frontier.RecordReport(l.peer.id, f, everywhere)
	if t != 0 && l.m.c.Clock != nil {
		l.m.c.Clock.Observe(now, cache.Stamp{Time: t})
		l.m.frontier.Heard(l.peer.id, t)
	}
	// The first nonzero time on a link follows all changes that the peer had logged for this node,
	// so an outage is over.
	if s, ok := l.m.c.Directory.(*OutageTracker); ok && t != 0 {
		s.caughtUp(l.peer.id)
	}
	return nil
}

// hasNeverLinkedMember reports whether the member set includes a live member that this node has
// never been linked with.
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

// firstUnmetPeer returns an expected peer that has never been linked, or nil. A peer is expected if
// its address is configured or discovery reports it.
func (m *Mesh) firstUnmetPeer() *Peer {
	for _, p := range m.c.Directory.Peers() {
		if p.ID == 0 || (!m.frontier.Counts(p.ID) && m.isCounted(m.memberList.Find(p.ID))) {
			return &p
		}
	}
	return nil
}

// awaitUnmet keeps the stable time from advancing while an expected peer has never been linked, or
// a member may still return with its files. Every link calls it with each heartbeat, so it limits
// itself to two runs per heartbeat interval.
func (m *Mesh) awaitUnmet() {
	last, now := m.unmetCheckedAt.Load(), int64(m.Age())
	if last != 0 && now-last < int64(m.c.Heartbeat/2) || !m.unmetCheckedAt.CompareAndSwap(last, max(now, 1)) {
		return
	}
	m.frontier.Await(m.firstUnmetPeer() != nil || m.repairs.ExpectsFiles())
	m.apart.Store(m.hasNeverLinkedMember())
}

// requestRoundIfNeeded requests a sync round with the peer if the frontier cannot advance without
// one.
func (w *Writer) requestRoundIfNeeded() {
	l := w.l
	l.m.awaitUnmet()
	t := &w.frontierState
	if l.m.frontier.NeedsSync(l.peer.id, t.requestedRound) {
		t.requestedRound = l.m.frontier.Round()
		l.RequestRound()
	}
}

// HasNeverLinkedPeer reports whether there is a member that this node was never linked with.
func (m *Mesh) HasNeverLinkedPeer() bool { return m.apart.Load() }

// SentMemberSet reports whether the peer has been sent this node's current member set. If not, it
// schedules the set to be sent.
func (w *Writer) SentMemberSet() bool {
	l := w.l
	if _, version := l.m.frontier.F(); w.frontierState.version == version {
		return true
	}
	l.frontDue.Store(true)
	l.Out.Wake()
	return false
}

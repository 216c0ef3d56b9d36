// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"encoding/binary"
	"errors"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/converge"
)

// A Clock assigns the versions of a node's changes. *cache.Clock implements it.
type Clock interface {
	// Settled returns a version time up to which every change that was given a version has been
	// appended to the logs.
	Settled(nowMs int64) uint64
	Observe(nowMs int64, s cache.Stamp) bool
}

// ClockGuard is how far the clocks of members may differ. Mesh.Stable is reduced by this much,
// because a joining node with a slow clock may bring writes whose stamps are that much older than
// they should be.
const ClockGuard = 500 * time.Millisecond

// errDead refuses a member whose process has been reported as exited.
var errDead = errors.New(deadReason + ", and removals are no longer kept for it: it joins again as a new one")

// deadReason is the prefix of errDead's text. Peers recognize the refusal by it, so it is part of the protocol.
const deadReason = "that incarnation was said to have ended"

// saysDead reports whether the peer refuses this node's ID because it believes that this process
// has exited.
func (g *goaway) saysDead() bool { return strings.Contains(g.Reason, deadReason) }

// frontierSendState records the replication progress that a write loop has reported to its peer,
// and the report that is waiting to be sent.
type frontierSendState struct {
	version    uint64 // version of the member set last sent
	f          uint64
	everywhere uint64
	// the next report; held back until the log has been sent up to position at
	pending        frontierSnapshot
	at             uint64 // the end of the log when pending was taken; 0 before the first snapshot
	requestedRound uint64 // the result of Frontier.Round when this link last requested a sync
}

// A frontierSnapshot captures, at one moment, how far replication has progressed according to this
// node.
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

// Direct returns the version time up to which all members have every change, counting only what
// each member has reported to this node itself; see converge.Frontier.Direct.
func (m *Mesh) Direct() uint64 { return m.frontier.Direct() }

// HasReceived reports whether the change with stamp s has already reached this node. If it has, and
// the element is missing, the element was removed or evicted.
//
// For a writer that this node was never linked with, the result is true only if s is older than the
// frontier, the time up to which this node has the writes of all members.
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

// MinusClockGuard returns the version time t minus ClockGuard, or 0 if t is smaller than that.
func MinusClockGuard(t uint64) uint64 {
	if lag := cache.StampAt(ClockGuard.Milliseconds(), 0).Time; t > lag {
		return t - lag
	}
	return 0
}

// addToFrontier adds the link's peer to the members whose replication progress is tracked, so that
// tombstones are kept until the peer has them. It must be called before anything is sent on the
// link. It returns errDead if the peer's process is known to have exited.
func (m *Mesh) addToFrontier(l *Link) error {
	if l.isCounted() && !m.frontier.Linked(cache.NodeID(l.peerHello.ID), l.peerHello.Receive) {
		return errDead
	}
	return nil
}

// appendFrontier appends a front frame if one is due, preceded by the member set if that has
// changed. The frame reports the frontier F, the time up to which this node has the writes of all
// members. nextRead is the first change that the peer has not been sent.
//
// The frame follows the changes and all other data read from memory earlier, so a peer that
// receives F has received all data older than F.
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
		// The only progress that may be sent yet was computed for an older member set, so report
		// none.
		frontier, everywhere = 0, 0
	case l.Out.hasUnsentData():
		// Elements that were read for this peer are still queued. Repeat the previous values,
		// because the peer assumes that it has everything older than the reported times.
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

// dueFrontier returns the latest progress snapshot that may be sent, or a zero snapshot if there is
// nothing new. A snapshot may be sent once all changes logged before it have been sent. If it
// overtook a change that extends a TTL, the peer could conclude that the value had been removed.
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

// handleFrontier handles a front frame, in which the peer reports up to which times it has sent its
// own writes, has received all members' writes, and knows that all members have them.
func (l *Link) handleFrontier(s *Payload) error {
	t, f, everywhere := s.Uint64(), s.Uint64(), s.Uint64()
	if err := s.Err(); err != nil {
		return err
	}
	now := l.m.c.Now().UnixMilli()
	if l.m.beyondSkew(cache.Stamp{Time: max(t, f, everywhere)}.UnixMilli() - now) {
		// Ignore times in the future. Tombstones older than a reported time are purged, so these
		// would purge fresh tombstones too. handleHeartbeat deals with the clock skew itself.
		return nil
	}
	l.m.frontier.RecordReport(l.peer.id, f, everywhere)
	if t != 0 && l.m.c.Clock != nil {
		l.m.c.Clock.Observe(now, cache.Stamp{Time: t})
		l.m.frontier.Heard(l.peer.id, t)
	}
	// The peer reports a nonzero t only after it has sent all changes that were waiting for this
	// node. So this node has caught up after any outage of the link.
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

// awaitUnmet suspends the purging of tombstones while some node may hold removed elements without
// being a member yet. That is an expected peer that has never been linked, or a former member that
// may return with its files.
//
// Every link calls awaitUnmet with each heartbeat, so it limits itself to two runs per heartbeat
// interval.
func (m *Mesh) awaitUnmet() {
	last, now := m.unmetCheckedAt.Load(), int64(m.Age())
	if last != 0 && now-last < int64(m.c.Heartbeat/2) || !m.unmetCheckedAt.CompareAndSwap(last, max(now, 1)) {
		return
	}
	m.frontier.Await(m.firstUnmetPeer() != nil || m.repairs.ExpectsFiles())
	m.apart.Store(m.hasNeverLinkedMember())
}

// requestRoundIfNeeded requests a sync round with the peer if tombstones cannot be purged without
// one. That happens after changes were skipped, and after a member has exited.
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

// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"lateral/internal/base/cache"
)

// A member that is told to leave accepts no new requests, waits for the replies to its outstanding
// requests, and then announces that it is leaving. The leader removes it from the group. A leaving
// leader first transfers the leadership, for which a successor may have to catch up.
//
// The member is done when its removal is committed, when no other member is left, or when the
// handover has made no progress for stallTicks. Members with disks that all stop together keep
// their votes, so that any majority of them can restart the group.

const (
	// stallTicks is how long a leaving member waits for a handover that makes no progress.
	stallTicks = 200
	// graceTicks limits how long the last member waits for other processes that are also leaving,
	// or are starting.
	graceTicks = 40
	// maxSuccessors limits how many successors count as progress, so that a process in a crash loop
	// cannot prolong the wait forever.
	maxSuccessors = 16
	// togetherTicks is how long the leader delays the removal of a leaving member that has a disk,
	// in case all members are stopping.
	togetherTicks = 4
)

// A departure is the state of a member that has been told to leave.
type departure struct {
	announcedAt int // tick at which the member announced that it is leaving
	advancedAt  int // tick at which the handover last made progress
	voters      []uint64
	successors  []successor

	done bool
	last bool  // no process could take over, so the region stops with this member
	err  error // why the handover has failed
}

// A successor is a process that could take over from a leaving member. Its fields track its
// progress in catching up.
type successor struct {
	addr Addr
	// received is the highest count of snapshot parts that the process has reported. gap is the
	// smallest number of entries by which it has been behind.
	received, gap uint64
}

func (m *member) leave() {
	if m.departure == nil {
		m.departure = &departure{}
	}
}

// left reports whether a leaving member has nothing more to wait for.
func (m *member) left() bool { return m.departure != nil && m.departure.done }

// beginDeparture marks the member as leaving once its own requests have completed. After its
// removal from the group it would no longer receive their replies.
func (m *member) beginDeparture() {
	d := m.departure
	if d == nil || m.leaving {
		return
	}
	if !m.serves() && len(m.requests.unsent) > 0 && m.ticks-m.served > timeoutTicks {
		m.refuse(len(m.requests.unsent))
	}
	if len(m.requests.sent)+len(m.requests.unsent) > 0 {
		return
	}
	m.leaving, d.announcedAt, d.advancedAt, d.voters = true, m.ticks, m.ticks, m.conf.GetVoters()
	// Without a leader, measure the lack of progress from the last contact with one. The member
	// then does not wait for a majority that was lost long ago.
	if m.leader == 0 {
		d.advancedAt = m.leaderHeard
	}
}

// tickDeparture decides whether a leaving member is done. It is called at each tick, after the
// announcement has been sent.
func (m *member) tickDeparture() {
	d := m.departure
	if !m.leaving || d.done {
		return
	}
	m.noteSuccessors()
	if m.handoverAdvances() {
		d.advancedAt = m.ticks
		m.progress++
	}
	stalled := m.ticks - d.advancedAt
	switch {
	// A member that has applied nothing holds no data and has no vote to hand over.
	case m.applied == 0 && m.failure == nil:
		d.done = true
	case m.isReleased():
		d.done = true
	// The member has not reclaimed its Raft ID, so the group does not depend on it.
	case m.idClaim != nil:
		d.done = true
	case !m.hasSuccessor():
		// No process can take over. Allow a grace period in case one is starting.
		d.last = m.isLast() || m.stopsTogether() || m.ticks-d.announcedAt > graceTicks
		d.done = d.last
	case !m.votes(m.id) && m.leader == 0 && m.otherDataHolder() != nil:
		d.done = stalled > abandonTicks
	case stalled > stallTicks:
		d.done, d.err = true, m.handoverError()
	}
}

// isReleased reports whether this member has been removed from the group.
func (m *member) isReleased() bool {
	if m.raft == nil {
		return false
	}
	_, last := m.lastEntry()
	return !m.inGroup(m.id) && last == m.applied || slices.ContainsFunc(m.peers, m.dismissedBy)
}

// dismissedBy reports whether p is the leader and has removed this member. A removed member does
// not always receive the log entry with its removal.
func (m *member) dismissedBy(p *peer) bool {
	return p.Leader == p.id && p.group == m.group && p.LastTerm >= m.term && slices.Contains(p.Released, m.id)
}

// releasedPeers returns the leaving processes that are not in the group and may therefore exit. The
// leader never adds a leaving process to the group.
func (m *member) releasedPeers() (ids []uint64) {
	if slices.ContainsFunc(m.unapplied(), isConfChange) {
		return nil
	}
	for _, p := range m.peers {
		if p.Leaving && !m.inGroup(p.id) && m.reachable(p) {
			ids = append(ids, p.id)
		}
	}
	return ids
}

func (m *member) mayTakeOver(p *peer) bool {
	return p == nil || !p.Witness && !p.Leaving && !slices.Contains(m.forgotten, p.id)
}

func (m *member) noteSuccessors() {
	d := m.departure
	note := func(a Addr) {
		known := slices.ContainsFunc(d.successors, func(s successor) bool { return s.addr == a })
		if !known && m.mayTakeOver(m.peerAt(a)) {
			d.successors = append(d.successors, successor{addr: a, gap: math.MaxUint64})
		}
	}
	for _, a := range m.linked {
		note(a)
	}
	for _, way := range m.detours {
		note(way.to)
	}
}

// hasSuccessor reports whether the region is expected to continue after this member leaves. That
// needs a process that can take over: one that is not a witness, not leaving and not forgotten. The
// process must have been reachable during this departure, or be a member of the group while some
// link is down.
func (m *member) hasSuccessor() bool {
	if slices.ContainsFunc(m.departure.successors, func(s successor) bool { return m.mayTakeOver(m.peerAt(s.addr)) }) {
		return true
	}
	return m.unlinked != "" && slices.ContainsFunc(m.peers, func(p *peer) bool {
		return p.id != m.id && m.inGroup(p.id) && m.mayTakeOver(p)
	})
}

// isLast reports whether a leaving member that has no successor can exit immediately. It cannot
// while a known process is unlinked, or while another member with data is still in the group.
// Members that leave together are removed one at a time, so that the last member still has a
// majority if a new process starts in the meantime.
func (m *member) isLast() bool {
	if m.unlinked != "" {
		return false
	}
	return m.findPeer(func(p *peer) bool { return !p.Witness && m.inGroup(p.id) }) == nil
}

// stopsTogether reports whether the whole group is shutting down with its data on disk: every voter
// except a witness has a disk, and is leaving or unreachable.
func (m *member) stopsTogether() bool {
	if m.store == nil {
		return false
	}
	return !slices.ContainsFunc(m.peers, func(p *peer) bool {
		stays := m.reachable(p) && !p.Leaving
		return m.votes(p.id) && !p.Witness && (!p.Durable || stays)
	})
}

func (m *member) otherDataHolder() *peer {
	return m.findPeer(func(p *peer) bool { return p.HasData && !p.Failed && (p.group == m.group || m.failure != nil) })
}

// handoverAdvances reports whether the handover has made progress since the last call: the voters
// have changed, or a successor has caught up further.
func (m *member) handoverAdvances() (advances bool) {
	d := m.departure
	if voters := m.conf.GetVoters(); !slices.Equal(voters, d.voters) {
		d.voters, advances = voters, true
	}
	for i := range min(len(d.successors), maxSuccessors) {
		s := &d.successors[i]
		p := m.peerAt(s.addr)
		if p == nil || p.group != m.group || m.leader == 0 {
			continue
		}
		gap := m.applied - min(p.Applied, m.applied)
		if p.Received > s.received || gap < s.gap {
			advances = true
		}
		s.received, s.gap = max(s.received, p.Received), min(s.gap, gap)
	}
	return advances
}

// handoverError describes what is put at risk if this member exits after a stalled handover. It
// returns nil if nothing is.
func (m *member) handoverError() error {
	// A member with files loses nothing, because it can restart from them.
	if !m.hasData || m.hasFiles {
		return nil
	}
	why := cmp.Or(m.problem(), m.pendingMembers(), "its successor has disappeared")
	switch {
	case !m.Witness && m.otherDataHolder() == nil:
		return fmt.Errorf("%w: no reachable member has a complete copy: %s", cache.ErrNotReplicated, why)
	case m.votes(m.id):
		return fmt.Errorf("%w: this member's vote was not handed over, so the region may need a recovery: %s", cache.ErrNotReplicated, why)
	}
	return nil
}

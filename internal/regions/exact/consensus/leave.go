// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"lateral/cache"
)

// A member that leaves takes no new requests, waits for the answers to the others, and then
// announces that it leaves. The leader removes it; a leader first passes the leadership on, for
// which a successor may have to catch up. The member ends when its removal is committed, when no
// other is left, or when nothing has advanced for stallTicks. Members with disks that stop together
// keep their votes, so that any majority of them can start again.

const (
	stallTicks = 200
	// graceTicks bounds how long the last member waits for others that leave too, or are starting.
	graceTicks = 40
	// maxSuccessors keeps a process that crashes again and again from prolonging the wait for ever.
	maxSuccessors = 16
	// togetherTicks is how long a leader waits with the removal of a member with a disk, in case all stop.
	togetherTicks = 4
)

// A departure is the state of a member that has been told to leave.
type departure struct {
	announcedAt int // tick
	advancedAt  int // tick
	voters      []uint64
	successors  []successor

	done bool
	last bool  // no other member with a copy stays
	err  error // why the handover has failed
}

// A successor is a process that was there to take over, with the best progress that it has shown.
type successor struct {
	addr          Addr
	received, gap uint64
}

func (m *member) leave() {
	if m.departure == nil {
		m.departure = &departure{}
	}
}

// left reports whether a leaving member has nothing more to wait for.
func (m *member) left() bool { return m.departure != nil && m.departure.done }

// beginDeparture waits for the member's own requests: once it is removed it would not get their answers.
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
	if m.leader == 0 { // a majority that was lost long ago is not waited for
		d.advancedAt = m.leaderHeard
	}
}

// tickDeparture is called at each tick, after the beacon.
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
	case m.applied == 0 && m.failure == nil: // it has no copy, and is not promoted without one
		d.done = true
	case m.isReleased():
		d.done = true
	case m.idClaim != nil: // the group, if it works, does so without this member
		d.done = true
	case !m.hasSuccessor():
		d.last = m.isLast() || m.stopsTogether() || m.ticks-d.announcedAt > graceTicks
		d.done = d.last
	case !m.votes(m.id) && m.leader == 0 && m.otherDataHolder() != nil:
		d.done = stalled > abandonTicks
	case stalled > stallTicks:
		d.done, d.err = true, m.handoverError()
	}
}

// isReleased reports whether the group goes on without this member.
func (m *member) isReleased() bool {
	if m.raft == nil {
		return false
	}
	_, last := m.lastEntry()
	return !m.inGroup(m.id) && last == m.applied || slices.ContainsFunc(m.peers, m.dismissedBy)
}

// dismissedBy reports whether a leader has removed this member, which the log need not tell it.
func (m *member) dismissedBy(p *peer) bool {
	if p.Leader != p.id || p.group != m.group || p.LastTerm < m.term {
		return false
	}
	if m.bothSupport(p, versionStanding) {
		return slices.Contains(p.Released, m.id)
	}
	return p.heard-m.leaderHeard > quorumTicks // its beacons come without heartbeats
}

// releasedPeers returns the leaving processes that are no members. The leader adds none that leaves.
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

// hasSuccessor reports whether the region is meant to go on: a process has been seen that does not
// leave, or a member has lost its link and is not known to have ended.
func (m *member) hasSuccessor() bool {
	if slices.ContainsFunc(m.departure.successors, func(s successor) bool { return m.mayTakeOver(m.peerAt(s.addr)) }) {
		return true
	}
	return m.unlinked != "" && slices.ContainsFunc(m.peers, func(p *peer) bool {
		return p.id != m.id && m.inGroup(p.id) && m.mayTakeOver(p)
	})
}

// isLast reports whether a member without a successor can end at once. Members that leave together
// are removed one by one, so that the last still has a majority if a process starts meanwhile.
func (m *member) isLast() bool {
	if m.unlinked != "" {
		return false
	}
	return m.findPeer(func(p *peer) bool { return !p.Witness && m.inGroup(p.id) }) == nil
}

// stopsTogether reports whether all voters with a copy have a disk, and leave or are unreachable.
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

// handoverAdvances reports whether the voters have changed or a successor has come closer.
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
	return advances || slices.ContainsFunc(m.transfers, func(t *snapshotTransfer) bool {
		return t.whole != nil && t.whole.delivery.Load() == deliveryPending
	})
}

// handoverError says what the end of this member costs, or returns nil if that is nothing.
func (m *member) handoverError() error {
	if !m.hasData || m.hasFiles { // with files it comes back as it is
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

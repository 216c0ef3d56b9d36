// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"fmt"
	"slices"
	"strings"
)

// Lag is measured in time, because a number of entries means little without their size and the
// speed of the link. A member takes the leader's applied index as its target, and takes a new
// target once it has reached the old one. It becomes current (in sync) when it reaches a target
// within currentTicks, and stays current until a target takes longer than lagTicks.

const (
	currentTicks = 10
	lagTicks     = 30
	// startTicks is how long a new process reports itself unready while it waits for members that
	// it knows of.
	startTicks = 100
)

// lag tracks how far a member is behind the leader.
type lag struct {
	current  bool
	target   uint64
	targetAt int // tick at which target was set
	// the member has caught up at least once, and was then a voter or not needed as one
	admitted bool
}

func (m *member) caughtUp() bool {
	return m.current || m.leads()
}

// measureLag updates whether this member is in sync with the leader. It is called at each tick.
func (m *member) measureLag() {
	leader := m.peer(m.leader)
	switch {
	case m.leads():
		m.current = true
	case leader == nil || leader.group != m.group:
		// Without a leader there is nothing to measure against. Keep the last result for the length
		// of an election.
		m.current = m.current && m.ticks-m.leaderHeard <= timeoutTicks
		m.target, m.targetAt = 0, m.ticks
	case m.applied == 0 || m.arrival.loader != nil:
		m.current = false
	case m.applied >= m.target:
		// The target is reached, so take the leader's latest applied index as the next target.
		inTime := m.target != 0 && m.ticks-m.targetAt <= currentTicks
		m.current = m.current || inTime || m.applied >= leader.Applied
		m.target, m.targetAt = leader.Applied, m.ticks
	case m.ticks-m.targetAt > lagTicks:
		m.current = false
	}
	if !m.admitted && m.serves() {
		m.admitted = m.votes(m.id) || m.isSpare(m.id)
	}
	if slices.ContainsFunc(m.peers, m.promisesLeader) {
		m.leaderNear = m.ticks + abandonTicks
	}
}

// promisesLeader reports whether the peer p announces that its group has a leader or is electing
// one, so that this member can expect to join soon. Even an old announcement counts while there is
// a route to p. Otherwise a new member would stop waiting for a stalled leader, and report itself
// ready.
func (m *member) promisesLeader(p *peer) bool {
	if m.group != 0 && p.group != m.group {
		return false
	}
	return (p.Leader != 0 || p.Electing) && p.id != m.id && m.hasRoute(p.addr())
}

// isSpare reports whether id is a learner that the leader does not need as a voter.
func (m *member) isSpare(id uint64) bool {
	if leader := m.peer(m.leader); leader != nil {
		return slices.Contains(leader.Spare, id)
	}
	return m.inGroup(id) && !slices.Contains(m.chooseVoters(func(*peer) bool { return true }), id)
}

// catchingUp reports whether the group is working but this member cannot serve requests yet.
func (m *member) catchingUp() bool {
	switch {
	case m.serves(), m.rivalPeer() != nil, m.failure != nil, m.blocked != "":
		return false
	case !m.admitted:
		return m.executor() != 0 || m.ticks < m.leaderNear
	}
	return !m.caughtUp() && (m.executor() != 0 || m.findPeer(func(p *peer) bool { return p.Leader != 0 }) != nil)
}

// joining reports whether this member is about to found a group, or to catch up with one.
func (m *member) joining() bool {
	switch {
	case m.failure != nil:
		return false
	case m.catchingUp():
		return true
	case m.resumed && !m.admitted && !m.serves() && m.rivalPeer() == nil:
		return m.ticks <= startTicks
	case m.applied > 1 || m.rivalPeer() != nil:
		return false
	case m.raft != nil:
		return m.ticks-m.leaderHeard <= timeoutTicks
	}
	return m.foundingHash != 0 && m.ticks-m.foundingHashSince <= settleTicks+timeoutTicks || m.ticks <= settleTicks
}

// unready returns the reason why this member should not be given work, or "" if it is ready. A
// missing majority does not make it unready. Otherwise a deployment that starts each process only
// after the previous one is ready would never start the second.
func (m *member) unready() string {
	switch {
	case m.diskProblem() != "":
		return "this member falls behind, as " + m.diskProblem()
	case m.failure != nil, m.joining(), m.expectsMembers():
		return m.problem()
	case m.serves() && !m.admitted:
		return "this member has caught up and does not vote yet"
	}
	return ""
}

// expectsMembers reports whether this process has just started, is in no group, and knows of other
// processes that it has not heard from yet.
func (m *member) expectsMembers() bool {
	if m.raft != nil || m.ticks > startTicks {
		return false
	}
	unheard := slices.ContainsFunc(m.Former, func(name string) bool {
		return m.findPeer(func(p *peer) bool { return p.name() == name }) == nil
	})
	return unheard || m.unlinked != "" || m.unknownLinks() > 0
}

// unknownLinks returns the number of linked processes that have not sent an announcement.
func (m *member) unknownLinks() (n int) {
	for _, a := range m.linked {
		if m.peerAt(a) == nil {
			n++
		}
	}
	return n
}

// pendingMembers returns a status message that lists the members of a working group that are
// lagging or have yet to become voters. It returns "" if there are none.
func (m *member) pendingMembers() string {
	if !m.serves() {
		return ""
	}
	var names []string
	for _, p := range m.peers {
		if m.reachable(p) && !p.Leaving && !m.settled(p) {
			names = append(names, p.name())
		}
	}
	slices.Sort(names)
	if m.unknownLinks() > 0 {
		names = append(names, "a process that has just been linked")
	}
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("waiting for %s to catch up and, where wanted, to vote", strings.Join(names, ", "))
}

func (m *member) settled(p *peer) bool {
	return p.Ready && m.inGroup(p.id)
}

// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"fmt"
	"slices"
	"strings"
)

// Lag is measured in time, since a number of entries says nothing without their size and the
// link. A member takes the leader's applied index as its target, and the next when it has reached
// that. It is current if that takes it less than currentTicks, and stays so up to lagTicks.

const (
	currentTicks = 10
	lagTicks     = 30
	// startTicks is how long a new process is unready while it waits for members that it knows of.
	startTicks = 100
)

// lag is what a member knows of its distance from the leader.
type lag struct {
	current  bool
	target   uint64
	targetAt int  // tick
	admitted bool // it has been current, and a voter unless none was wanted
}

func (m *member) caughtUp() bool {
	return m.current || m.leads()
}

// measureLag is called at each tick.
func (m *member) measureLag() {
	leader := m.peer(m.leader)
	switch {
	case m.leads():
		m.current = true
	case leader == nil || leader.group != m.group:
		m.current = m.current && m.ticks-m.leaderHeard <= timeoutTicks
		m.target, m.targetAt = 0, m.ticks
	case m.applied == 0 || m.arrival.loader != nil:
		m.current = false
	case m.applied >= m.target:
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

// promisesLeader reports whether a peer's group has a leader or is about to. The age of the beacon
// does not count while the link lasts, so that a stalled leader does not make a newcomer ready.
func (m *member) promisesLeader(p *peer) bool {
	if m.group != 0 && p.group != m.group {
		return false
	}
	return (p.Leader != 0 || p.Electing) && p.id != m.id && m.hasRoute(p.addr())
}

// isSpare reports whether the leader has no use for the vote of a learner.
func (m *member) isSpare(id uint64) bool {
	leader := m.peer(m.leader)
	if m.bothSupport(leader, versionStanding) {
		return slices.Contains(leader.Spare, id)
	}
	return m.inGroup(id) && !slices.Contains(m.chooseVoters(func(*peer) bool { return true }), id)
}

// catchingUp reports whether the group works, and this member cannot use it yet.
func (m *member) catchingUp() bool {
	switch {
	case m.serves(), m.rivalPeer() != nil, m.failure != nil, m.newerLeader() != nil, m.blocked != "":
		return false
	case !m.admitted:
		return m.executor() != 0 || m.ticks < m.leaderNear
	}
	return !m.caughtUp() && (m.executor() != 0 || m.findPeer(func(p *peer) bool { return p.Leader != 0 }) != nil)
}

// joining reports whether this member is about to found a group, or to catch up with one.
func (m *member) joining() bool {
	switch {
	case m.failure != nil, m.newerLeader() != nil:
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

// unready says why this member should not be given work, "" if it may. The lack of a majority is
// no reason: processes that are started one after the other would wait for each other.
func (m *member) unready() string {
	switch {
	case m.diskProblem() != "":
		return "this member falls behind, as " + m.diskProblem()
	case m.failure != nil, m.newerLeader() != nil, m.joining(), m.expectsMembers():
		return m.problem()
	case m.serves() && !m.admitted:
		return "this member has caught up and does not vote yet"
	}
	return ""
}

// expectsMembers reports whether a new process knows of others, from which it may hear at any moment.
func (m *member) expectsMembers() bool {
	if m.raft != nil || m.ticks > startTicks {
		return false
	}
	unheard := slices.ContainsFunc(m.Former, func(name string) bool {
		return m.findPeer(func(p *peer) bool { return p.name() == name }) == nil
	})
	return unheard || m.unlinked != "" || m.unknownLinks() > 0
}

// unknownLinks counts the linked processes that have sent no beacon.
func (m *member) unknownLinks() (n int) {
	for _, a := range m.linked {
		if m.peerAt(a) == nil {
			n++
		}
	}
	return n
}

// pendingMembers names the members of a working group that lag or have yet to become voters, "" if there are none.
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
	if m.bothSupport(p, versionStanding) {
		return p.Ready && m.inGroup(p.id)
	}
	return m.votes(p.id) || m.isSpare(p.id)
}

// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"lateral/internal/mutant"
)

const (
	minVoters = 3 // failures never shrink the group below this: a lost voter may come back
	maxVoters = 7
	maxLag    = 64 // entries that a learner may lack when it is promoted
)

// review takes one step towards the wanted membership, and reports whether there was one. The
// leader calls it when its whole log is applied, so changes never overlap.
func (m *member) review() bool {
	for _, p := range m.peers {
		if !m.inGroup(p.id) && m.reachable(p) && !p.Leaving && (p.group == 0 || p.group == m.group) {
			return m.change(pb.ConfChangeAddLearnerNode, p.id)
		}
	}
	for _, id := range m.conf.GetLearners() {
		if p := m.peer(id); !m.heardWithin(p, dropTicks) || p.Leaving {
			return m.change(pb.ConfChangeRemoveNode, id)
		}
	}
	wanted, voters := m.wantedVoters(), m.conf.GetVoters()
	if len(wanted) == 0 {
		return false
	}
	promote := slices.IndexFunc(wanted, func(id uint64) bool { return !m.votes(id) })
	for _, id := range voters {
		if id == m.id || slices.Contains(wanted, id) || !m.keepsMajorityWithout(id) {
			continue
		}
		switch p := m.peer(id); {
		case p != nil && p.Leaving, !m.reachable(p) && (promote >= 0 || len(voters) > minVoters):
			return m.change(pb.ConfChangeRemoveNode, id)
		case promote < 0 && (len(voters) > minVoters || m.isWitness(id) && slices.ContainsFunc(wanted, m.isWitness)):
			return m.change(pb.ConfChangeAddLearnerNode, id)
		}
	}
	if promote >= 0 {
		return m.change(pb.ConfChangeAddNode, wanted[promote])
	}
	if best := wanted[0]; best != m.id && m.ticks >= m.transferAt && m.lags()[best] <= maxLag {
		m.transferAt = m.ticks + 2*quorumTicks // no request is executed during an attempt
		m.raft.TransferLeader(best)
		return true
	}
	return false
}

func (m *member) change(how pb.ConfChangeType, id uint64) bool {
	return m.raft.ProposeConfChange(&pb.ConfChange{Type: &how, NodeId: &id}) == nil
}

func (m *member) keepsMajorityWithout(voter uint64) bool {
	up := 0
	for _, id := range m.conf.GetVoters() {
		if id != voter && m.reachable(m.peer(id)) {
			up++
		}
	}
	return up > (len(m.conf.GetVoters())-1)/2
}

// wantedVoters chooses the voters, the best leader first: an odd number on different hosts, or
// three on fewer hosts. Present voters are kept where possible.
func (m *member) wantedVoters() []uint64 {
	var fit []*peer
	lags := m.lags()
	for _, p := range m.peers {
		switch {
		case p.Leaving, p.group != m.group && p.group != 0:
		case m.votes(p.id):
			if m.heardWithin(p, replaceTicks) && (m.reachable(p) || !m.restarted(p)) {
				fit = append(fit, p)
			}
		case m.inGroup(p.id) && m.reachable(p):
			if lags[p.id] < min(maxLag, m.applied) || mutant.Off(mutant.NewcomerLearnsBeforeVoting) {
				fit = append(fit, p)
			}
		}
	}
	slices.SortStableFunc(fit, func(a, b *peer) int { return m.rank(b) - m.rank(a) })
	if len(fit) > 1 { // only the leader needs to be a preferred member
		slices.SortStableFunc(fit[1:], func(a, b *peer) int { return m.rank(b)&rankVoter - m.rank(a)&rankVoter })
	}
	fit = lastAndOnlyWitness(fit)
	var spread, others []uint64
	for i, p := range fit {
		sharesHost := slices.ContainsFunc(fit[:i], func(o *peer) bool { return o.Host == p.Host })
		if sharesHost && !mutant.Off(mutant.VotersSpreadOverHosts) {
			others = append(others, p.id)
		} else {
			spread = append(spread, p.id)
		}
	}
	n := min(max((len(spread)-1)|1, minVoters), maxVoters, len(fit))
	return append(spread, others...)[:n]
}

// restarted reports whether another process has the name of an unreachable one.
func (m *member) restarted(p *peer) bool {
	return m.find(func(o *peer) bool { return o.Host == p.Host && o.Service == p.Service }) != nil
}

// answers reports whether a member follows this leader. The predecessor of a witness counts as
// reachable for a while, and must not be chosen as its successor.
func (m *member) answers(id uint64) bool { return m.lags()[id] < m.applied }

const rankVoter = 1

// rank orders candidates for the leadership.
func (m *member) rank(p *peer) (rank int) {
	for _, has := range [...]bool{!p.Witness, m.reachable(p), !m.Witness || m.answers(p.id), p.Preferred, p.id == m.id, m.votes(p.id)} {
		if rank <<= 1; has {
			rank |= 1
		}
	}
	return rank
}

// left reports whether a leaving member has nothing more to wait for. A removed voter may never
// learn of its removal, but then it stops hearing the leader.
func (m *member) left() bool {
	return !m.votes(m.id) || m.ticks-m.leaderHeard > quorumTicks || m.find(func(p *peer) bool { return !p.Leaving && !p.Witness }) == nil
}

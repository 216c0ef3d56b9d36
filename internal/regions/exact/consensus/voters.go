// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

const (
	minVoters   = 3 // failures never shrink the group below this: a lost voter may come back
	maxVoters   = 7
	maxLag      = 64 // entries that a member of version 0 may lack when it is promoted
	answerTicks = 3  // within which a voter that keeps up has answered a heartbeat
)

// reconcile takes one step towards the wanted membership, and reports whether there was one. The
// leader calls it when its whole log is applied, so changes never overlap. Dead voters go first
// and live ones last, as no step may lower the number of failures that the group survives by more
// than it must.
func (m *member) reconcile() bool {
	if due, stepped := m.shedRaftIDs(); due {
		return stepped
	}
	if m.reconcileLearners() {
		return true
	}
	wanted := m.wantedVoters()
	if len(wanted) == 0 && (m.Witness || m.stopsTogether()) {
		return false
	}
	unwanted := slices.DeleteFunc(slices.Clone(m.conf.GetVoters()), func(id uint64) bool { return id == m.id || slices.Contains(wanted, id) })
	promote := slices.IndexFunc(wanted, func(id uint64) bool { return !m.votes(id) })
	for _, id := range unwanted {
		if m.removeFirst(id, promote >= 0) && m.keepsMajorityWithout(id, m.reachable) {
			return m.proposeConfChange(pb.ConfChangeRemoveNode, id)
		}
	}
	if promote >= 0 {
		return m.proposeConfChange(pb.ConfChangeAddNode, wanted[promote])
	}
	for _, id := range unwanted {
		if how, ok := m.retirement(id, wanted); ok {
			return m.proposeConfChange(how, id)
		}
	}
	return len(wanted) > 0 && m.passLeadership(wanted[0])
}

func (m *member) reconcileLearners() bool {
	m.dropExtendedLog()
	for _, p := range m.peers {
		if !p.holdsRaftID() || p.Claiming {
			continue
		}
		if !m.inGroup(p.id) && m.reachable(p) && m.eligible(p) {
			return m.proposeConfChange(pb.ConfChangeAddLearnerNode, p.id)
		}
	}
	for _, id := range m.conf.GetLearners() {
		if p := m.peer(id); !m.heardWithin(p, dropTicks) || !m.eligible(p) {
			return m.proposeConfChange(pb.ConfChangeRemoveNode, id)
		}
	}
	return false
}

// eligible reports whether a process may be a member.
func (m *member) eligible(p *peer) bool {
	if p.Leaving || p.Version < m.minPeerVersion() || slices.Contains(m.forgotten, p.id) {
		return false
	}
	return p.group == 0 || p.group == m.group
}

// removeFirst reports whether an unwanted voter is removed before any other change.
func (m *member) removeFirst(id uint64, replaced bool) bool {
	p := m.peer(id)
	if m.reachable(p) {
		return p.Leaving && p.Witness && replaced // its successor may be a witness too
	}
	if replaced || len(m.conf.GetVoters()) > minVoters || p != nil && p.Leaving {
		return true
	}
	return slices.Contains(m.forgotten, id) || m.voterLeaves()
}

func (m *member) voterLeaves() bool {
	return slices.ContainsFunc(m.peers, func(p *peer) bool { return p.Leaving && m.votes(p.id) && m.reachable(p) })
}

// retirement says how a reachable voter that is not wanted loses its vote, if it can now.
func (m *member) retirement(id uint64, wanted []uint64) (_ pb.ConfChangeType, ok bool) {
	p := m.peer(id)
	if !m.reachable(p) {
		return 0, false
	}
	// A voter that has just crashed counts as reachable for a while. So those that remain must have
	// answered since the reason for this step arose.
	since := max(m.ticks-answerTicks, p.leavingSince)
	proven := func(o *peer) bool {
		return m.reachable(o) && (o.id == m.id || o.answered > since && m.keepsUp(o))
	}
	if !m.keepsMajorityWithout(id, proven) {
		return 0, false
	}
	switch {
	case p.Leaving:
		return pb.ConfChangeRemoveNode, !p.Durable || m.ticks-p.leavingSince > togetherTicks
	case len(m.conf.GetVoters()) > minVoters, p.Witness && slices.ContainsFunc(wanted, m.isWitness):
		return pb.ConfChangeAddLearnerNode, true
	}
	return pb.ConfChangeAddLearnerNode, m.voterLeaves() && m.staysBehind(p) // it would be needed for every commit
}

func (m *member) passLeadership(to uint64) bool {
	p := m.peer(to)
	if to == m.id || m.ticks < m.transferAt || !m.keepsUp(p) {
		return false
	}
	m.transferAt = m.ticks + 2*quorumTicks // no request is executed during an attempt
	m.raft.TransferLeader(to)
	return true
}

func (m *member) proposeConfChange(how pb.ConfChangeType, id uint64) bool {
	return m.raft.ProposeConfChange(&pb.ConfChange{Type: &how, NodeId: &id}) == nil
}

func (m *member) keepsMajorityWithout(voter uint64, counts func(*peer) bool) bool {
	up := 0
	for _, id := range m.conf.GetVoters() {
		if id != voter && counts(m.peer(id)) {
			up++
		}
	}
	return up > (len(m.conf.GetVoters())-1)/2
}

// keepsUp reports whether a member follows this leader closely.
func (m *member) keepsUp(p *peer) bool {
	lag := m.lags()[p.id]
	if m.bothSupport(p, versionStanding) {
		return p.Current && lag < m.applied
	}
	return lag < min(maxLag, m.applied)
}

// staysBehind reports whether a voter has lagged for so long under this leader that it is replaced.
func (m *member) staysBehind(p *peer) bool {
	if !m.leads() || !m.bothSupport(p, versionStanding) || p.Current {
		return false
	}
	return m.ticks-max(p.behindSince, m.leadsSince) > replaceTicks
}

func (m *member) wantedVoters() []uint64 {
	return m.chooseVoters(func(p *peer) bool { return m.keepsUp(p) })
}

// spareLearners returns those that have caught up and are not needed as voters. That is open
// while a voter does not answer, as it may have crashed.
func (m *member) spareLearners() (ids []uint64) {
	if len(m.conf.GetLearners()) == 0 {
		return nil
	}
	wanted := m.wantedVoters()
	if slices.ContainsFunc(wanted, func(id uint64) bool { return !m.responsive(m.peer(id)) }) {
		return nil
	}
	for _, id := range m.conf.GetLearners() {
		if p := m.peer(id); m.reachable(p) && m.keepsUp(p) && !slices.Contains(wanted, id) {
			ids = append(ids, id)
		}
	}
	return ids
}

func (m *member) responsive(p *peer) bool { return p.id == m.id || m.ticks-p.answered <= answerTicks }

// chooseVoters chooses the voters, the best leader first: an odd number on different hosts, or
// three on fewer hosts. Present voters are kept where possible.
func (m *member) chooseVoters(promotable func(*peer) bool) []uint64 {
	var fit []*peer
	for _, p := range m.peers {
		switch {
		case !m.eligible(p):
		case m.votes(p.id):
			if m.mayStayVoter(p) {
				fit = append(fit, p)
			}
		case m.inGroup(p.id) && m.reachable(p) && promotable(p):
			fit = append(fit, p)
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
		if sharesHost {
			others = append(others, p.id)
		} else {
			spread = append(spread, p.id)
		}
	}
	n := min(max((len(spread)-1)|1, minVoters), maxVoters, len(fit))
	return append(spread, others...)[:n]
}

func (m *member) mayStayVoter(p *peer) bool {
	if !m.heardWithin(p, replaceTicks) || m.staysBehind(p) {
		return false
	}
	return m.reachable(p) || !m.restarted(p)
}

// restarted reports whether another process has the name of an unreachable one.
func (m *member) restarted(p *peer) bool {
	return m.findPeer(func(o *peer) bool { return o.Host == p.Host && o.Service == p.Service }) != nil
}

// canSucceedLeader reports whether a leader that has to pass the leadership on can choose a member. One
// that has just crashed counts as reachable for a while.
func (m *member) canSucceedLeader(p *peer) bool {
	if p.Disk != "" {
		return false
	}
	if !m.leads() || !m.Witness && !m.leaving {
		return true
	}
	return m.responsive(p) && m.keepsUp(p)
}

const rankVoter = 1

// rank orders candidates for the leadership.
func (m *member) rank(p *peer) (rank int) {
	for _, has := range [...]bool{!p.Witness, m.reachable(p), m.canSucceedLeader(p), p.Preferred, p.id == m.leader, m.votes(p.id)} {
		rank = rank<<1 | int(bit(has))
	}
	return rank
}

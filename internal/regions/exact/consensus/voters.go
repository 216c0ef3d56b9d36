// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

const (
	// minVoters is the size at which the group keeps an unreachable voter, because that voter may
	// come back. The voter is still removed if a learner can replace it, if it is forgotten, or if
	// it or another voter is leaving.
	minVoters   = 3
	maxVoters   = 7
	answerTicks = 3 // a responsive voter has answered a heartbeat within this time
)

// reconcile takes one step towards the desired membership, and reports whether it took a step. The
// leader calls it only when its whole log is applied, so changes never overlap. Dead voters are
// removed first and live voters last, so that no step reduces the group's fault tolerance more than
// necessary.
func (m *member) reconcile() bool {
	if m.reconcileLearners() {
		return true
	}
	wanted := m.wantedVoters()
	if len(wanted) == 0 && (m.Witness || m.stopsTogether()) {
		return false
	}
	// Remove dead voters, then promote learners, then retire live voters that are no longer wanted.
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
	// No membership change is possible now. Move the leadership to the best candidate, if that is
	// another member.
	return len(wanted) > 0 && m.passLeadership(wanted[0])
}

// reconcileLearners adds one new process as a learner, or removes one learner that is gone or no
// longer eligible. It reports whether it proposed a change.
func (m *member) reconcileLearners() bool {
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
	if p.Leaving || slices.Contains(m.forgotten, p.id) {
		return false
	}
	return p.group == 0 || p.group == m.group
}

// removeFirst reports whether the unwanted voter id should be removed before any learner is
// promoted. replaced is true if a learner is ready for promotion.
func (m *member) removeFirst(id uint64, replaced bool) bool {
	p := m.peer(id)
	if m.reachable(p) {
		// Remove a leaving witness first, because its replacement may be a witness too, and only
		// one witness may vote.
		return p.Leaving && p.Witness && replaced
	}
	if replaced || len(m.conf.GetVoters()) > minVoters || p != nil && p.Leaving {
		return true
	}
	return slices.Contains(m.forgotten, id) || m.voterLeaves()
}

func (m *member) voterLeaves() bool {
	return slices.ContainsFunc(m.peers, func(p *peer) bool { return p.Leaving && m.votes(p.id) && m.reachable(p) })
}

// retirement returns the change that takes the vote from the reachable but unwanted voter id:
// removal, or demotion to learner. ok is false if the change should not be made now.
func (m *member) retirement(id uint64, wanted []uint64) (_ pb.ConfChangeType, ok bool) {
	p := m.peer(id)
	if !m.reachable(p) {
		return 0, false
	}
	// A voter that has just crashed still counts as reachable for a while. So require a majority of
	// the remaining voters to be in sync and to have answered a heartbeat recently. If p is
	// leaving, they must have answered since p announced that.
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
	// While a voter is leaving, demote a lagging voter. Otherwise the lagging voter would become
	// part of every majority, and each commit would wait for it.
	return pb.ConfChangeAddLearnerNode, m.voterLeaves() && m.staysBehind(p)
}

func (m *member) passLeadership(to uint64) bool {
	p := m.peer(to)
	if to == m.id || m.ticks < m.transferAt || !m.keepsUp(p) {
		return false
	}
	// Pause between attempts, because no request is executed during a transfer.
	m.transferAt = m.ticks + 2*quorumTicks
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

// keepsUp reports whether p is closely following this leader's log.
func (m *member) keepsUp(p *peer) bool {
	return p.Current && m.lags()[p.id] < m.applied
}

// staysBehind reports whether the voter p has lagged for so long under this leader that it should
// be replaced.
func (m *member) staysBehind(p *peer) bool {
	if !m.leads() || p.Current {
		return false
	}
	return m.ticks-max(p.behindSince, m.leadsSince) > replaceTicks
}

func (m *member) wantedVoters() []uint64 {
	return m.chooseVoters(func(p *peer) bool { return m.keepsUp(p) })
}

// spareLearners returns the learners that have caught up but are not needed as voters. It returns
// nil while a wanted voter is unresponsive, because that voter may have crashed and need a
// replacement.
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

// chooseVoters returns the desired voters, with the best candidate for leader first. It picks an
// odd number of voters on different hosts, or up to three if there are fewer than three hosts.
// Current voters are kept where possible.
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
	// Being preferred (see Group.Prefer) matters only for the leader, which is first in the list.
	// For the other positions, favor current voters.
	if len(fit) > 1 {
		slices.SortStableFunc(fit[1:], func(a, b *peer) int { return m.rank(b)&rankVoter - m.rank(a)&rankVoter })
	}
	fit = lastAndOnlyWitness(fit)
	// Take one member per host first, so that the loss of a host costs as few votes as possible.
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

// restarted reports whether another reachable process has the same host and service as the
// unreachable peer p.
func (m *member) restarted(p *peer) bool {
	return m.findPeer(func(o *peer) bool { return o.Host == p.Host && o.Service == p.Service }) != nil
}

// canSucceedLeader reports whether p is fit to become the leader. A leader that must step down,
// because it is leaving or is a witness, also requires p to be responsive and in sync: a member
// that has just crashed still counts as reachable for a while.
func (m *member) canSucceedLeader(p *peer) bool {
	if p.Disk != "" {
		return false
	}
	if !m.leads() || !m.Witness && !m.leaving {
		return true
	}
	return m.responsive(p) && m.keepsUp(p)
}

// rankVoter is the bit of a rank that is set for current voters.
const rankVoter = 1

// rank scores p as a candidate for leader. Higher is better, and the criteria are listed from most
// to least important.
func (m *member) rank(p *peer) (rank int) {
	for _, has := range [...]bool{!p.Witness, m.reachable(p), m.canSucceedLeader(p), p.Preferred, p.id == m.leader, m.votes(p.id)} {
		rank = rank<<1 | int(bit(has))
	}
	return rank
}

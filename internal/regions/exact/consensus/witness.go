// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// A witness is an ordinary Raft member with an empty state machine. It keeps the end of the log,
// because it may be the only survivor that has a committed entry. It then wins the election,
// passes the entries on, and hands the leadership over. It executes nothing and has no state to send.

// ErrWitness is the answer of a witness to every request.
var ErrWitness = fmt.Errorf("%w: this process is a witness and has no data; use another member", errors.ErrUnsupported)

type noState struct{ Machine }

func (noState) Apply([]byte) error { return nil }
func (noState) Snapshot() Source   { return nil }
func (noState) Load() Loader       { return noState{} }
func (noState) Add([]byte) error   { return nil }
func (noState) Commit()            {}

func (m *member) isWitness(id uint64) bool {
	p := m.peer(id)
	return p != nil && p.Witness
}

func (m *member) hasCopy(id uint64) bool { return !m.isWitness(id) }

// executor returns the leader, or 0 if there is none or it is a witness.
func (m *member) executor() uint64 {
	if m.isWitness(m.leader) {
		return 0
	}
	return m.leader
}

// transferFromWitness is for a leading witness that cannot commit, and so never gets to review: the majority
// may need a voter that only a member with a copy can send a snapshot.
func (m *member) transferFromWitness() {
	_, last := m.lastEntry()
	if !m.Witness || last == m.applied || m.ticks < m.transferAt {
		return
	}
	var to uint64
	m.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if !p.IsLearner && p.Match == last && m.hasCopy(id) && m.reachable(m.peer(id)) {
			to = id
		}
	})
	if to != 0 {
		m.transferAt = m.ticks + 2*quorumTicks
		m.raft.TransferLeader(to)
	}
}

// witnessKeepsLogFor reports whether a witness has entries up to an index with which a voter can catch up.
func (m *member) witnessKeepsLogFor(index uint64) bool {
	return m.Witness && slices.ContainsFunc(m.peers, func(p *peer) bool {
		return !p.Witness && m.votes(p.id) && p.LastIndex < index && p.LastIndex+1 >= m.firstIndex()
	})
}

// witnessAhead returns a reachable witness that has entries which this member lacks, or nil.
func (m *member) witnessAhead() *peer {
	_, last := m.lastEntry()
	return m.findPeer(func(p *peer) bool { return p.Witness && p.group == m.group && p.LastIndex > last })
}

// witnessOutlivedGroup reports whether all other members have restarted around a witness, so that no copy is left.
func (m *member) witnessOutlivedGroup() bool {
	return m.Witness && m.ticks-m.leaderHeard > abandonTicks && !slices.ContainsFunc(m.peers, func(p *peer) bool {
		hasCopy := !p.Witness && (p.group == m.group || m.inGroup(p.id))
		return hasCopy && (m.reachable(p) || !m.restarted(p))
	})
}

// lastAndOnlyWitness leaves at most one witness among candidates for voters, as the last: every
// majority must have a copy. It returns nil if none has a copy.
func lastAndOnlyWitness(fit []*peer) []*peer {
	var witness *peer
	fit = slices.DeleteFunc(fit, func(p *peer) bool {
		if p.Witness {
			witness = cmp.Or(witness, p)
		}
		return p.Witness
	})
	if witness != nil && len(fit) > 0 {
		fit = append(fit, witness)
	}
	return fit
}

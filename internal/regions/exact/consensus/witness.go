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

// A witness is an ordinary Raft member with an empty state machine. It keeps the tail of the log,
// because it may be the only survivor that has a committed entry. In that case it wins the
// election, replicates the entries, and transfers the leadership. It executes no requests, and has
// no state to send as a snapshot.

// ErrWitness is the error that a witness returns for every request.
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

// executor returns the ID of the leader if it can execute requests, or 0 if there is no leader or
// the leader is a witness.
func (m *member) executor() uint64 {
	if m.isWitness(m.leader) {
		return 0
	}
	return m.leader
}

// transferFromWitness transfers the leadership away from a witness that leads but cannot commit its
// log. reconcile would normally do that, but it runs only when the whole log is applied. The commit
// may depend on a voter that needs a snapshot, which only a member with data can send.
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

// witnessKeepsLogFor reports whether this member is a witness, and a lagging voter can still catch
// up from its entries up to index.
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

// witnessOutlivedGroup reports whether this member is a witness without a leader, and all members
// that held the data have restarted, so that no replica is left.
func (m *member) witnessOutlivedGroup() bool {
	return m.Witness && m.ticks-m.leaderHeard > abandonTicks && !slices.ContainsFunc(m.peers, func(p *peer) bool {
		hasCopy := !p.Witness && (p.group == m.group || m.inGroup(p.id))
		return hasCopy && (m.reachable(p) || !m.restarted(p))
	})
}

// lastAndOnlyWitness returns the voter candidates with at most one witness, which is placed last.
// With two witnesses, a majority might include no member with data. The result is empty if all
// candidates are witnesses.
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

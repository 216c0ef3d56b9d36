// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// A witness is an ordinary Raft member with an empty state machine. It keeps the end of the log,
// because it may be the only survivor that has a committed entry. It then wins the election,
// passes the entries on, and hands the leadership over. It executes nothing and has no state to send.

// ErrWitness is the answer of a witness to every request.
var ErrWitness = fmt.Errorf("%w: this process is a witness and has no data; use another member", errors.ErrUnsupported)

type noState struct{ Machine }

func (noState) Apply([]byte) error            { return nil }
func (noState) Snapshot() func([]byte) []byte { return slices.Clip }
func (noState) Restore([]byte) error          { return nil }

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

// keepsFor reports whether a witness has to keep entries up to an index for a voter that lags.
func (m *member) keepsFor(index uint64) bool {
	return m.Witness && slices.ContainsFunc(m.peers, func(p *peer) bool { return !p.Witness && m.votes(p.id) && p.LastIndex < index })
}

// outlived reports whether all others have restarted around a witness. Giving up its group then
// is as safe as its own restart.
func (m *member) outlived() bool {
	return m.Witness && m.ticks-m.leaderHeard > abandonTicks && len(m.linked)+1 >= m.Founders && m.complete &&
		!slices.ContainsFunc(m.linked, func(a Addr) bool {
			i, known := m.search(a)
			return !known || !m.reachable(m.peers[i]) || m.peers[i].group != 0 && !m.peers[i].Witness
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

// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// rivalPeer returns a reachable member of a different group that has a leader (a split brain), or
// nil. No request is accepted while such a peer exists.
func (m *member) rivalPeer() *peer {
	return m.findPeer(func(p *peer) bool {
		return p.group != m.group && m.group != 0 && p.Leader != 0 && !slices.Contains(m.replaces, p.group)
	})
}

// yieldsToOtherGroup reports whether this member should leave its group to join another group that
// it has found. Only a group that has never been written to yields. It yields to any group with
// writes. It yields to a group without writes if that group has a leader, and either has the
// smaller ID or this member has long been without a leader.
//
// No acknowledged write is lost, because a majority would have it in their logs, and those members
// stay.
func (m *member) yieldsToOtherGroup() bool {
	if m.written {
		return false
	}
	other := m.findPeer(func(p *peer) bool {
		if p.group == 0 || p.group == m.group || p.Leaving || slices.Contains(m.replaces, p.group) {
			return false
		}
		leaderless := m.ticks-m.leaderHeard > abandonTicks
		return m.holdsWrites(p) || p.Leader != 0 && (p.group < m.group || leaderless)
	})
	if other == nil {
		return false
	}
	return m.findPeer(func(p *peer) bool { return p.group == m.group && m.holdsWrites(p) }) == nil
}

// holdsWrites reports whether the state of p may contain writes.
func (m *member) holdsWrites(p *peer) bool {
	return p.HasData && p.Written
}

// A failure records that a member could not apply an entry or snapshot. The member leaves its group
// but keeps its data. If the group keeps working, the member later receives a snapshot. Otherwise
// an operator can recover the region from the member's data.
type failure struct {
	err  error
	tick int
}

func (m *member) fail(err error) {
	clock, hasData := m.clock, m.hasData
	m.renewIdentity()
	m.clock, m.hasData, m.written = clock, hasData, hasData
	m.failure = &failure{err, m.ticks}
}

// mayJoin reports whether this member, which is outside any group, may join the group of a leader
// that contacts it.
func (m *member) mayJoin() bool {
	return m.failure == nil || m.ticks-m.failure.tick > dropTicks
}

// reset discards this member's Raft ID and data, so that it starts over as a new member.
func (m *member) reset() {
	m.renewIdentity()
	m.Machine.Load().Commit()
}

// renewIdentity leaves the group and takes a new Raft ID. It does not change the Machine.
func (m *member) renewIdentity() {
	m.failSent("this member has left its group")
	m.requests.queue, m.requests.proposed = nil, proposal{}
	m.id = uint64(m.Addr)<<incarnationBits | uint64(uint16(m.process()+1))
	m.raftState = raftState{served: m.served}
}

// maxReplaces limits how many superseded groups a group remembers, since the list is part of every
// announcement.
const maxReplaces = 32

// recoverable describes what a recovery at this member may lose, or returns an error if recovery is
// not allowed here.
func (m *member) recoverable() (risk string, err error) {
	if m.Witness {
		return "", ErrWitness
	}
	if p := m.rivalPeer(); p != nil {
		return fmt.Sprintf("everything in the group of %s is lost, including its locks", p.name()), nil
	}
	if m.executor() != 0 || m.findPeer(func(p *peer) bool { return p.Leader != 0 }) != nil {
		return "", errors.New("the group has a leader; there is nothing to recover")
	}
	if m.ticks-m.served <= timeoutTicks {
		return "", errors.New("an election may be in progress; try again in two seconds")
	}
	// Refuse if a reachable peer has better data to recover from.
	term, index := m.lastEntry()
	if p := m.findPeer(func(p *peer) bool {
		if p.Failed && m.hasData {
			return false
		}
		return p.HasData && (!m.hasData || m.failure != nil || p.group == m.group && cmp.Or(cmp.Compare(p.LastTerm, term), cmp.Compare(p.LastIndex, index)) > 0)
	}); p != nil {
		return "", fmt.Errorf("%s has newer data than this member; recover there", p.name())
	}
	const split = "; if unreachable members still run and have a majority, both sides grant the same locks until they reconnect, and then the side of those members is discarded"
	// If a witness has a longer log, clients may have been acknowledged writes that this member
	// lacks.
	if p := m.witnessAhead(); p != nil {
		if up, _ := m.reachableVoters(); up > len(m.conf.GetVoters())/2 && p.FirstIndex <= m.applied+1 {
			return "", fmt.Errorf("the witness %s is passing on newer writes; the region will resume by itself", p.name())
		}
		return fmt.Sprintf("the acknowledged writes after log entry %d are lost, including locks: the witness %s has reached entry %d and cannot pass them on%s", index, p.name(), p.LastIndex, split), nil
	}
	if m.failure != nil && m.hasData {
		return fmt.Sprintf("%v; part of the data and all later writes are lost, including locks%s", m.failure.err, split), nil
	}
	if !m.hasData {
		return "the region starts empty" + split, nil
	}
	return fmt.Sprintf("writes after log entry %d that only %s received are lost, including locks%s", index, m.missingVoters(), split), nil
}

// recover founds a new group that has this member's data, and this member as its only voter.
// Members of the groups that it replaces discard their data and join the new group.
func (m *member) recover() {
	m.failSent("the group was recovered")
	m.applyTail()
	// The new group replaces this member's group and the group of every known peer.
	ended := slices.Clone(m.replaces)
	end := func(group uint64) {
		if group != 0 && !slices.Contains(ended, group) {
			ended = append(ended, group)
		}
	}
	for _, p := range m.peers {
		end(p.group)
	}
	end(m.group)
	clock, hasData, written := m.clock, m.hasData, m.written
	m.renewIdentity()
	m.clock, m.hasData, m.written, m.replaces = clock, hasData, written, ended[max(0, len(ended)-maxReplaces):]
	m.start(m.rand.Uint64()|1, []uint64{m.id})
	m.raft.Campaign()
}

// applyTail applies the entries that are not known to be committed, because the lost leader may
// have acknowledged them to clients.
func (m *member) applyTail() {
	for _, e := range m.unapplied() {
		if !isBatch(e) {
			continue
		}
		now, _, err := m.applyBatch(e)
		// Stop at an entry that cannot be applied. The other members could not apply it either, so
		// it was never acknowledged.
		if err != nil {
			break
		}
		if now > m.now() {
			m.setClock(now)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// Among three voters package raft sends eight messages for an entry, and a follower learns of the
// commit by the third in a row. This file reduces that to an append and its acknowledgement.

// postRaft sends a message of package raft. Dropping or delaying one is always safe.
func (m *member) postRaft(out *pb.Message) {
	msg, to := &message{kind: kindRaft, raft: out}, out.GetTo()
	switch own := &m.requests.proposed; out.GetType() {
	case pb.MsgAppResp:
		if m.repeatsAck(out) {
			return
		}
	case pb.MsgApp:
		if m.isLargeProbe(out) {
			out.Entries = nil
		}
		if own.term != out.GetTerm() {
			break
		}
		if len(out.Entries) > 0 && out.GetIndex()+uint64(len(out.Entries)) == own.index {
			m.requests.reached = append(m.requests.reached, to)
		}
		decides := slices.Contains(own.deciding, to)
		if decides && out.GetIndex()+uint64(len(out.Entries)) == own.index {
			if len(out.Entries) == 0 && out.GetCommit() == own.index { // the notice of a commit that it knows
				return
			}
			out.Commit = new(own.index)
		}
		msg.lazy = !slices.Contains(own.awaited, to)
	case pb.MsgSnap:
		m.sendSnapshot(out)
		return
	}
	m.post(to, msg)
}

// probeBytes is the size from which an append does not serve as a probe.
const probeBytes = 4 << 10

// isLargeProbe reports whether an append is large and its receiver's position unknown. Raft repeats
// it for every answer to a heartbeat, which would flood a slow link. An empty one finds the position too.
func (m *member) isLargeProbe(out *pb.Message) (probe bool) {
	size := 0
	for _, e := range out.Entries {
		size += len(e.Data)
	}
	if size < probeBytes {
		return false
	}
	m.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		probe = probe || id == out.GetTo() && p.State == tracker.StateProbe
	})
	return probe
}

// extend makes a lazy append carry the next one too, if that continues it. The receiver then runs
// Raft once for many entries. The leader could have sent the result itself, and the larger commit
// index holds for it, since accepting it accepts both.
func (m *message) extend(next *message) bool {
	a, b := m.raft, next.raft
	if !m.lazy || b.GetType() != pb.MsgApp || m.from != next.from || m.to != next.to {
		return false
	}
	if a.GetTerm() != b.GetTerm() {
		return false
	}
	end := a.GetIndex() + uint64(len(a.Entries))
	if end > b.GetIndex() {
		return false
	}
	if end < b.GetIndex() {
		return false
	}
	if !m.extended { // the slice is part of Raft's log
		m.extended = true
		a.Entries = slices.Clip(a.Entries)
	}
	if a.Entries, m.lazy = append(a.Entries, b.Entries...), next.lazy; b.GetCommit() > a.GetCommit() {
		a.Commit = b.Commit
	}
	return true
}

// decidingVoters returns the members of which each is a majority together with the leader. An entry is
// committed once a majority has accepted it in its own term (Raft paper, 5.4.2), and a follower
// reads the commit index only of an append that it accepts. So the append can announce the commit,
// unless the leader's own copy has yet to reach a disk.
func (m *member) decidingVoters() []uint64 {
	if m.store != nil {
		return nil
	}
	most := 3
	if voters := m.conf.GetVoters(); len(voters) <= most && m.votes(m.id) {
		return voters
	}
	return nil
}

// urgentReceivers returns the members that need the entry of some requests at once: their origins, and
// the voters that are furthest ahead, up to a majority.
func (m *member) urgentReceivers(requests []item) []uint64 {
	ids, lacking := append(make([]uint64, 0, 4), m.id), len(m.conf.GetVoters())/2
	for _, q := range requests {
		if !slices.Contains(ids, q.origin) {
			if ids = append(ids, q.origin); m.votes(q.origin) {
				lacking--
			}
		}
	}
	if lacking <= 0 {
		return ids
	}
	type voter struct{ id, match uint64 }
	others := make([]voter, 0, maxVoters)
	m.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if !p.IsLearner && !slices.Contains(ids, id) {
			others = append(others, voter{id, p.Match})
		}
	})
	slices.SortStableFunc(others, func(a, b voter) int { return cmp.Compare(b.match, a.match) })
	for _, v := range others[:min(lacking, len(others))] {
		ids = append(ids, v.id)
	}
	return ids
}

type ack struct {
	term, index uint64
	tick        int
}

// repeatsAck reports whether a message was already sent in this tick. Raft answers each notice of a
// commit with its last acknowledgement, which is a quarter of all messages.
func (m *member) repeatsAck(out *pb.Message) bool {
	if out.GetType() != pb.MsgAppResp || out.GetReject() {
		return false
	}
	last := m.lastAck
	m.lastAck = ack{out.GetTerm(), out.GetIndex(), m.ticks}
	return m.lastAck == last
}

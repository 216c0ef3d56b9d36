// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// With three voters, package raft sends eight messages per entry, and a follower learns of the
// commit only from the third message in sequence. This file reduces that to an append and its
// acknowledgement.

// postRaft sends a message from package raft, and drops, trims or delays it where that saves
// traffic. Raft tolerates lost and delayed messages.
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
		// If this follower and the leader form a majority, the follower's acceptance commits the
		// entry. So the append can already carry the new commit index.
		decides := slices.Contains(own.deciding, to)
		if decides && out.GetIndex()+uint64(len(out.Entries)) == own.index {
			// Drop an append that only announces this commit. The follower has learned of the
			// commit from the append that carried the entry.
			if len(out.Entries) == 0 && out.GetCommit() == own.index {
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

// probeBytes is the size from which an append is too large to be used as a probe.
const probeBytes = 4 << 10

// isLargeProbe reports whether out is a large append to a follower whose log position is unknown.
// Raft resends such a probe for every heartbeat response, which would flood a slow link. An append
// without entries finds the position just as well.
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

// extend merges the append next into the delayed append m if next directly continues it, and
// reports whether it did. The receiver then runs Raft once for many entries. This is safe because
// the leader could have sent the merged message itself. That message may carry the larger commit
// index, since accepting it means accepting both appends.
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
	// The slice belongs to Raft's log. Clip it, so that append makes a copy.
	if !m.extended {
		m.extended = true
		a.Entries = slices.Clip(a.Entries)
	}
	if a.Entries, m.lazy = append(a.Entries, b.Entries...), next.lazy; b.GetCommit() > a.GetCommit() {
		a.Commit = b.Commit
	}
	return true
}

// decidingVoters returns the voters that each form a majority together with the leader, so that an
// append to them can announce its own commit.
//
// An entry is committed once a majority has accepted it in its own term (Raft paper, section
// 5.4.2), and a follower reads the commit index only from an append that it accepts. This does not
// work with a disk, because the leader's own copy may not be durable yet.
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

// urgentReceivers returns the members to which the entry for a batch must be sent without delay.
// These are the members that submitted the requests, and enough of the most up-to-date voters to
// form a majority.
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

// repeatsAck reports whether out is an acknowledgement that was already sent in this tick. Raft
// answers each commit notification by repeating its last acknowledgement, which accounts for a
// quarter of all messages.
func (m *member) repeatsAck(out *pb.Message) bool {
	if out.GetType() != pb.MsgAppResp || out.GetReject() {
		return false
	}
	last := m.lastAck
	m.lastAck = ack{out.GetTerm(), out.GetIndex(), m.ticks}
	return m.lastAck == last
}

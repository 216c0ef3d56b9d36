// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"encoding/binary"
	"math"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"

	"lateral/internal/mutant"
)

// storage is the log. It makes snapshots on demand and keeps none.
type storage struct {
	*raft.MemoryStorage
	m            *member
	captured     map[uint64]capture // by index, until the messages are sent
	snapshotSent int                // tick
	mark         uint64             // the next compaction drops entries up to here
	sinceMark    int                // bytes
}

// A capture is the data of a snapshot.
type capture struct {
	now   int64
	state func([]byte) []byte
}

func (c capture) appendClock(b []byte) []byte { return binary.AppendUvarint(b, uint64(c.now)) }
func (c capture) append(b []byte) []byte      { return c.state(c.appendClock(b)) }

// Snapshot returns the header only. The state is encoded with the message, outside the member's
// goroutine, where it does not delay heartbeats.
func (s *storage) Snapshot() (*pb.Snapshot, error) {
	if s.m.Witness && s.m.clock != 0 { // before the first batch every state is empty
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	if s.captured == nil {
		s.captured = map[uint64]capture{}
	}
	s.captured[s.m.applied] = capture{s.m.now(), s.m.Machine.Snapshot()}
	return s.m.snapshotHeader(), nil
}

func (m *member) snapshotHeader() *pb.Snapshot {
	return &pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: new(m.applied), Term: new(m.appliedTerm), ConfState: proto.CloneOf(m.conf)}}
}

func (m *member) restore(s *pb.Snapshot) {
	r := reader{rest: s.GetData()}
	if now := r.number(); now != 0 {
		m.setClock(int64(now))
		m.hasData = true
	}
	must(r.err)
	must(m.Machine.Restore(r.rest))
	meta := s.GetMetadata()
	m.applied, m.appliedTerm, m.conf = meta.GetIndex(), meta.GetTerm(), meta.GetConfState()
	must(m.log.ApplySnapshot(m.snapshotHeader()))
	m.log.mark, m.log.sinceMark = 0, 0
	if mutant.Off(mutant.SnapshotLeavesRequestsInDoubt) {
		m.repeatSent()
		return
	}
	m.failSent("this member fell behind and was sent a snapshot")
}

// restoring returns the members that the leader has sent a snapshot and that have not confirmed it.
func (m *member) restoring() (ids []uint64) {
	m.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if p.State == tracker.StateSnapshot {
			ids = append(ids, id)
		}
	})
	return ids
}

func (m *member) retrySnapshots() {
	if mutant.Off(mutant.LostSnapshotIsResent) {
		return
	}
	if m.ticks-m.log.snapshotSent == snapshotTicks {
		for _, id := range m.restoring() {
			m.raft.ReportSnapshot(id, raft.SnapshotFailure)
		}
	}
}

// first returns the index of the oldest entry.
func (m *member) first() (index uint64) {
	if m.raft != nil {
		index, _ = m.log.FirstIndex()
	}
	return index
}

// last returns the term and the index of the last entry.
func (m *member) last() (term, index uint64) {
	if m.raft != nil {
		index, _ = m.log.LastIndex()
		term, _ = m.log.Term(index)
	}
	return term, index
}

// learnCommits commits the entries that peers have applied and that are in this log, while there is
// no leader to do so. Otherwise candidates could wait for the vote of a member that knows of its
// demotion: it refuses them if its log is longer, and cannot be elected itself.
func (m *member) learnCommits() {
	if mutant.Off(mutant.CommitsSpreadWithoutLeader) {
		return
	}
	for _, p := range m.peers {
		st := m.raft.BasicStatus()
		if st.Lead != 0 || p.group != m.group || p.Applied <= st.GetCommit() {
			continue
		}
		if term, err := m.log.Term(p.Applied); err == nil && term == p.AppliedTerm {
			// Package raft takes a commit index only from a leader's message.
			m.raft.Step(&pb.Message{Type: new(pb.MsgApp), From: new(m.id), To: new(m.id), Term: new(st.GetTerm()), Index: new(p.Applied), LogTerm: new(term), Commit: new(p.Applied)})
			m.raft.ForgetLeader()
		}
	}
}

func (m *member) unapplied() []*pb.Entry {
	_, last := m.last()
	if last == m.applied {
		return nil
	}
	entries, err := m.log.Entries(m.applied+1, last+1, math.MaxUint64)
	must(err)
	return entries
}

func isBatch(e *pb.Entry) bool { return e.GetType() == pb.EntryNormal && len(e.GetData()) > 0 }

// entryOverhead is about the memory of an entry without its data.
const entryOverhead = 160

func (m *member) apply(e *pb.Entry) {
	if e.GetTerm() > m.appliedTerm && !mutant.Off(mutant.FailoverRepeatsRequests) {
		m.repeatSent()
	}
	m.applied, m.appliedTerm = e.GetIndex(), e.GetTerm()
	m.log.sinceMark += len(e.GetData()) + entryOverhead
	switch {
	case e.GetType() == pb.EntryConfChange:
		change := &pb.ConfChange{}
		must(proto.Unmarshal(e.GetData(), change))
		m.conf = m.raft.ApplyConfChange(change)
		m.reviewDue = true
	case isBatch(e):
		now, replies := m.applyBatch(e)
		m.answer(replies)
		if own := m.requests.proposed; own.index == m.applied && own.term == m.appliedTerm {
			m.requests.proposed = proposal{}
			m.reply(own.reads)
		} else {
			m.setClock(now)
		}
	}
}

// applyBatch returns replies that are valid until its next call.
func (m *member) applyBatch(e *pb.Entry) (now int64, replies []item) {
	r := reader{rest: e.GetData()}
	clear(m.requests.applied)
	now, replies = int64(r.number()), r.items(m.requests.applied[:0])
	m.requests.applied = replies
	must(r.err)
	must(m.Machine.Apply(r.rest))
	return now, replies
}

// compact drops old entries. It keeps more while a snapshot is under way, whose receiver needs
// all entries after it.
func (m *member) compact() {
	s := m.log
	if s.sinceMark < m.keepLog || s.sinceMark < 64*m.keepLog && (len(m.restoring()) > 0 || m.keepsFor(s.mark)) {
		return
	}
	if s.mark != 0 {
		must(s.Compact(s.mark))
	}
	s.mark, s.sinceMark = m.applied, 0
}

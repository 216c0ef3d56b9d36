// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"fmt"
	"math"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"
)

// memoryLog is the log. It makes snapshots on demand and keeps none.
type memoryLog struct {
	*raft.MemoryStorage
	m         *member
	segments  []segment // of the applied entries, the oldest first
	openBytes int       // bytes of the applied entries after the last segment
}

// A segment is entries that are dropped together.
type segment struct {
	last  uint64
	bytes int
}

// Snapshot returns the header only; see sendSnapshot.
func (s *memoryLog) Snapshot() (*pb.Snapshot, error) {
	if s.m.Witness && s.m.clock != 0 { // before the first batch every state is empty
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	return s.m.snapshotHeader(), nil
}

func (m *member) snapshotHeader() *pb.Snapshot {
	return &pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: new(m.applied), Term: new(m.appliedTerm), ConfState: proto.CloneOf(m.conf)}}
}

// firstIndex returns the index of the oldest entry.
func (m *member) firstIndex() (index uint64) {
	if m.raft != nil {
		index, _ = m.log.FirstIndex()
	}
	return index
}

// lastEntry returns the term and the index of the last entry.
func (m *member) lastEntry() (term, index uint64) {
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

func (m *member) unapplied() []*pb.Entry { return m.entriesAfter(m.applied) }

func (m *member) entriesAfter(index uint64) []*pb.Entry {
	_, last := m.lastEntry()
	if last == index {
		return nil
	}
	entries, err := m.log.Entries(index+1, last+1, math.MaxUint64)
	must(err)
	return entries
}

func isBatch(e *pb.Entry) bool { return e.GetType() == pb.EntryNormal && len(e.GetData()) > 0 }

func isConfChange(e *pb.Entry) bool { return e.GetType() == pb.EntryConfChange }

func hasEffects(e *pb.Entry) bool {
	if !isBatch(e) {
		return false
	}
	r := newReader(e.GetData())
	r.Uvarint64()
	r.items(nil)
	return len(r.Rest) > 0
}

// entryOverhead is about the memory of an entry without its data.
const entryOverhead = 160

func (m *member) apply(e *pb.Entry) error {
	if e.GetTerm() > m.appliedTerm {
		m.retrySent()
	}
	if isConfChange(e) { // Raft may ask for a snapshot within this call, so conf and applied change after it
		change := &pb.ConfChange{}
		must(proto.Unmarshal(e.GetData(), change))
		m.conf = m.raft.ApplyConfChange(change)
		m.reconcileDue = true
	}
	m.applied, m.appliedTerm = e.GetIndex(), e.GetTerm()
	m.log.openBytes += len(e.GetData()) + entryOverhead
	if !m.current {
		m.progress++
	}
	if !isBatch(e) {
		return nil
	}
	now, replies, err := m.applyBatch(e)
	if err != nil {
		return err
	}
	m.noteExtended()
	m.completeRequests(replies)
	if own := m.requests.proposed; own.index == m.applied && own.term == m.appliedTerm {
		m.requests.proposed = proposal{}
		m.sendReplies(own.reads)
		m.reportCommitted(replies)
		m.startBatchDelay(&m.requests.queueDelay, own.size, len(m.requests.queue)+len(m.requests.unsent))
	} else if now > m.now() || !m.appliesLate(e) {
		m.setClock(now)
	}
	m.clockTerm = e.GetTerm()
	return nil
}

// appliesLate reports whether a batch has waited through a time without a leader, and this member's
// clock has counted that time from the clock of the same leader.
func (m *member) appliesLate(e *pb.Entry) bool {
	return e.GetIndex() <= m.loaded || (e.GetTerm() == m.clockTerm && e.GetTerm() < m.term)
}

// applyBatch returns replies that are valid until its next call.
func (m *member) applyBatch(e *pb.Entry) (now int64, replies []item, err error) {
	r := newReader(e.GetData())
	clear(m.requests.applied)
	now, replies = int64(r.Uvarint64()), r.items(m.requests.applied[:0])
	m.requests.applied = replies
	err = r.err()
	if err == nil {
		err = m.Machine.Apply(r.Rest)
	}
	if err != nil {
		return 0, nil, fmt.Errorf("log entry %d cannot be applied: %w", e.GetIndex(), err)
	}
	return now, replies, nil
}

// keepFactor times keepLog bounds the log that is kept for a member that catches up. One that
// falls further behind is slower than the writes, and more would not help it.
const keepFactor = 64

// compact drops old entries, except the last segment and those that a member still needs.
func (m *member) compact() {
	s := m.log
	if s.openBytes >= m.keepLog {
		s.segments, s.openBytes = append(s.segments, segment{m.applied, s.openBytes}), 0
	}
	for len(s.segments) > 1 {
		oldest := s.segments[0]
		if s.keptAfter(oldest) < keepFactor*m.keepLog && (m.witnessKeepsLogFor(oldest.last) || m.followerNeeds(oldest.last)) {
			return
		}
		must(s.Compact(oldest.last))
		s.segments = s.segments[1:]
	}
}

func (s *memoryLog) keptAfter(oldest segment) (bytes int) {
	for _, each := range s.segments {
		bytes += each.bytes
	}
	return bytes - oldest.bytes
}

// followerNeeds reports whether the leader has entries up to an index with which a member is
// catching up, or will once it has its snapshot.
func (m *member) followerNeeds(index uint64) (needs bool) {
	if !m.leads() {
		return false
	}
	first := m.firstIndex()
	m.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		has := p.Match
		if p.State != tracker.StateReplicate {
			has = p.Next - 1
		}
		if has < index && has+1 >= first && !m.linkEnded(id) {
			needs = true
		}
	})
	return needs
}

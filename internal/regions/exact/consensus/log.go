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

// memoryLog is the in-memory Raft log. It creates snapshots on demand instead of storing them.
type memoryLog struct {
	*raft.MemoryStorage
	m         *member
	segments  []segment // the applied entries, oldest segment first
	openBytes int       // bytes of the applied entries after the last segment
}

// A segment is a run of applied entries that compaction drops together.
type segment struct {
	last  uint64
	bytes int
}

// Snapshot returns only the snapshot's metadata. sendSnapshot transfers the data.
func (s *memoryLog) Snapshot() (*pb.Snapshot, error) {
	// A witness has no data to send, except before the first batch, when every member's state is
	// empty.
	if s.m.Witness && s.m.clock != 0 {
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	return s.m.snapshotHeader(), nil
}

func (m *member) snapshotHeader() *pb.Snapshot {
	return &pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: new(m.applied), Term: new(m.appliedTerm), ConfState: proto.CloneOf(m.conf)}}
}

// firstIndex returns the index of the oldest entry in the log.
func (m *member) firstIndex() (index uint64) {
	if m.raft != nil {
		index, _ = m.log.FirstIndex()
	}
	return index
}

// lastEntry returns the term and index of the newest entry in the log.
func (m *member) lastEntry() (term, index uint64) {
	if m.raft != nil {
		index, _ = m.log.LastIndex()
		term, _ = m.log.Term(index)
	}
	return term, index
}

// learnCommits advances the commit index while there is no leader to do so. An entry in this log is
// committed if a peer has announced that it applied the entry.
//
// Without this, an election could deadlock. Candidates that have not applied a voter's demotion
// still need its vote. That voter rejects them if its log is longer, and cannot be elected itself
// because it knows that it was demoted.
func (m *member) learnCommits() {
	for _, p := range m.peers {
		st := m.raft.BasicStatus()
		if st.Lead != 0 || p.group != m.group || p.Applied <= st.GetCommit() {
			continue
		}
		if term, err := m.log.Term(p.Applied); err == nil && term == p.AppliedTerm {
			// Package raft accepts a commit index only from a leader's message, so simulate such a
			// message and then forget its sender as leader.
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

// entryOverhead is the approximate memory of a log entry without its data, in bytes.
const entryOverhead = 160

// apply applies one committed entry, and completes the requests whose replies it contains.
func (m *member) apply(e *pb.Entry) error {
	if e.GetTerm() > m.appliedTerm {
		// Once an entry of a later term is committed, no more entries of earlier terms can commit.
		// Requests that are still unanswered therefore had no effect, and can be sent again.
		m.retrySent()
	}
	// Raft may request a snapshot from within ApplyConfChange, so update conf and applied only
	// after that call.
	if isConfChange(e) {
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
	m.completeRequests(replies)
	// If this member proposed the entry, send the replies that were waiting for its commit.
	// Otherwise set the local estimate of the group's clock to the entry's time, unless a stale
	// entry would set it back.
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

// appliesLate reports whether batch e is being applied long after it was written, so that its
// timestamp must not set the clock back. There are two cases: e was loaded from disk, or an
// election delayed e while this member's clock kept running from an earlier batch of the same term.
func (m *member) appliesLate(e *pb.Entry) bool {
	return e.GetIndex() <= m.loaded || (e.GetTerm() == m.clockTerm && e.GetTerm() < m.term)
}

// applyBatch applies the effects in e to the Machine, and returns the batch's time and replies. The
// replies are valid until the next call.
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

// keepFactor limits the log that is retained for a member that is catching up, as a multiple of
// keepLog. A member that falls further behind is slower than the incoming writes, so more log would
// not help it.
const keepFactor = 64

// compact drops old segments from the in-memory log. It keeps the newest segment, and segments that
// another member still needs.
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

// followerNeeds reports whether this member is the leader and a follower still needs entries up to
// index, either now or after it has received its snapshot.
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

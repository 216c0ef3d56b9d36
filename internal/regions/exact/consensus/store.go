// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"context"
	"fmt"
	"log/slog"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"lateral/internal/regions/exact/raftlog"
)

// A member with a disk runs Raft with asynchronous storage writes. Its log in memory changes at once,
// and each change is queued for the disk with the messages that depend on it: acknowledgements,
// its own among them, and votes. One write is under way at a time, and takes all that has gathered.
// A write that fails is repeated, and its messages wait.

const (
	slowTicks       = 40  // without progress of a write, after which the disk counts as slow
	rewriteTicks    = 10  // after which a failed write is repeated
	resnapshotTicks = 60  // the same, if it has a snapshot
	recompactTicks  = 200 // after which a failed compaction is repeated
	maxHeldMessages = 256 // for other members, per write; Raft repeats what is not answered
)

// A diskStore is the way from a member to its files.
type diskStore struct {
	files *raftlog.Log
	queue []raftlog.Update // not durable yet, the oldest first
	held  []heldMessages   // one for each of queue

	revision uint64 // of the last queued update; see seats.go
	durable  uint64 // the revision on the disk
	note     []byte // the last that was queued
	commit   uint64 // the same
	sealed   bool   // the last queued update has nothing that Raft relies on
	damage   string // that the files had at the start
	setAside bool   // the files are kept when they are replaced

	writing    int // how many updates of queue are being written
	progress   uint64
	advancedAt int // tick
	retryAt    int // tick
	slow       bool
	err        error // of the last write

	compacting bool
	compactAt  int   // tick
	compactErr error // of the last compaction
	baseSize   int64 // of the Machine, at the last snapshot
}

type heldMessages struct {
	raft     *raft.RawNode // they are void when the member has another
	messages []*pb.Message
}

// onDisk is what a member knows of the files of its present id.
type onDisk struct {
	hasFiles  bool // there are some. A learner has none before its first snapshot.
	hard      *pb.HardState
	lastBatch groupClock // according to the last batch in the log, applied or not
}

// persist queues what a Ready has for the disk, and takes its messages for the storage.
func (m *member) persist(rd *raft.Ready) (applied []*pb.Message) {
	mustSync := len(rd.Entries) > 0
	if !raft.IsEmptyHardState(rd.HardState) {
		voted := raft.MustSync(rd.HardState, m.hard, 0)
		mustSync, m.hard = mustSync || voted, rd.HardState
	}
	restored := !raft.IsEmptySnap(rd.Snapshot)
	if restored {
		m.lastBatch = m.clock
	}
	for _, e := range rd.Entries {
		if isBatch(e) {
			m.lastBatch = m.clockAt(int64(newReader(e.GetData()).Uvarint64()))
		}
	}
	switch {
	case restored:
		m.queueSnapshot(true)
	case mustSync && m.hasFiles:
		m.store.revision++
		m.queueUpdate(raftlog.Update{Entries: rd.Entries})
	}
	var dependent []*pb.Message
	rd.Messages = slices.DeleteFunc(rd.Messages, func(out *pb.Message) bool {
		switch out.GetType() {
		case pb.MsgStorageAppend:
			dependent = append(dependent, out.Responses...)
		case pb.MsgStorageApply:
			applied = out.Responses
		case pb.MsgVote: // the others can elect a candidate, which must not run in that term again
			dependent = append(dependent, out)
		default:
			return false
		}
		return true
	})
	m.sendWhenDurable(dependent)
	return applied
}

// sendWhenDurable delivers messages when all that is queued is durable.
func (m *member) sendWhenDurable(messages []*pb.Message) {
	s := m.store
	i := len(s.held) - 1
	if i < 0 || s.held[i].raft != m.raft {
		m.deliver(messages)
		return
	}
	for _, out := range messages {
		if out.GetTo() == m.id || len(s.held[i].messages) < maxHeldMessages {
			s.held[i].messages = append(s.held[i].messages, out)
		}
	}
}

func (m *member) deliver(messages []*pb.Message) {
	for _, out := range messages {
		if out.GetTo() == m.id {
			m.raft.Step(out)
		} else {
			m.postRaft(out)
		}
	}
}

// queueUpdate completes an update, and queues it.
func (m *member) queueUpdate(u raftlog.Update) {
	s := m.store
	u.Mark = raftlog.Mark{Term: m.hard.GetTerm(), Vote: m.hard.GetVote(), Commit: m.hard.GetCommit(), Revision: s.revision,
		Clock: m.lastBatch.at(m.monotonic()), Wall: m.Wall()}
	s.commit, s.sealed = u.Commit, false
	s.queue, s.held = append(s.queue, u), append(s.held, heldMessages{raft: m.raft})
}

// queueSnapshot queues a snapshot of the applied state. Unless it replaces the files, it only compacts them.
func (m *member) queueSnapshot(replaces bool) {
	s := m.store
	base := &raftlog.Base{Source: m.stored().Snapshot(), Replaces: replaces, SetsAside: s.setAside}
	base.Position = raftlog.Position{Snapshot: m.snapshotHeader().Metadata, PriorIndex: m.applied, PriorTerm: m.appliedTerm}
	if m.Witness { // it may be the only member that has applied entries
		base.PriorIndex = m.firstIndex() - 1
		base.PriorTerm, _ = m.log.Term(base.PriorIndex)
	}
	if replaces {
		s.revision++
	}
	m.hasFiles, s.setAside = true, false
	s.note, s.baseSize = m.encodeNote(), m.stored().Size()
	m.queueUpdate(raftlog.Update{Note: s.note, Entries: m.entriesAfter(base.PriorIndex), Base: base})
}

// flush starts a write, if there is something to write.
func (m *member) flush() {
	s := m.store
	if s == nil || s.writing > 0 || len(s.queue) == 0 || m.ticks < s.retryAt {
		return
	}
	if s.err != nil && slices.ContainsFunc(s.queue, replacesFiles) {
		m.requeueSnapshot()
	}
	updates := slices.Clip(s.queue)
	if len(updates) == 0 {
		return
	}
	s.writing, s.advancedAt = len(updates), m.ticks
	m.offload(func(context.Context) func() {
		n, compaction, err := s.files.Write(updates)
		return func() { m.finishWrite(n, compaction, err) }
	})
}

func replacesFiles(u raftlog.Update) bool { return u.Base != nil && u.Base.Replaces }

// requeueSnapshot follows a failed write of a snapshot; its Source cannot be read again. A new one takes
// the place of all that is queued.
func (m *member) requeueSnapshot() {
	s := m.store
	var waiting []*pb.Message
	for i, u := range s.queue {
		if s.held[i].raft == m.raft {
			waiting = append(waiting, s.held[i].messages...)
		}
		if u.Base != nil {
			s.setAside = s.setAside || u.Base.SetsAside
			s.compacting = s.compacting && u.Base.Replaces
		}
	}
	s.queue, s.held = nil, nil
	if !m.hasFiles { // the queue was that of an earlier id
		s.err, s.revision = nil, s.durable
		return
	}
	m.queueSnapshot(true)
	m.sendWhenDurable(waiting)
}

// finishWrite ends a write.
func (m *member) finishWrite(n int, compaction *raftlog.Compaction, err error) {
	s := m.store
	s.writing, s.err, s.slow = 0, err, m.ticks-s.advancedAt > slowTicks
	if err != nil {
		s.retryAt = m.ticks + rewriteTicks
		if slices.ContainsFunc(s.queue, replacesFiles) {
			s.retryAt = m.ticks + resnapshotTicks
		}
		return
	}
	for i, held := range s.held[:n] {
		if base := s.queue[i].Base; base != nil && !base.Replaces && compaction == nil { // it was overtaken
			s.compacting = false
		}
		if held.raft == m.raft {
			m.deliver(held.messages)
		}
	}
	s.durable = s.queue[n-1].Revision
	s.queue, s.held = slices.Delete(s.queue, 0, n), slices.Delete(s.held, 0, n)
	if compaction != nil {
		m.offload(func(ctx context.Context) func() {
			err := compaction.Run(ctx)
			return func() { m.finishCompaction(err) }
		})
	}
}

func (m *member) finishCompaction(err error) {
	s := m.store
	s.compacting, s.compactErr = false, err
	if err != nil {
		s.compactAt = m.ticks + recompactTicks
	}
}

// tickStore is called at each tick, when Raft has no Ready.
func (m *member) tickStore() {
	s := m.store
	if s == nil {
		return
	}
	if progress := s.files.Progress(); progress != s.progress {
		s.progress, s.advancedAt = progress, m.ticks
	}
	if s.writing > 0 && m.ticks-s.advancedAt > slowTicks {
		s.slow = true
	}
	switch {
	case !m.hasFiles, m.idClaim != nil, s.err != nil, len(s.queue) > s.writing && s.slow:
	case m.compactionDue():
		s.compacting = true
		m.queueSnapshot(false)
	default:
		m.sealLog()
	}
}

// compactionDue reports whether the files have twice the size of a new snapshot. With that
// snapshot they have three times its size.
func (m *member) compactionDue() bool {
	s := m.store
	hasBase := func(u raftlog.Update) bool { return u.Base != nil }
	if s.compacting || m.ticks < s.compactAt || slices.ContainsFunc(s.queue, hasBase) {
		return false
	}
	snapshot, logs := s.files.Size()
	needed := snapshot
	if size := m.stored().Size(); size < s.baseSize {
		needed = int64(float64(snapshot) * float64(size) / float64(s.baseSize))
	}
	if m.Witness {
		needed += int64(m.log.keptAfter(segment{}) + m.log.openBytes)
	}
	return snapshot+logs > 2*needed+int64(m.keepLog)
}

// sealLog writes a changed note, and follows the last update of a busy time with one that may be
// lost: damage to the last record cannot be told from a torn write.
func (m *member) sealLog() {
	s := m.store
	var u raftlog.Update
	if note := m.encodeNote(); !slices.Equal(note, s.note) {
		u.Note, s.note = note, note
	}
	idle := len(s.queue) == 0 && (!s.sealed || s.slow || s.commit != m.hard.GetCommit())
	if u.Note != nil || idle {
		m.queueUpdate(u)
		s.sealed = true
	}
}

// closeStore writes what is queued, when no write is under way or can begin. Nothing in the queue
// was acknowledged, so it is dropped if the last write has failed or its outcome is unknown.
func (m *member) closeStore() error {
	s := m.store
	if s == nil {
		return nil
	}
	defer s.files.Close()
	if s.writing > 0 || s.err != nil || m.ticks == 0 {
		return nil
	}
	if m.hasFiles && m.idClaim == nil {
		m.sealLog()
	}
	for len(s.queue) > 0 {
		n, _, err := s.files.Write(s.queue)
		if err != nil {
			return err
		}
		s.queue = s.queue[n:]
	}
	return nil
}

// awaitsDisk reports whether something that Raft relies on is not durable yet. A campaign would wait for it too.
func (m *member) awaitsDisk() bool { return m.store != nil && m.store.durable != m.store.revision }

// diskProblem says why this member cannot acknowledge writes in time, "" if it can.
func (m *member) diskProblem() string {
	switch s := m.store; {
	case s == nil:
	case s.err != nil:
		return fmt.Sprintf("its disk cannot be written (%v)", s.err)
	case s.slow:
		return fmt.Sprintf("its disk takes more than %v for a write", slowTicks*tickInterval)
	}
	return ""
}

// diskObstacle says which failing disk keeps this member from carrying out requests, "" if none does.
func (m *member) diskObstacle() string {
	const advice = "; no acknowledged write is lost, and the region goes on when the disk works"
	if m.store != nil && m.store.err != nil {
		return "this member acknowledges nothing, as " + m.diskProblem() + advice
	}
	failing := m.findPeer(func(p *peer) bool { return p.DiskFails && m.votes(p.id) })
	if failing == nil || m.hasMajority(func(p *peer) bool { return !p.DiskFails }) {
		return ""
	}
	return fmt.Sprintf("the majority needs %s, and %.500s%s", failing.name(), failing.Disk, advice)
}

// hasMajority reports whether most voters are reachable and match.
func (m *member) hasMajority(matches func(*peer) bool) bool {
	up := 0
	for _, id := range m.conf.GetVoters() {
		if p := m.peer(id); m.reachable(p) && matches(p) {
			up++
		}
	}
	return up > len(m.conf.GetVoters())/2
}

// transferOnDiskProblem passes the leadership on while this member's disk holds up the group. A leader applies
// only what is on its own disk, and so never gets to review.
func (m *member) transferOnDiskProblem() {
	if m.diskProblem() == "" || m.ticks < m.transferAt {
		return
	}
	sound := func(p *peer) bool { return p.id != m.id && p.Disk == "" }
	var to, best uint64
	m.raft.WithProgress(func(id uint64, _ raft.ProgressType, progress tracker.Progress) {
		p := m.peer(id)
		if progress.IsLearner || !m.reachable(p) {
			return
		}
		if sound(p) && !p.Witness && progress.Match > best {
			to, best = id, progress.Match
		}
	})
	if to != 0 && m.hasMajority(sound) {
		m.transferAt = m.ticks + 2*quorumTicks
		m.raft.TransferLeader(to)
	}
}

// A notice is an event for the log of the program.
type notice struct {
	level slog.Level
	text  string
}

func (m *member) notify(level slog.Level, format string, args ...any) {
	m.notices = append(m.notices, notice{level, fmt.Sprintf(format, args...)})
}

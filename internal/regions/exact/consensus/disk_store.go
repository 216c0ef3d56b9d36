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

// A member with a disk runs Raft with asynchronous storage writes. The in-memory log changes
// immediately. Each change is queued for the disk together with the messages that must wait until
// it is durable: votes and acknowledgements, including the member's acknowledgement to itself. Only
// one write is in progress at a time, and it takes everything that has been queued. A failed write
// is retried, and its messages keep waiting.

const (
	slowTicks       = 40  // time without write progress after which the disk counts as slow
	rewriteTicks    = 10  // delay before a failed write is retried
	resnapshotTicks = 60  // delay before a failed write that includes a snapshot is retried
	recompactTicks  = 200 // delay before a failed compaction is retried
	// maxHeldMessages limits the messages to other members that may wait for one update to become
	// durable. Further messages are dropped, and Raft sends them again.
	maxHeldMessages = 256
)

// A diskStore queues a member's updates and writes them to its files.
type diskStore struct {
	files *raftlog.Log
	queue []raftlog.Update // updates that are not durable yet, oldest first
	held  []heldMessages   // held[i] waits for queue[i] to become durable

	// revision of the last queued update; it grows with each update that Raft relies on
	revision uint64
	durable  uint64 // the revision on the disk
	note     []byte // the last queued diskNote, encoded
	commit   uint64 // the last queued commit index
	// sealed is set if the last queued update contains nothing that Raft relies on; see sealLog.
	sealed   bool
	damage   string // describes damage that was found in the files at startup
	setAside bool   // keep the old files as a backup when they are replaced

	writing    int // how many updates of queue are being written
	progress   uint64
	advancedAt int // tick at which the current write last made progress
	retryAt    int // earliest tick at which to retry a failed write
	slow       bool
	err        error // error of the last write

	compacting bool
	compactAt  int   // earliest tick of the next compaction
	compactErr error // error of the last compaction
	baseSize   int64 // result of Stored.Size when the last snapshot was taken
}

type heldMessages struct {
	// raft is the Raft instance that produced the messages. They are dropped if the member has
	// started a new instance since.
	raft     *raft.RawNode
	messages []*pb.Message
}

// onDisk describes the files that belong to the member's current Raft ID.
type onDisk struct {
	hasFiles bool // false for a learner until it receives its first snapshot
	hard     *pb.HardState
	// lastBatch is the group's clock as computed from the timestamp of the last batch in the log,
	// whether or not that batch is applied.
	lastBatch groupClock
}

// persist queues the snapshot, entries and hard state of rd for the disk. It removes the messages
// from rd that must wait for that write. It returns the messages to deliver once the committed
// entries have been applied.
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
	// Separate the messages that depend on the write from the messages that can be sent now.
	var dependent []*pb.Message
	rd.Messages = slices.DeleteFunc(rd.Messages, func(out *pb.Message) bool {
		switch out.GetType() {
		case pb.MsgStorageAppend:
			dependent = append(dependent, out.Responses...)
		case pb.MsgStorageApply:
			applied = out.Responses
		// Hold back a vote request until the new term is durable. The other voters alone can elect
		// this member, and after a restart it could otherwise campaign in the same term again.
		case pb.MsgVote:
			dependent = append(dependent, out)
		default:
			return false
		}
		return true
	})
	m.sendWhenDurable(dependent)
	return applied
}

// sendWhenDurable delivers messages once all queued updates are durable.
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

// queueUpdate adds the current hard state, revision and clocks to u, and queues it for the disk.
func (m *member) queueUpdate(u raftlog.Update) {
	s := m.store
	u.Mark = raftlog.Mark{Term: m.hard.GetTerm(), Vote: m.hard.GetVote(), Commit: m.hard.GetCommit(), Revision: s.revision,
		Clock: m.lastBatch.at(m.monotonic()), Wall: m.Wall()}
	s.commit, s.sealed = u.Commit, false
	s.queue, s.held = append(s.queue, u), append(s.held, heldMessages{raft: m.raft})
}

// queueSnapshot queues a snapshot of the applied state for the disk. If replaces is set, the
// snapshot supersedes the existing files. Otherwise it only compacts them.
func (m *member) queueSnapshot(replaces bool) {
	s := m.store
	base := &raftlog.Base{Source: m.stored().Snapshot(), Replaces: replaces, SetsAside: s.setAside}
	base.Position = raftlog.Position{Snapshot: m.snapshotHeader().Metadata, PriorIndex: m.applied, PriorTerm: m.appliedTerm}
	// A witness keeps its applied entries, because it may be the only member that has them.
	if m.Witness {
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

// flush starts writing the queued updates, unless a write is in progress or a retry is not due yet.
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

// requeueSnapshot replaces all queued updates with a new snapshot. It is needed after a snapshot
// write has failed, because a Source cannot be read twice.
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
	// If the current Raft ID has no files, the queued updates belonged to an earlier ID, and there
	// is nothing to write.
	if !m.hasFiles {
		s.err, s.revision = nil, s.durable
		return
	}
	m.queueSnapshot(true)
	m.sendWhenDurable(waiting)
}

// finishWrite handles the result of a disk write. On success, the first n queued updates are
// durable, and the messages that waited for them are delivered.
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
		// If this update asked for a compaction but Write returned none, a later snapshot has
		// superseded it.
		if base := s.queue[i].Base; base != nil && !base.Replaces && compaction == nil {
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

// tickStore detects a slow disk, and starts a compaction or seals the log when that is due. It is
// called at each tick, when Raft has no pending Ready.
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

// compactionDue reports whether the files have grown to more than twice the estimated size of a new
// snapshot, plus keepLog. While that snapshot is being written, disk usage therefore peaks at about
// three times its size.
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

// sealLog queues the diskNote if it has changed. After a burst of writes, it also queues one more
// update that is safe to lose. At startup, a damaged last record looks like a torn write and is
// discarded, so the last record should not be one that Raft relies on.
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

// closeStore writes the queued updates and closes the files. No write may be running or able to
// start. Nothing in the queue has been acknowledged, so the queue is dropped if the last write
// failed or its outcome is unknown.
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

// awaitsDisk reports whether an update that Raft relies on is not durable yet. A campaign would
// have to wait for that update too.
func (m *member) awaitsDisk() bool { return m.store != nil && m.store.durable != m.store.revision }

// diskProblem explains why this member's disk keeps it from acknowledging writes in time. It
// returns "" if the disk is healthy.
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

// diskObstacle describes a failing disk that keeps this member from serving requests, or returns ""
// if there is none. The disk is either this member's own, or belongs to a voter without which there
// is no majority.
func (m *member) diskObstacle() string {
	const advice = "; no acknowledged write is lost, and the region resumes when the disk works again"
	if m.store != nil && m.store.err != nil {
		return "this member acknowledges nothing, as " + m.diskProblem() + advice
	}
	failing := m.findPeer(func(p *peer) bool { return p.DiskFails && m.votes(p.id) })
	if failing == nil || m.hasMajority(func(p *peer) bool { return !p.DiskFails }) {
		return ""
	}
	return fmt.Sprintf("the majority needs %s, and %.500s%s", failing.name(), failing.Disk, advice)
}

// hasMajority reports whether a majority of the voters is reachable and satisfies matches.
func (m *member) hasMajority(matches func(*peer) bool) bool {
	up := 0
	for _, id := range m.conf.GetVoters() {
		if p := m.peer(id); m.reachable(p) && matches(p) {
			up++
		}
	}
	return up > len(m.conf.GetVoters())/2
}

// transferOnDiskProblem transfers the leadership away while this member's disk is slow or failing.
// reconcile cannot do this: it runs only when the whole log is applied, and a leader applies only
// what is on its own disk.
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

// A notice is a message that the member wants Group to write to the program's log.
type notice struct {
	level slog.Level
	text  string
}

func (m *member) notify(level slog.Level, format string, args ...any) {
	m.notices = append(m.notices, notice{level, fmt.Sprintf(format, args...)})
}

// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"context"
	"io"
	"log/slog"
	"math/rand/v2"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"lateral/internal/base/cache"
)

// A Machine is the replicated state machine. All times are milliseconds on the group's clock.
type Machine interface {
	// Begin starts a batch on a scratch copy of the state.
	Begin(now int64) Batch
	// Due reports whether a batch is needed even without requests, for example to expire keys.
	Due(now int64) bool
	// Slow reports whether the execution of a request may take long.
	Slow(request []byte) bool
	// Apply applies the effects of a committed batch. It must fail for effects that it does not
	// recognize, rather than guess their meaning.
	Apply(effects []byte) error
	// Snapshot captures the state.
	Snapshot() Source
	// Load returns a Loader that builds a new state from scratch. The current state stays in use
	// until Loader.Commit.
	Load() Loader
}

// A Source appends the next piece of a snapshot to b, and reports whether more pieces follow. A
// piece should be about PieceBytes long where possible. A Source may be called from any goroutine.
type Source func(b []byte) (_ []byte, more bool)

// PieceBytes is the size at which a Source should end a piece. It leaves some slack, so that a
// piece usually fits in one message even though its last element exceeds the limit.
const PieceBytes = partBytes - 2<<10

// A Loader builds a state from a snapshot.
type Loader interface {
	// Add loads the next piece, or several concatenated pieces. It does not retain the slice.
	Add(pieces []byte) error
	// Commit replaces the state of the Machine.
	Commit()
}

// A Batch executes requests in order. Each request sees the writes of the earlier requests.
type Batch interface {
	Execute(request []byte) (reply []byte, wrote bool)
	Effects() []byte // valid until the next Begin
}

// An Addr identifies a process.
type Addr uint64

// incarnationBits is the number of low bits in a Raft ID that distinguish the successive IDs of one
// process. The remaining bits hold its Addr.
const incarnationBits = 16

// AddrOf returns the address of a node.
func AddrOf(node cache.NodeID) Addr { return addrOf(uint64(node)) }

func addrOf(id uint64) Addr { return Addr(id >> incarnationBits) }

// Config describes a member.
type Config struct {
	Addr          Addr
	Host, Service string
	// number of processes needed to found the first group; 0 selects the rules in founding.go
	Founders   int
	Standalone bool // no other process can link with this one, so it founds a group alone
	Witness    bool // the member votes but holds no data; see witness.go
	Machine    Machine
	Wall       func() int64 // returns the wall clock, in Unix milliseconds
	// Peers returns the linked processes that take part in the group. unlinked is the name of a
	// known process that has no link, or "" if there is none.
	Peers func() (linked []Addr, unlinked string)
	// Remember stores the names of the other members. The next process with this host and service
	// receives them as Former. Remember must not block. It is nil if there is nowhere to store the
	// names.
	Remember func(names []string)
	Former   []string
	// Existed says that an earlier process with this host and service was in a group.
	Existed bool
	// Enter, if not nil, stores this member's Raft ID once the member is in a group. It must not
	// block. The next process with this host and service receives the stored ID in Ended, provided
	// that this process has certainly exited.
	Enter func(id uint64)
	Ended uint64
	Disk  *Disk // nil: all state is in memory
	// Expect, if not nil, hints that the next packet or request is due within microseconds. It is
	// called when a small number of clients each wait for one reply at a time. It must not block.
	Expect func()
}

// environment holds the dependencies and settings of a member that differ between Group and the
// simulator.
type environment struct {
	send func(to Addr, m *message)
	// sends the urgent messages that send has buffered, without waiting for the end of the step
	sendUrgent func()
	monotonic  func() time.Duration
	wakeAfter  func(time.Duration) // schedules a call of advance, replacing any call scheduled earlier
	// offload runs a job that may block on the disk in the background. The job returns a callback,
	// which then runs as an event of the member.
	offload func(work func(context.Context) (then func()))
	rand    *rand.Rand
	keepLog int // bytes of applied entries kept for members that lag
	// loggedReads is the size in bytes below which the reply to another member's read is included
	// in the log entry. That saves the leader a separate message.
	loggedReads int
}

const tickInterval = 50 * time.Millisecond

// Timeouts are counted in ticks, so that a process that was paused does not conclude that all its
// peers are dead.
const (
	leaderTicks       = 6   // silence after which a follower would vote for another member
	quorumTicks       = 10  // period in which a leader must hear from a majority
	announcementTicks = 8   // interval between announcements
	reachTicks        = 20  // silence after which a peer is unreachable
	settleTicks       = 20  // how long founders must have seen the same set of peers
	timeoutTicks      = 30  // time without a leader after which requests are rejected immediately
	replaceTicks      = 40  // silence after which a voter is replaced by a learner or removed
	abandonTicks      = 60  // time without a leader after which a group without data is abandoned
	requestTicks      = 100 // time after which a request fails
	dropTicks         = 300 // silence after which a learner is removed
)

// A member holds one process's state in the Raft group. It is not safe for concurrent use.
type member struct {
	Config
	environment
	id        uint64
	ticks     int
	preferred bool       // this member is a preferred leader; see Group.Prefer
	leaving   bool       // this member announces that it is leaving
	departure *departure // nil unless it has been told to leave
	quickOnly bool       // slow requests must not be executed in the current pass
	postponed bool       // a slow request was postponed because of quickOnly

	peers     []*peer // ordered by address
	linked    []Addr
	unlinked  string
	announced announcement
	detours   []relayRoute
	requests  requestState

	// a member that is still joining expects a leader to appear until this tick
	leaderNear    int
	received      uint64 // number of snapshot parts received
	progress      uint64 // see Group.Progress
	transferCount uint64

	store   *diskStore // nil without a disk
	places  []string   // Disk.Places of the process that last wrote the files
	blocked string     // why a failing disk blocks requests, or ""; updated at each tick
	entered uint64     // the last ID passed to Config.Enter
	notices []notice   // messages that Group has yet to log

	raftState
}

// raftState is the part of a member's state that is reset when it takes a new Raft ID.
type raftState struct {
	// hash of the IDs with which this member could found a group, or 0; see tryFound
	foundingHash      uint64
	foundingHashSince int

	// group is the ID of this member's group, or 0. replaces lists the earlier groups that
	// recoveries have superseded.
	group    uint64
	replaces []uint64
	raft     *raft.RawNode // nil outside a group
	log      *memoryLog
	conf     *pb.ConfState
	hasData  bool // the log has contained a batch of requests, even if they only read
	written  bool // the log has contained a batch that changed the state
	founder  bool
	failure  *failure // set if an entry or snapshot could not be applied
	// IDs of unreachable members that an operator has declared permanently gone
	forgotten []uint64
	arrival   incomingSnapshot
	transfers []*snapshotTransfer // outgoing snapshots; used only by the leader
	lag
	onDisk
	memberRecords map[uint64]memberRecord // what is known about the other members, by Raft ID
	resumed       bool                    // the state was loaded from the files of an earlier process
	idClaim       *idClaim                // not nil while a restarted process has yet to reclaim its Raft ID

	leader, term         uint64
	applied, appliedTerm uint64
	clock                groupClock
	clockTerm            uint64 // term of the last applied batch
	// index of the last entry that was loaded from an earlier process's files
	loaded uint64
	// set after a restart: a batch must be proposed, so that the log records how far the clock
	// advanced meanwhile
	clockDue bool

	leaderHeard  int // tick of the last contact with a leader
	leadsSince   int // tick at which the leader or this member's role last changed
	served       int // last tick at which this member was connected to a working leader
	campaignAt   int
	lastAck      ack
	reconcileDue bool // the leader must check whether the membership needs a change
	transferAt   int  // earliest tick of the next transfer of leadership
}

// groupClock is the offset of the group's time from this process's monotonic time. It is 0 until
// the first batch has set the clock.
type groupClock time.Duration

func (c groupClock) at(monotonic time.Duration) int64 {
	if c == 0 {
		return 0
	}
	return (time.Duration(c) + monotonic).Milliseconds()
}

func (m *member) now() int64 { return m.clock.at(m.monotonic()) }

func (m *member) setClock(ms int64) { m.clock = m.clockAt(ms) }

// clockAt returns a groupClock whose current reading is ms.
func (m *member) clockAt(ms int64) groupClock {
	return groupClock(time.Duration(ms)*time.Millisecond - m.monotonic())
}

func newMember(c Config, env environment) *member {
	if c.Witness {
		c.Machine = noState{}
	}
	return &member{Config: c, environment: env, id: uint64(c.Addr)<<incarnationBits | 1}
}

// must panics on a violated invariant, as package raft does. Group.stepLocked recovers the panic
// and stops the member.
func must(err error) {
	if err != nil {
		panic(err)
	}
}

var discardLogger = func() raft.Logger {
	l := slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug)
	l.SetOutput(io.Discard) // skips formatting
	return &raft.DefaultLogger{Logger: l}
}()

// start makes this member part of group. voters is the initial configuration of a newly founded
// group. If it is empty, the member joins an existing group and waits for the leader's snapshot.
func (m *member) start(group uint64, voters []uint64) {
	m.group, m.foundingHash, m.conf = group, 0, &pb.ConfState{Voters: voters}
	m.log = &memoryLog{MemoryStorage: raft.NewMemoryStorage(), m: m}
	if len(voters) > 0 {
		m.applied, m.appliedTerm, m.term = 1, 1, 1
		must(m.log.ApplySnapshot(m.snapshotHeader()))
		m.hard = &pb.HardState{Term: new(m.term), Commit: new(m.applied)}
		must(m.log.SetHardState(m.hard))
	}
	m.startRaft()
	if len(voters) > 0 && m.store != nil {
		m.lastBatch = m.clock
		m.queueSnapshot(true)
	}
}

func (m *member) startRaft() {
	var err error
	m.raft, err = raft.NewRawNode(&raft.Config{ID: m.id, Storage: m.log, Applied: m.applied, Logger: discardLogger,
		ElectionTick: quorumTicks, HeartbeatTick: 1, CheckQuorum: true, PreVote: true, StepDownOnRemoval: true,
		DisableProposalForwarding: true, MaxSizePerMsg: batchBytes, MaxInflightMsgs: 256, MaxInflightBytes: 1 << 20,
		AsyncStorageWrites: m.store != nil})
	must(err)
	m.leaderHeard, m.served, m.campaignAt = m.ticks, m.ticks, m.ticks+1+m.rand.IntN(leaderTicks)
}

func (m *member) leads() bool { return m.leader == m.id }

// tick advances the member's timers and does its periodic work.
func (m *member) tick() {
	m.ticks++
	m.linked, m.unlinked = m.Peers()
	m.route()
	m.tickStore()
	if m.raft != nil {
		m.guardRaftID()
	}
	m.mergeForgotten()
	m.dropStaleArrival()
	// Do the work of the member's current role: outside a group, leader, or follower.
	switch {
	case m.raft == nil:
		m.tryFound()
	case m.yieldsToOtherGroup():
		m.reset()
	case m.leads():
		m.raft.Tick()
		m.postponeElection()
		m.tickTransfers()
		m.transferFromWitness()
		m.transferOnDiskProblem()
		m.reconcileDue = true
	case m.shouldAbandonGroup(), m.witnessOutlivedGroup():
		m.reset()
	case m.survivesPartner():
		m.notify(slog.LevelInfo, "exact region continues without %s, which has exited; no acknowledged write is lost", m.missingVoters())
		m.recover()
	case m.idClaim != nil:
		m.tickClaim()
	default:
		m.tickElection()
	}
	// Update the state that peers and clients see, and time out requests.
	m.blocked = m.diskObstacle()
	m.measureLag()
	m.beginDeparture()
	m.announce()
	m.tickDeparture()
	m.rememberMembers()
	m.recordID()
	m.expireRequests()
}

// shouldAbandonGroup reports whether this member has no data, and has had no leader for
// abandonTicks.
func (m *member) shouldAbandonGroup() bool {
	if m.hasData {
		return false
	}
	return m.ticks-m.leaderHeard > abandonTicks
}

// tickElection runs the election timer. The timer in package raft cannot be seeded for
// deterministic tests, so only leaders call RawNode.Tick.
func (m *member) tickElection() {
	if m.leader != 0 && m.ticks-m.leaderHeard >= leaderTicks {
		m.raft.ForgetLeader()
	}
	if m.ticks >= m.campaignAt && !m.awaitsDisk() {
		m.learnCommits()
		m.raft.Campaign() // without effect on a learner
		// Back off more the longer there has been no leader.
		slow := min((m.ticks-m.leaderHeard)/8, quorumTicks)
		m.campaignAt = m.ticks + 1 + slow + m.rand.IntN(4+slow)
	}
}

func (m *member) postponeElection() {
	m.leaderHeard, m.campaignAt = m.ticks, m.ticks+leaderTicks+1+m.rand.IntN(4)
}

// receive handles a message from another process.
func (m *member) receive(msg *message) {
	switch {
	case msg.kind == kindAnnouncement:
		m.handleAnnouncement(msg.from, msg.group, msg.announcement)
		p := m.peerAt(addrOf(msg.from))
		p.direct, p.heardDirectly = true, m.ticks
		return
	case msg.kind == kindRelay:
		m.receiveRelayed(msg)
		return
	case msg.to != m.id, m.idClaim != nil:
		return
	}
	// Ignore a process that does not hold the Raft ID that it uses.
	from, holds := m.sender(msg)
	if !holds {
		return
	}
	// If this process is in no group, a Raft message means that a leader has added it to one.
	if m.raft == nil && msg.kind == kindRaft && m.mayJoin() {
		m.start(msg.group, nil)
	}
	if m.raft != nil && msg.group == m.group {
		m.dispatch(from, msg)
	}
}

// dispatch handles a message from a member of this group, according to its kind.
func (m *member) dispatch(from uint64, msg *message) {
	switch msg.kind {
	case kindRaft:
		m.receiveRaft(msg.raft)
	case kindRequests:
		m.requests.queue = append(m.requests.queue, msg.items...)
	case kindReplies:
		m.completeRequests(msg.items)
	case kindCommitted:
		m.noteCommitted(msg.items)
	case kindPart:
		m.receivePart(from, msg.part)
	case kindReceipt:
		m.receiveReceipt(from, msg.part)
	case kindBusy:
		if from == m.leader {
			m.postponeElection()
			m.requests.busyTerm = m.term
		}
	}
}

func (m *member) receiveRaft(in *pb.Message) {
	if in.GetType() == pb.MsgTimeoutNow {
		// Raft ignores a leadership transfer while a membership change is unapplied, so apply
		// committed entries first.
		m.advance()
		if m.raft == nil {
			return
		}
	}
	if m.lacksAcknowledged(in) {
		m.giveUpRaftID(slog.LevelWarn, "its files lack entries that it had acknowledged")
		return
	}
	// Step fails only for responses from removed members, so the error is ignored.
	m.raft.Step(in)
	switch in.GetType() {
	case pb.MsgApp, pb.MsgHeartbeat:
		if in.GetTerm() >= m.term {
			m.postponeElection()
			m.requests.awaitingAppend = false
		}
		if in.GetTerm() == m.requests.busyTerm {
			m.requests.busyTerm = 0
		}
	case pb.MsgHeartbeatResp:
		if p := m.peer(in.GetFrom()); p != nil {
			p.answered = m.ticks
		}
	}
}

// post sends msg to the member with Raft ID to, through a relay if necessary. A message to this
// member itself is handled immediately.
func (m *member) post(to uint64, msg *message) {
	msg.from, msg.to, msg.group = m.process(), to, m.group
	if to == m.id {
		m.dispatch(to, msg)
		return
	}
	addr := m.addrFor(to)
	if via, ok := m.detourTo(addr); ok {
		m.sendThrough(via, addr, msg)
	} else {
		m.send(addr, msg)
	}
}

// advance does all the work that ticks, messages and requests have made pending.
func (m *member) advance() {
	for {
		m.handleReady()
		m.forward()
		if !m.proposeNext() {
			m.flush()
			return
		}
	}
}

func (m *member) handleReady() {
	for m.raft != nil && m.raft.HasReady() {
		if err := m.processReady(m.raft.Ready()); err != nil {
			m.fail(err)
		}
	}
}

// processReady handles one raft.Ready. It stores the snapshot and entries, sends the messages, and
// applies the committed entries.
func (m *member) processReady(rd raft.Ready) error {
	if rd.SoftState != nil {
		m.leader, m.leadsSince = rd.Lead, m.ticks
	}
	if !m.leads() {
		m.transfers = nil
	}
	if !raft.IsEmptyHardState(rd.HardState) {
		m.term = rd.GetTerm()
	}
	if !raft.IsEmptySnap(rd.Snapshot) {
		if err := m.restore(rd.Snapshot); err != nil {
			return err
		}
	}
	must(m.log.Append(rd.Entries))
	m.noteEntries(rd.Entries)
	// With a disk, Raft uses asynchronous storage writes. Instead of a call of Advance, it then
	// expects the messages in applied once the committed entries have been applied.
	var applied []*pb.Message
	if m.store != nil {
		applied = m.persist(&rd)
	}
	for _, out := range rd.Messages {
		m.postRaft(out)
	}
	// Send now, so that peers can work while this member applies entries.
	if len(rd.Entries) > 0 {
		m.forward()
		m.sendUrgent()
	}
	for _, e := range rd.CommittedEntries {
		if err := m.apply(e); err != nil {
			return err
		}
	}
	if m.store == nil {
		m.raft.Advance(rd)
	}
	m.deliver(applied)
	m.compact()
	return nil
}

// noteEntries updates hasData, written and loaded. It must be called after each append to the log.
func (m *member) noteEntries(entries []*pb.Entry) {
	for _, e := range entries {
		m.hasData = m.hasData || isBatch(e)
		m.written = m.written || hasEffects(e)
		m.loaded = min(m.loaded, e.GetIndex()-1)
	}
}

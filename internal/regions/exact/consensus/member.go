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

	"lateral/cache"
)

// A Machine is the replicated state. Times are those of the group's clock, in ms.
type Machine interface {
	// Begin starts a batch on a scratch copy of the state.
	Begin(now int64) Batch
	// Due reports whether a batch without requests would have effects.
	Due(now int64) bool
	// Slow reports whether the execution of a request may take long.
	Slow(request []byte) bool
	// Apply fails for effects that it does not know, and never guesses at their meaning.
	Apply(effects []byte) error
	// Snapshot captures the state.
	Snapshot() Source
	// Load begins an empty state beside the present one.
	Load() Loader
}

// A Source appends the next piece of a snapshot, of about PieceBytes where it can, and reports
// whether more follow. It may be called by any goroutine.
type Source func(b []byte) (_ []byte, more bool)

// PieceBytes is the size at which a Source ends a piece. With its last element it usually fits one part.
const PieceBytes = partBytes - 2<<10

// A Loader builds a state from a snapshot.
type Loader interface {
	// Add takes the next piece, or several joined. It does not keep the bytes.
	Add(pieces []byte) error
	// Commit replaces the state of the Machine.
	Commit()
}

// A Batch executes requests in order, each on the result of the earlier ones.
type Batch interface {
	Execute(request []byte) (reply []byte, wrote bool)
	Effects() []byte // valid until the next Begin
}

// An Addr identifies a process.
type Addr uint64

const incarnationBits = 16

// AddrOf returns the address of a node.
func AddrOf(node cache.NodeID) Addr { return addrOf(uint64(node)) }

func addrOf(id uint64) Addr { return Addr(id >> incarnationBits) }

// Config describes a member.
type Config struct {
	Addr          Addr
	Host, Service string
	Founders      int  // processes that the first group needs; 0: see founding.go
	Standalone    bool // no other process can link with it, so it founds a group alone
	Witness       bool // see witness.go
	Machine       Machine
	Wall          func() int64 // ms since 1970
	// Peers returns the linked processes that take part, and the name of one that is known and
	// has no link, if any.
	Peers func() (linked []Addr, unlinked string)
	// Remember stores names for the next process with this host and service, which gets them as
	// Former. It must not block. It is nil if there is no place for them.
	Remember func(names []string)
	Former   []string
	// Existed says that an earlier process with this host and service was in a group.
	Existed bool
	// Enter stores the id with which this member is in a group. The next process with this host and
	// service gets it as Ended, if it is certain that this one has. It must not block, and may be nil.
	Enter func(id uint64)
	Ended uint64
	Disk  *Disk // nil: all state is in memory
	// Expect, if not nil, is called when a few clients wait for each answer, so that the next packet
	// or request is due within microseconds. It must not block.
	Expect func()
}

// environment is what differs between Group and the simulator.
type environment struct {
	send       func(to Addr, m *message)
	sendUrgent func() // sends what send has gathered, before the step ends
	monotonic  func() time.Duration
	wakeAfter  func(time.Duration) // has advance called, in place of an earlier such wish
	// offload runs work that waits for the disk, and then its result as an event of the member.
	offload func(work func(context.Context) (then func()))
	rand    *rand.Rand
	keepLog int // bytes of applied entries kept for members that lag
	// Replies of reads below this size go into the entry, which spares their origin a round trip.
	loggedReads    int
	version, needs int // see version.go
}

const tickInterval = 50 * time.Millisecond

// Timeouts count ticks, so a process that was paused does not take all others for dead.
const (
	leaderTicks       = 6   // of silence, after which a follower would vote for another member
	quorumTicks       = 10  // in which a leader must hear from a majority
	announcementTicks = 8   // between beacons
	reachTicks        = 20  // of silence, after which a peer is unreachable
	settleTicks       = 20  // for which founders must have seen the same peers
	timeoutTicks      = 30  // without a leader, after which requests are refused at once
	replaceTicks      = 40  // of silence, after which a voter is replaced
	snapshotTicks     = 200 // after which a whole snapshot that was written and is not confirmed is sent again
	abandonTicks      = 60  // without a leader, after which a group without data is given up
	requestTicks      = 100 // after which a request fails
	dropTicks         = 300 // of silence, after which a learner is removed
)

// A member is one process's part in the group. It is not safe for concurrent use.
type member struct {
	Config
	environment
	id        uint64
	ticks     int
	preferred bool       // as leader
	leaving   bool       // peers are told so
	departure *departure // nil unless it has been told to leave
	quickOnly bool       // slow requests are not to be executed now
	postponed bool       // there was one

	peers     []*peer // ordered by address
	linked    []Addr
	unlinked  string
	announced announcement
	detours   []relayRoute
	requests  requestState

	leaderNear    int    // tick until which a newcomer expects a leader
	received      uint64 // parts of snapshots
	progress      uint64 // grows while a member catches up, here or from here
	transferCount uint64

	store   *diskStore // nil without a disk
	places  []string   // of the process that last wrote to it
	blocked string     // diskObstacle at the last tick
	entered uint64     // the last id given to Enter
	notices []notice   // not logged yet

	raftState
}

// raftState is what a member loses with its id.
type raftState struct {
	foundingHash      uint64 // see beacon.View
	foundingHashSince int

	group     uint64
	replaces  []uint64
	raft      *raft.RawNode // nil outside a group
	log       *memoryLog
	conf      *pb.ConfState
	hasData   bool // a batch has been in the log
	written   bool // one with effects
	founder   bool
	failure   *failure // see recovery.go
	forgotten []uint64 // see forget.go
	arrival   incomingSnapshot
	transfers []*snapshotTransfer // of the leader
	lag
	onDisk
	memberRecords map[uint64]memberRecord // of the other members
	resumed       bool                    // from the files of a predecessor
	idClaim       *idClaim                // nil once it holds its seat

	leader, term         uint64
	applied, appliedTerm uint64
	extendedAt           uint64 // the last applied entry that touched extended data, or 0; see Extensible
	clock                groupClock
	clockTerm            uint64 // of the last applied batch
	loaded               uint64 // the last index that is from a predecessor's files
	clockDue             bool   // no batch has counted the time for which the group was stopped

	leaderHeard  int // tick
	leadsSince   int // tick
	served       int // last tick at which requests could be sent
	campaignAt   int
	lastAck      ack
	reconcileDue bool // the leader has to look at the membership
	transferAt   int  // earliest tick of the next transfer of leadership
}

// groupClock is the group's time minus the monotonic time; 0 before the first entry.
type groupClock time.Duration

func (c groupClock) at(monotonic time.Duration) int64 {
	if c == 0 {
		return 0
	}
	return (time.Duration(c) + monotonic).Milliseconds()
}

func (m *member) now() int64 { return m.clock.at(m.monotonic()) }

func (m *member) setClock(ms int64) { m.clock = m.clockAt(ms) }

// clockAt returns the clock that shows a time now.
func (m *member) clockAt(ms int64) groupClock {
	return groupClock(time.Duration(ms)*time.Millisecond - m.monotonic())
}

func newMember(c Config, env environment) *member {
	if c.Witness {
		c.Machine = noState{}
	}
	return &member{Config: c, environment: env, id: uint64(c.Addr)<<incarnationBits | 1}
}

// must stops the member at a violated invariant, as package raft does; see Group.Run.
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

// start enters a group. Without voters the member waits for the leader's snapshot.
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
		m.notify(slog.LevelInfo, "exact region goes on without %s, which has ended; no acknowledged write is lost", m.missingVoters())
		m.recover()
	case m.idClaim != nil:
		m.tickClaim()
	default:
		m.tickElection()
	}
	m.blocked = m.diskObstacle()
	m.measureLag()
	m.beginDeparture()
	m.announce()
	m.tickDeparture()
	m.rememberMembers()
	m.recordID()
	m.expireRequests()
}

// shouldAbandonGroup reports whether this member gives up a group that has neither data nor a leader.
func (m *member) shouldAbandonGroup() bool {
	if m.hasData {
		return false
	}
	return m.ticks-m.leaderHeard > abandonTicks
}

// tickElection is the election timer. That of package raft cannot be seeded, so only leaders tick it.
func (m *member) tickElection() {
	if m.leader != 0 && m.ticks-m.leaderHeard >= leaderTicks {
		m.raft.ForgetLeader()
	}
	if m.ticks >= m.campaignAt && !m.awaitsDisk() {
		m.learnCommits()
		m.raft.Campaign() // without effect on a learner
		slow := min((m.ticks-m.leaderHeard)/8, quorumTicks)
		m.campaignAt = m.ticks + 1 + slow + m.rand.IntN(4+slow)
	}
}

func (m *member) postponeElection() {
	m.leaderHeard, m.campaignAt = m.ticks, m.ticks+leaderTicks+1+m.rand.IntN(4)
}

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
	from, holds := m.sender(msg)
	if !holds {
		return
	}
	if m.raft == nil && msg.kind == kindRaft && m.mayJoin() {
		m.start(msg.group, nil)
	}
	if m.raft != nil && msg.group == m.group {
		m.dispatch(from, msg)
	}
}

// dispatch handles a message of a member of the group.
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
		m.advance() // Raft ignores the handover while a change of the membership is not applied
		if m.raft == nil {
			return
		}
	}
	if m.lacksAcknowledged(in) {
		m.giveUpRaftID(slog.LevelWarn, "its files lack entries that it had acknowledged")
		return
	}
	m.raft.Step(in) // fails only for answers of members that were removed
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

// advance does the work that ticks, messages and requests have caused.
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
	var applied []*pb.Message // tell Raft, with a disk, what Advance does without
	if m.store != nil {
		applied = m.persist(&rd)
	}
	for _, out := range rd.Messages {
		m.postRaft(out)
	}
	if len(rd.Entries) > 0 { // peers work on while this member applies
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

// noteEntries follows each append to the log.
func (m *member) noteEntries(entries []*pb.Entry) {
	for _, e := range entries {
		m.hasData = m.hasData || isBatch(e)
		m.written = m.written || hasEffects(e)
		m.loaded = min(m.loaded, e.GetIndex()-1)
	}
}

// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// This file lets a fixed set of voters agree on a single value, using go.etcd.io/raft.
//
// The decided value is the first non-empty entry of the Raft log. Each view has its own ballot, so
// the Raft configuration never changes, and the log never needs compaction. A Ballot has no timers
// either: package view decides when a host campaigns, and which requests it accepts.

// BallotState is the Raft state that a voter must store on disk before it sends a message.
type BallotState struct {
	Term    uint64        `json:"term"`
	Vote    uint64        `json:"vote,omitempty"`
	Entries []BallotEntry `json:"entries,omitempty"`
}

// BallotProgress summarizes a voter's Raft state. Voters exchange it to avoid campaigns that cannot
// succeed.
type BallotProgress struct {
	Term     uint64 `json:"term,omitempty"`
	LastTerm uint64 `json:"last_term,omitempty"` // the term of the last entry
	Entries  int    `json:"entries,omitempty"`
	HasValue bool   `json:"-"` // some entry has a value; only the voter itself needs this
}

// Progress returns the summary of s. s is nil for a voter that has not voted yet.
func (s *BallotState) Progress() (p BallotProgress) {
	if s == nil {
		return p
	}
	p.Term, p.Entries, p.HasValue = s.Term, len(s.Entries), s.hasValue()
	if p.Entries > 0 {
		p.LastTerm = s.Entries[p.Entries-1].Term
	}
	return p
}

func (s *BallotState) hasValue() bool {
	return slices.ContainsFunc(s.Entries, func(e BallotEntry) bool { return len(e.Value) > 0 })
}

// CompareLogs returns a positive number if p's log is more up to date than other's. Raft grants no
// vote to a candidate whose log is less up to date than the voter's.
func (p BallotProgress) CompareLogs(other BallotProgress) int {
	return cmp.Or(cmp.Compare(p.LastTerm, other.LastTerm), cmp.Compare(p.Entries, other.Entries))
}

// An BallotEntry is an entry of the Raft log.
type BallotEntry struct {
	Term  uint64 `json:"term"`
	Value []byte `json:"value,omitempty"`
}

// A BallotMessage goes from one voter to another. It may be lost.
type BallotMessage struct{ raft *pb.Message }

// DecodeBallotMessage is the inverse of BallotMessage.Encode.
func DecodeBallotMessage(b []byte) (BallotMessage, error) {
	m := new(pb.Message)
	if err := proto.Unmarshal(b, m); err != nil {
		return BallotMessage{}, err
	}
	switch m.GetType() {
	case pb.MsgVote, pb.MsgVoteResp, pb.MsgApp, pb.MsgAppResp:
		return BallotMessage{m}, nil
	}
	return BallotMessage{}, fmt.Errorf("a ballot has no message of type %v", m.GetType())
}

// Encode returns the message in Raft's format.
func (m BallotMessage) Encode() []byte {
	b, _ := proto.Marshal(m.raft) // a Raft message has no field that can be invalid
	return b
}

// To returns the ID of the receiving voter.
func (m BallotMessage) To() uint64 { return m.raft.GetTo() }

// IsRequest reports whether the message is a request from a campaigning voter, rather than a
// response.
func (m BallotMessage) IsRequest() bool { return !raft.IsResponseMsg(m.raft.GetType()) }

// A Ballot is one voter's instance of the vote. It is not safe for concurrent use.
type Ballot struct {
	self   uint64
	voters []uint64
	state  *BallotState // never modified; replaced on each change

	log      *raft.MemoryStorage
	raft     *raft.RawNode
	proposal []byte
	decided  []byte
	outbox   []BallotMessage
}

// firstBallotIndex is the index of the first log entry. Index 1 is the initial snapshot, which lists the
// voters.
const firstBallotIndex = 2

var discardLogger = &raft.DefaultLogger{Logger: slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug)}

// NewBallot returns the Ballot for the voter self. stored is the voter's saved BallotState, or nil if it has
// not voted yet.
func NewBallot(self uint64, voters []uint64, stored *BallotState) *Ballot {
	b := &Ballot{self: self, voters: voters, state: cmp.Or(stored, &BallotState{Term: 1})}
	b.restart()
	return b
}

// restart creates a new Raft node, as a follower, from b.state.
func (b *Ballot) restart() {
	one := new(uint64(1))
	b.log = raft.NewMemoryStorage()
	must(b.log.ApplySnapshot(&pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: one, Term: one, ConfState: &pb.ConfState{Voters: b.voters}}}))
	must(b.log.SetHardState(&pb.HardState{Term: new(b.state.Term), Vote: new(b.state.Vote), Commit: one}))
	for i, e := range b.state.Entries {
		must(b.log.Append([]*pb.Entry{{Index: new(uint64(firstBallotIndex + i)), Term: new(e.Term), Data: e.Value}}))
	}
	var err error
	b.raft, err = raft.NewRawNode(&raft.Config{ID: b.self, Storage: b.log, Applied: 1, Logger: discardLogger,
		ElectionTick: 10, HeartbeatTick: 1, DisableProposalForwarding: true, MaxSizePerMsg: 1 << 20, MaxInflightMsgs: 16})
	must(err)
}

// must panics on an error. It is used where only an in-memory log or a constant configuration could
// cause one.
func must(err error) {
	if err != nil {
		panic(err)
	}
}

// Campaign starts an election in a term higher than both this voter's term and seenTerm. Call it
// again to recover from lost messages. If this voter wins, it proposes the given value, unless the
// log already has one. The value may be nil.
func (b *Ballot) Campaign(seenTerm uint64, value []byte) {
	if seenTerm > b.state.Term {
		b.state = &BallotState{Term: seenTerm, Entries: b.state.Entries}
	}
	b.restart()
	b.proposal = value
	must(b.raft.Campaign())
	b.advance()
}

// Receive handles a message from another voter. Raft panics on a message that contradicts its log,
// which can happen after a disk was lost. Receive returns that panic as an error, so that the
// process survives.
func (b *Ballot) Receive(m BallotMessage) (err error) {
	defer func() {
		if failure := recover(); failure != nil {
			err = fmt.Errorf("a message contradicts the ballot: %v", failure)
			b.restart()
		}
	}()
	err = b.raft.Step(m.raft)
	b.advance()
	return err
}

// advance processes Raft's pending output: it updates the BallotState, queues the messages, and records
// the decided value.
func (b *Ballot) advance() {
	for b.raft.HasReady() {
		ready := b.raft.Ready()
		b.store(&ready)
		for _, m := range ready.Messages {
			b.outbox = append(b.outbox, BallotMessage{m})
		}
		for _, e := range ready.CommittedEntries {
			if len(b.decided) == 0 {
				b.decided = e.GetData()
			}
		}
		b.raft.Advance(ready)
		b.propose()
	}
}

func (b *Ballot) store(ready *raft.Ready) {
	if !ready.MustSync {
		return
	}
	must(b.log.Append(ready.Entries))
	next := *b.state
	if !raft.IsEmptyHardState(ready.HardState) {
		next.Term, next.Vote = ready.GetTerm(), ready.GetVote()
	}
	for _, e := range ready.Entries {
		next.Entries = append(slices.Clip(next.Entries[:e.GetIndex()-firstBallotIndex]), BallotEntry{e.GetTerm(), e.GetData()})
	}
	b.state = &next
}

func (b *Ballot) propose() {
	if b.proposal == nil || b.state.hasValue() || b.raft.BasicStatus().RaftState != raft.StateLeader {
		return
	}
	must(b.raft.Propose(b.proposal))
	b.proposal = nil
}

// State returns the state to store. The pointer changes whenever the state does, so callers can
// detect a change by comparing pointers.
func (b *Ballot) State() *BallotState { return b.state }

// TakeMessages removes and returns the outgoing messages. The caller must store BallotState before it
// sends them.
func (b *Ballot) TakeMessages() []BallotMessage {
	messages := b.outbox
	b.outbox = nil
	return messages
}

// Decided returns the decided value, which is empty until this voter has learned it.
func (b *Ballot) Decided() []byte { return b.decided }

// SPDX-License-Identifier: Apache-2.0

// Package ballot lets a fixed set of voters agree on one value, by go.etcd.io/raft.
//
// The value is the first entry of the log that is not empty. Each view has a ballot of its own, so Raft's
// configuration never changes, and its log needs no snapshot. A Ballot has no timer either: the rules of
// package view say when a host campaigns, and whose requests it takes.
package ballot

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// State is what a voter stores before it sends a message.
type State struct {
	Term    uint64  `json:"term"`
	Vote    uint64  `json:"vote,omitempty"`
	Entries []Entry `json:"entries,omitempty"`
}

// Progress is what voters need to know of each other in order not to campaign in vain.
type Progress struct {
	Term     uint64 `json:"term,omitempty"`
	LastTerm uint64 `json:"last_term,omitempty"` // of the last entry
	Entries  int    `json:"entries,omitempty"`
	HasValue bool   `json:"-"` // one of them has; only the voter itself needs that
}

// Progress returns that of a voter. s is nil if that has not voted yet.
func (s *State) Progress() (p Progress) {
	if s == nil {
		return p
	}
	p.Term, p.Entries, p.HasValue = s.Term, len(s.Entries), s.hasValue()
	if p.Entries > 0 {
		p.LastTerm = s.Entries[p.Entries-1].Term
	}
	return p
}

func (s *State) hasValue() bool {
	return slices.ContainsFunc(s.Entries, func(e Entry) bool { return len(e.Value) > 0 })
}

// CompareLogs is positive if p has the later log. Raft grants no vote to a candidate with an earlier log.
func (p Progress) CompareLogs(other Progress) int {
	return cmp.Or(cmp.Compare(p.LastTerm, other.LastTerm), cmp.Compare(p.Entries, other.Entries))
}

// An Entry is one of Raft's log.
type Entry struct {
	Term  uint64 `json:"term"`
	Value []byte `json:"value,omitempty"`
}

// A Message goes from one voter to another. It may be lost.
type Message struct{ raft *pb.Message }

// Decode is the inverse of Message.Encode.
func Decode(b []byte) (Message, error) {
	m := new(pb.Message)
	if err := proto.Unmarshal(b, m); err != nil {
		return Message{}, err
	}
	switch m.GetType() {
	case pb.MsgVote, pb.MsgVoteResp, pb.MsgApp, pb.MsgAppResp:
		return Message{m}, nil
	}
	return Message{}, fmt.Errorf("a ballot has no message of type %v", m.GetType())
}

// Encode returns the message in Raft's format.
func (m Message) Encode() []byte {
	b, _ := proto.Marshal(m.raft) // it has no field that can be invalid
	return b
}

// To returns the receiver.
func (m Message) To() uint64 { return m.raft.GetTo() }

// IsRequest reports whether the sender campaigns.
func (m Message) IsRequest() bool { return !raft.IsResponseMsg(m.raft.GetType()) }

// A Ballot is one voter's part. It is not safe for concurrent use.
type Ballot struct {
	self   uint64
	voters []uint64
	state  *State // replaced at each change

	log      *raft.MemoryStorage
	raft     *raft.RawNode
	proposal []byte
	decided  []byte
	outbox   []Message
}

// firstIndex follows the snapshot that has the voters.
const firstIndex = 2

var discardLogger = &raft.DefaultLogger{Logger: slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug)}

// New returns the part of a voter. stored is nil if that has not voted yet.
func New(self uint64, voters []uint64, stored *State) *Ballot {
	b := &Ballot{self: self, voters: voters, state: cmp.Or(stored, &State{Term: 1})}
	b.restart()
	return b
}

// restart makes Raft a follower with the stored state.
func (b *Ballot) restart() {
	one := new(uint64(1))
	b.log = raft.NewMemoryStorage()
	must(b.log.ApplySnapshot(&pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: one, Term: one, ConfState: &pb.ConfState{Voters: b.voters}}}))
	must(b.log.SetHardState(&pb.HardState{Term: new(b.state.Term), Vote: new(b.state.Vote), Commit: one}))
	for i, e := range b.state.Entries {
		must(b.log.Append([]*pb.Entry{{Index: new(uint64(firstIndex + i)), Term: new(e.Term), Data: e.Value}}))
	}
	var err error
	b.raft, err = raft.NewRawNode(&raft.Config{ID: b.self, Storage: b.log, Applied: 1, Logger: discardLogger,
		ElectionTick: 10, HeartbeatTick: 1, DisableProposalForwarding: true, MaxSizePerMsg: 1 << 20, MaxInflightMsgs: 16})
	must(err)
}

// must is for the errors of a log in memory and of a constant configuration.
func must(err error) {
	if err != nil {
		panic(err)
	}
}

// Campaign begins a term after its own and a given one, which also makes up for lost messages. The value is proposed
// unless the log has one already. It may be nil.
func (b *Ballot) Campaign(after uint64, value []byte) {
	if after > b.state.Term {
		b.state = &State{Term: after, Entries: b.state.Entries}
	}
	b.restart()
	b.proposal = value
	must(b.raft.Campaign())
	b.advance()
}

// Receive takes a message. Raft panics at one that contradicts its log, as after the loss of a disk, and
// that must not end the process.
func (b *Ballot) Receive(m Message) (err error) {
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

func (b *Ballot) advance() {
	for b.raft.HasReady() {
		ready := b.raft.Ready()
		b.store(&ready)
		for _, m := range ready.Messages {
			b.outbox = append(b.outbox, Message{m})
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
		next.Entries = append(slices.Clip(next.Entries[:e.GetIndex()-firstIndex]), Entry{e.GetTerm(), e.GetData()})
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

// State returns another pointer after each change.
func (b *Ballot) State() *State { return b.state }

// TakeMessages returns those that are to be sent, once State is stored.
func (b *Ballot) TakeMessages() []Message {
	messages := b.outbox
	b.outbox = nil
	return messages
}

// Decided returns the value, which is empty until this voter knows it.
func (b *Ballot) Decided() []byte { return b.decided }

// SPDX-License-Identifier: Apache-2.0

package raftlog

import (
	"bytes"

	pb "go.etcd.io/raft/v3/raftpb"
)

// A Mark is the part of the state that every update has.
type Mark struct {
	Term, Vote, Commit uint64 // Raft's HardState
	Revision           uint64 // of the member's choice
	Clock, Wall        int64  // two clocks at one moment
}

// An Update changes the state. Nothing in it may change until Write has returned.
type Update struct {
	Mark
	Note    []byte      // replaces the last, unless it is empty
	Entries []*pb.Entry // replace those from their first index on
	// Base, if not nil, lets everything before this update go. Note is then set, and Entries are all that count.
	Base *Base
}

// A Base is the state of the machine at one index.
type Base struct {
	Position
	// Source appends the next piece of the state. It is nil if there are none, and is read once.
	Source func(b []byte) (_ []byte, more bool)
	// Replaces says that the earlier updates do not lead to this state.
	Replaces bool
	// SetsAside keeps the files that are replaced, with the suffix ".old".
	SetsAside bool

	spent bool // Source has been read from
}

// A Position says where a snapshot belongs in the log.
type Position struct {
	Snapshot *pb.SnapshotMetadata
	// The entry before the first that is kept, which is at most that of the snapshot.
	PriorIndex, PriorTerm uint64
}

// State is what Open has found.
type State struct {
	Position // without a Snapshot if that is damaged
	Mark
	Note    []byte
	Entries []*pb.Entry
	// Damage names a damaged file. The other fields are then the state at some earlier time, or empty.
	Damage error
}

func (u *Update) append(b []byte) []byte {
	b = appendNumbers(b, u.Term, u.Vote, u.Commit, u.Revision, uint64(u.Clock), uint64(u.Wall))
	b = appendNumbers(appendBytes(b, u.Note), uint64(len(u.Entries)))
	for _, e := range u.Entries {
		b = appendBytes(appendNumbers(b, e.GetIndex(), e.GetTerm(), uint64(e.GetType())), e.GetData())
	}
	return b
}

// replay applies the updates of a record, and reports whether they were well-formed.
func (s *State) replay(record []byte) bool {
	for f := (&fields{Rest: record}); len(f.Rest) > 0; {
		mark := Mark{Term: f.Uvarint64(), Vote: f.Uvarint64(), Commit: f.Uvarint64(), Revision: f.Uvarint64()}
		mark.Clock, mark.Wall = int64(f.Uvarint64()), int64(f.Uvarint64())
		note := takeBytes(f)
		for n := f.Uvarint64(); n > 0; n-- {
			e := &pb.Entry{Index: new(f.Uvarint64()), Term: new(f.Uvarint64()), Type: new(pb.EntryType(f.Uvarint64()))}
			e.Data = bytes.Clone(takeBytes(f))
			if f.Bad != "" || !s.add(e) {
				return false
			}
		}
		if f.Bad != "" {
			return false
		}
		s.Mark = mark
		if len(note) > 0 {
			s.Note = bytes.Clone(note)
		}
	}
	return true
}

// add reports whether an entry follows or replaces one of the log.
func (s *State) add(e *pb.Entry) bool {
	if e.GetIndex() <= s.PriorIndex || e.GetIndex() > s.LastIndex()+1 {
		return false
	}
	s.Entries = append(s.Entries[:e.GetIndex()-s.PriorIndex-1], e)
	return true
}

// LastIndex returns the index at which the log ends.
func (s *State) LastIndex() uint64 { return s.PriorIndex + uint64(len(s.Entries)) }

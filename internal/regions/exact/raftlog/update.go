// SPDX-License-Identifier: Apache-2.0

package raftlog

import (
	"bytes"

	pb "go.etcd.io/raft/v3/raftpb"
)

// A Mark holds the fields that are stored with every update.
type Mark struct {
	Term, Vote, Commit uint64 // Raft's HardState
	Revision           uint64 // a version number of the stored state, chosen by the caller
	Clock, Wall        int64  // the group's clock and the wall clock, read at the same moment
}

// An Update is a change to the stored state. The caller must not modify it until Write has
// returned.
type Update struct {
	Mark
	Note    []byte      // the caller's metadata; if not empty, it replaces the stored note
	Entries []*pb.Entry // replace the stored entries from the first entry's index onwards
	// Base, if not nil, is a snapshot that allows all earlier updates to be discarded. Note must
	// then be set, and Entries must hold all entries that are to be kept.
	Base *Base
}

// A Base is a snapshot of the state machine at one log index.
type Base struct {
	Position
	// Source appends the next piece of the snapshot. It is nil if there are no pieces, and can be
	// consumed only once.
	Source func(b []byte) (_ []byte, more bool)
	// Replaces says that this state does not follow from the earlier updates, as with a snapshot
	// received from the leader.
	Replaces bool
	// SetsAside keeps the replaced files, with the suffix ".old", instead of deleting them.
	SetsAside bool

	spent bool // Source has been consumed
}

// A Position says where a snapshot belongs in the log.
type Position struct {
	Snapshot *pb.SnapshotMetadata
	// PriorIndex and PriorTerm identify the entry just before the first retained entry. PriorIndex
	// is at most the snapshot's index.
	PriorIndex, PriorTerm uint64
}

// State is the stored state that Open has loaded.
type State struct {
	Position // Snapshot is nil if the snapshot is damaged
	Mark
	Note    []byte
	Entries []*pb.Entry
	// Damage, if not nil, describes a damaged file. The other fields then hold an earlier state, or
	// are empty.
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

// add appends e to the log, replacing any entries at or after its index. It returns false if e
// would leave a gap, or is not after PriorIndex.
func (s *State) add(e *pb.Entry) bool {
	if e.GetIndex() <= s.PriorIndex || e.GetIndex() > s.LastIndex()+1 {
		return false
	}
	s.Entries = append(s.Entries[:e.GetIndex()-s.PriorIndex-1], e)
	return true
}

// LastIndex returns the index of the last entry.
func (s *State) LastIndex() uint64 { return s.PriorIndex + uint64(len(s.Entries)) }

// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"lateral/internal/regions/exact/raftlog"
	"lateral/internal/storage/vfs"
)

// A Disk says where a member persists its Raft state.
type Disk struct {
	FS  vfs.FS
	Dir string // must not be shared with another member
	// State, if not nil, is used instead of the Machine to write and load the snapshots on disk.
	State Stored
	// Places, if not nil, returns strings that identify where this process runs. A restarted
	// process must get the same strings, and a clone on another machine must get none of them while
	// this process runs. The result may be empty while there is no link. Places must not block.
	Places func() []string
}

// Stored is the part of a Machine that a Disk needs.
type Stored interface {
	Snapshot() Source
	Load() Loader
	// Size returns a number that is roughly proportional to the size of a snapshot.
	Size() int64
}

type unsized struct{ Machine }

func (unsized) Size() int64 { return 0 }

func (m *member) stored() Stored {
	if m.Disk.State == nil || m.Witness {
		return unsized{m.Machine}
	}
	return m.Disk.State
}

// A diskNote is the metadata that the files hold in addition to the Raft state and the Machine's
// state.
type diskNote struct {
	ID       uint64                  `json:"id"`
	Group    uint64                  `json:"group"`
	Replaces []uint64                `json:"replaces,omitempty"`
	Witness  bool                    `json:"witness,omitempty"`
	HasData  bool                    `json:"has_data,omitempty"`
	Written  bool                    `json:"written,omitempty"`
	Released bool                    `json:"released,omitempty"` // this member left, and was removed from the group
	Places   []string                `json:"places,omitempty"`
	RaftIDs  map[uint64]memberRecord `json:"seats,omitempty"`
}

func (m *member) encodeNote() []byte {
	if now := m.placesNow(); len(now) > 0 {
		m.places = now
	}
	text, err := json.Marshal(diskNote{ID: m.id, Group: m.group, Replaces: m.replaces, Witness: m.Witness, HasData: m.hasData,
		Written: m.written, Released: m.left() && m.isReleased(), Places: m.places, RaftIDs: m.memberRecords})
	must(err)
	return text
}

func (m *member) placesNow() []string {
	if m.Disk.Places == nil {
		return nil
	}
	return m.Disk.Places()
}

// open loads the member's files, if it has a disk. The member then has the state of the previous
// process, and starts to claim its Raft ID. If the files are damaged, the member starts in the
// failed state with whatever data could be read.
func (m *member) open() error {
	if m.Disk == nil {
		return nil
	}
	loader := m.stored().Load()
	files, state, err := raftlog.Open(m.Disk.FS, m.Disk.Dir, loader.Add)
	if err != nil {
		return err
	}
	m.store = &diskStore{files: files}
	if state == nil {
		return nil
	}
	var n diskNote
	if state.Note != nil {
		err = json.Unmarshal(state.Note, &n)
	}
	if err != nil {
		files.Close()
		return fmt.Errorf("%s: %w", m.Disk.Dir, err)
	}
	m.store.revision, m.store.durable = state.Revision, state.Revision
	// Resume only if the files contain a member, and that member had the same role: witness or data
	// holder.
	switch {
	case state.Note == nil:
	case n.Witness != m.Witness:
		m.store.setAside = true
		m.notify(slog.LevelWarn, "exact region starts as a new member, as Witness was changed; its files in %s will be renamed with the suffix .old", m.Disk.Dir)
	default:
		loader.Commit()
		m.resume(&n, state)
	}
	if state.Damage != nil {
		m.salvage(state.Damage)
	}
	return nil
}

// resume restores the member from the contents of its files, and starts Raft.
func (m *member) resume(n *diskNote, state *raftlog.State) {
	m.id, m.group, m.replaces = n.ID, n.Group, n.Replaces
	m.hasData, m.written = n.HasData, n.Written
	m.memberRecords, m.places = n.RaftIDs, n.Places
	m.idClaim = &idClaim{released: n.Released}
	m.resumed, m.hasFiles = true, true
	m.store.note, m.store.baseSize = state.Note, m.stored().Size()

	// Rebuild the in-memory log. It can begin before the snapshot, because a witness keeps applied
	// entries.
	m.conf, m.applied, m.appliedTerm = state.Snapshot.GetConfState(), state.Snapshot.GetIndex(), state.Snapshot.GetTerm()
	m.term, m.hard = state.Term, &pb.HardState{Term: new(state.Term), Vote: new(state.Vote), Commit: new(max(state.Commit, m.applied))}
	m.log = &memoryLog{MemoryStorage: raft.NewMemoryStorage(), m: m}
	prior := m.snapshotHeader()
	prior.Metadata.Index, prior.Metadata.Term = new(state.PriorIndex), new(state.PriorTerm)
	must(m.log.ApplySnapshot(prior))
	must(m.log.Append(state.Entries))
	must(m.log.SetHardState(m.hard))
	m.noteEntries(state.Entries)
	// Count the entries that are already applied, so that they are compacted later.
	for _, e := range state.Entries[:m.applied-state.PriorIndex] {
		m.log.openBytes += len(e.GetData()) + entryOverhead
	}

	// Advance the group's clock by the wall time that has passed since the last write.
	if state.Clock != 0 {
		passed := max(m.Wall()-state.Wall-1, 0) // subtract 1 ms because both times are rounded down
		m.setClock(state.Clock + passed)
		m.lastBatch, m.loaded, m.clockDue = m.clock, state.LastIndex(), true
	}
	m.startRaft()
	m.handleReady() // applies the entries that are known to be committed
}

// salvage keeps the readable part of damaged files for a recovery. The member may have lost votes
// and acknowledgements, so it must not use its Raft ID again.
func (m *member) salvage(damage error) {
	if m.raft != nil {
		m.applyTail()
		m.Ended = m.id
	}
	m.fail(damage)
	// A failed member normally waits dropTicks before it rejoins, in case the leader's snapshot
	// fails too. Damaged files are no sign of that, so backdate the failure to skip the wait.
	m.failure.tick -= dropTicks + 1
	m.store.damage = damage.Error()
}

// samePlace reports whether the files were written where this process runs.
func (m *member) samePlace() bool {
	return slices.ContainsFunc(m.placesNow(), func(place string) bool { return slices.Contains(m.places, place) })
}

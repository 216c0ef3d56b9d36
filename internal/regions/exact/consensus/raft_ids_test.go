// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"testing"
	"time"
)

// distinct fails unless all running processes read the counter as want and have distinct Raft ids.
func (w *world) distinct(t *testing.T, want uint64) {
	t.Helper()
	ids := map[uint64]bool{}
	for slot, p := range w.procs {
		if p == nil {
			continue
		}
		w.expectServing(t, slot, want)
		if ids[p.id] {
			t.Fatalf("two processes have the id %x", p.id)
		}
		ids[p.id] = true
	}
}

func TestCloneOfARunningMemberIsANewOne(t *testing.T) {
	for members := 1; members <= 3; members++ {
		w := onDisks(t, 1, members, members+1)
		original, id := w.procs[0], w.procs[0].id
		w.clone(0, members)
		w.places[members] = w.places[0]
		w.start(members)
		w.distinct(t, 1)
		if original.id != id {
			t.Errorf("with %d members, the original lost its Raft id to the clone", members)
		}
	}
}

func TestClonesStartTogether(t *testing.T) {
	for seed := range uint64(12) {
		members := 1 + int(seed%3)
		w := onDisks(t, seed, members, members+1)
		w.failAll()
		w.clone(0, members)
		w.places[members] = w.places[0]
		for _, slot := range w.rand.Perm(members + 1) {
			w.start(slot)
			w.run(w.upTo(100 * time.Millisecond))
		}
		w.distinct(t, 1)
	}
}

func TestCloneThatCannotSeeItsOriginal(t *testing.T) {
	w := onDisks(t, 1, 2, 3)
	w.cut[0][2], w.cut[2][0] = true, true
	w.cut[1][2] = true
	w.clone(0, 2) // the member is idle, so the cloned files are up to date
	w.places[2] = w.places[0]
	w.start(2)
	original := w.procs[0]
	for range 300 {
		w.run(10 * time.Millisecond)
		if holder := w.procs[1].peer(original.id); holder == nil || holder.addr() != original.Addr {
			t.Fatal("the original's Raft id no longer maps to its address")
		}
	}
	w.expect(t, 1, opIncr, 2)
}

// A clone must not form a quorum behind a partition, although each side then holds two of the three
// Raft ids.
func TestCloneBehindAPartitionMakesNoMajority(t *testing.T) {
	w := onDisks(t, 1, 3, 4)
	w.isolate(2, 3)
	w.clone(0, 3)
	w.run(2 * time.Second)
	w.start(3)
	w.run(10 * time.Second)
	w.expect(t, 0, opIncr, 2)
	w.refuses(t, 3, "another name, path or address")
	w.refuses(t, 2, "")
	w.isolate()
	w.distinct(t, 2)
}

func TestMovedMembersResumeWhenAllAreBack(t *testing.T) {
	w := onDisks(t, 1, 3, 3)
	w.failAll()
	w.places = [9]string{"a", "b", "c"}
	w.startAll()
	w.distinct(t, 1)
}

// A member restored from a backup and a member that was partitioned both lack a write, so they must
// not elect a leader together.
func TestBackupDoesNotVote(t *testing.T) {
	w := onDisks(t, 1, 3, 3)
	backup := w.disks[0].Clone()
	w.expect(t, 0, opIncr, 2)
	w.run(time.Second)
	w.isolate(2)
	w.run(2 * time.Second)
	w.expect(t, 0, opIncr, 3)
	w.failAll()
	w.disks[0] = backup
	w.isolate()
	w.start(0)
	w.start(2)
	w.run(10 * time.Second)
	w.refuses(t, 2, "")
	w.start(1)
	w.distinct(t, 3)
}

func TestLeaderNoticesAShortenedLog(t *testing.T) {
	w := onDisks(t, 1, 3, 3)
	l, p := w.leader(), w.follower(1)
	backup := w.disks[p.slot].Clone()
	w.expect(t, p.slot, opIncr, 2) // the member crashes before it can announce its new log position
	w.kill(p.slot)
	w.disks[p.slot] = backup
	for _, other := range []*process{l, w.follower(2)} {
		other.memberRecords[p.id] = memberRecord{}
	}
	w.start(p.slot)
	w.distinct(t, 2)
	if w.procs[p.slot].id == p.id {
		t.Error("the member kept its Raft id despite a shortened log")
	}
}

func TestChangeToWitnessDropsTheRaftID(t *testing.T) {
	w := newWorld(1, 3, 0).withDisks()
	w.witnesses = 1
	counted(t, w).run(time.Second)
	id := w.procs[2].id
	w.kill(2)
	w.witnesses = 0
	w.start(2)
	w.distinct(t, 1)
	if w.procs[2].id == id {
		t.Error("a full replica reused the Raft id from a witness's files")
	}
}

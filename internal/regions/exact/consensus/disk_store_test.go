// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"

	"lateral/internal/base/cache"
)

// onDisks starts a simulated Raft group of members processes with disks, and increments its counter
// to 1. slots is the total number of simulated hosts, including unused ones.
func onDisks(t *testing.T, seed uint64, members, slots int) *world {
	t.Helper()
	w := newWorld(seed, slots, 0).withDisks()
	if members == 1 {
		w.founders = 1
	}
	for slot := range members {
		w.start(slot)
	}
	w.run(4 * time.Second)
	w.expect(t, 0, opIncr, 1)
	w.run(time.Second)
	t.Cleanup(func() { w.reportFaults(t, seed) })
	return w
}

// expectServing fails unless w.procs[slot] becomes ready within 10 s and reads the replicated
// counter as want.
func (w *world) expectServing(t *testing.T, slot int, want uint64) {
	t.Helper()
	p := w.procs[slot]
	if !w.until(10*time.Second, func() bool { return p.serves() && p.unready() == "" }) {
		t.Fatalf("slot %d is not serving: %s%s", slot, p.problem(), p.unready())
	}
	w.expect(t, slot, opRead, want)
}

func (w *world) failAll() {
	for slot := range w.procs {
		w.powerFail(slot)
	}
}

// clone copies the disk and the recorded Raft id of one simulated host to another.
func (w *world) clone(from, to int) {
	w.disks[to], w.lastIDs[to] = w.disks[from].Clone(), w.lastIDs[from]
}

func TestRestartedMembersKeepTheirIdentity(t *testing.T) {
	for seed := range uint64(6) {
		n := 2 + int(seed%2)
		w := onDisks(t, seed, n, n)
		ids, group := w.lastIDs, w.procs[0].group
		w.failAll()
		for _, slot := range w.rand.Perm(n) {
			w.start(slot)
			w.run(w.upTo(20 * time.Second))
		}
		for slot, p := range w.procs {
			w.expectServing(t, slot, 1)
			if p.id != ids[slot] || p.group != group {
				t.Errorf("seed %d: slot %d has a different id or group after the restart", seed, slot)
			}
		}
	}
}

func TestMajorityContinuesAfterAJointStop(t *testing.T) {
	for off := range 3 {
		w := onDisks(t, 1, 3, 3)
		w.stopAll([]int{0, 1, 2}, 30*time.Millisecond)
		w.start((off + 1) % 3)
		w.start((off + 2) % 3)
		w.expectServing(t, (off+1)%3, 1)
	}
}

func TestFirstToStopWaitsForTheLast(t *testing.T) {
	w := onDisks(t, 1, 2, 2)
	w.handsOver(t, w.procs[0])
	w.expect(t, 1, opIncr, 2)
	if d := w.leave(w.procs[1]); !d.last || d.err != nil {
		t.Fatalf("departure = %+v, want the last member and no error", d)
	}
	w.start(0)
	w.run(time.Minute)
	w.refuses(t, 0, "waits for h1/s1, which may have later writes")
	if risk, err := w.procs[0].recoverable(); err != nil || !strings.Contains(risk, "only h1/s1 received") {
		t.Errorf("recoverable = %q, %v, want a warning about writes that only h1/s1 received", risk, err)
	}
	w.start(1)
	w.expectServing(t, 0, 2)
}

func TestRestartedMemberForgetsItsPartner(t *testing.T) {
	w := onDisks(t, 1, 2, 2)
	w.failAll()
	w.start(0)
	w.run(10 * time.Second)
	w.refuses(t, 0, "waits for h1/s1")
	w.procs[0].forget("h1/s1")
	w.expectServing(t, 0, 1)
	w.expect(t, 0, opIncr, 2)
	w.powerFail(0)
	w.startAll()
	w.expectServing(t, 1, 2)
}

func TestClockCountsTheOutage(t *testing.T) {
	w := onDisks(t, 1, 2, 2)
	w.failAll()
	w.run(time.Hour)
	w.startAll()
	w.expectServing(t, 0, 1)
	for _, p := range w.procs {
		if behind := p.Wall() - p.now(); behind < 0 || behind > 100 {
			t.Errorf("the group's clock is %d ms behind, want 0 to 100", behind)
		}
	}
}

func TestVoteOutlastsARestart(t *testing.T) {
	w := onDisks(t, 1, 3, 3)
	l := w.leader()
	term := l.term
	w.kill(l.slot)
	var voter *process
	for end := w.now + 5*time.Second; voter == nil && w.now < end; w.run(100 * time.Microsecond) {
		if next := w.leader(); next != nil {
			voter = w.procs[3-l.slot-next.slot]
		}
	}
	vote := voter.hard.GetVote()
	voter.jobs = nil // drop pending disk writes, including the new term's first entry
	w.powerFail(voter.slot)
	w.start(voter.slot)
	if got := w.procs[voter.slot].hard; got.GetTerm() <= term || got.GetVote() != vote {
		t.Errorf("the member voted for %x after term %d, but restarted with the hard state %v", vote, term, got)
	}
}

func TestAnswerWaitsForAMajorityOfDisks(t *testing.T) {
	w := onDisks(t, 1, 3, 3)
	l, origin := w.leader(), w.follower(1)
	w.slowDisks[l.slot], w.slowDisks[w.follower(2).slot] = time.Second, time.Second
	began := w.now
	w.expect(t, origin.slot, opIncr, 2)
	if took := w.now - began; took < time.Second {
		t.Errorf("answered after %v, with the write on one disk of three", took)
	}
}

func TestPairHealsWithoutDisks(t *testing.T) {
	for seed := range uint64(8) {
		w := newWorld(seed, 2, 0)
		w.recordsIDs = true
		counted(t, w)
		for want := uint64(2); want < 5; want++ {
			w.run(time.Second)
			slot := w.rand.IntN(2)
			w.expect(t, slot, opIncr, want)
			for range 1 + seed%2 { // the restarted process may crash again
				w.kill(slot)
				w.run(w.upTo(time.Second))
				w.start(slot)
			}
			w.expectServing(t, slot, want)
		}
		w.reportFaults(t, seed)
	}
}

func TestSurvivorThatWasBeingRemovedWaits(t *testing.T) {
	w := newWorld(1, 2, 0)
	w.recordsIDs = true
	counted(t, w)
	l, p := w.leader(), w.follower(1)
	p.leave()
	for end := w.now + time.Second; len(p.unapplied()) == 0 && w.now < end; {
		w.run(50 * time.Microsecond)
	}
	w.cut[l.slot][p.slot] = true // the leaving member never learns that its removal was committed
	p.leaving, p.departure = false, nil
	p.paused = w.now + time.Second
	w.run(100 * time.Millisecond)
	w.expect(t, l.slot, opIncr, 2)
	w.kill(l.slot)
	w.isolate()
	w.start(l.slot)
	w.run(20 * time.Second)
	if got, err := w.do(p.slot, opRead); err == nil {
		t.Errorf("the removed member read %d, want an error", got)
	}
}

func TestOneDiskOfTwoIsEnough(t *testing.T) {
	w := newWorld(1, 2, 0).withDisks()
	w.disks[1] = nil
	counted(t, w).run(time.Second)
	if st := w.procs[0].status(); !strings.Contains(strings.Join(st.Warnings, ""), "h1/s1 does not have Persist=true") {
		t.Errorf("warnings = %q, want one about h1/s1 lacking Persist", st.Warnings)
	}
	w.expect(t, 1, opIncr, 2)
	w.failAll()
	w.startAll()
	w.expectServing(t, 1, 2)
}

func TestDamagedMemberIsFilledFromItsPeer(t *testing.T) {
	for _, suffix := range []string{".log", ".snap"} {
		w := onDisks(t, 1, 2, 2)
		w.expect(t, 0, opIncr, 2)
		w.run(time.Second)
		old := w.procs[0].id
		w.failAll()
		if suffix == ".snap" {
			w.corrupt(0, suffix)
		} else {
			w.disks[0].Corrupt(diskDir+"/1.log", 600) // after the first record
			w.corrupted[0] = true
		}
		w.start(0)
		w.run(5 * time.Second)
		w.refuses(t, 0, diskDir+"/1"+suffix+" is damaged")
		if w.procs[0].id == old {
			t.Fatal("the member reused the id from its damaged files")
		}
		w.start(1)
		w.expectServing(t, 0, 2)
		w.run(time.Second)
		if _, kept := w.disks[0].Files()[diskDir+"/1"+suffix+".damaged"]; !kept {
			t.Errorf("files = %v, want the damaged file kept with the suffix .damaged", w.disks[0].Files())
		}
		w.failAll()
		w.startAll()
		w.expectServing(t, 0, 2)
	}
}

func TestDamagedSoleReplicaNeedsRecovery(t *testing.T) {
	w := onDisks(t, 1, 1, 1)
	w.kill(0)
	w.disks[0].Corrupt(diskDir+"/1.log", int64(w.lastRecords(t, 0)))
	w.corrupted[0] = true
	for range 2 {
		w.kill(0)
		w.start(0)
		w.run(time.Minute)
		w.refuses(t, 0, "is damaged")
	}
	w.chain = nil // disable the check for lost batches, which a forced recovery permits
	w.procs[0].recover()
	w.expectServing(t, 0, 1)
}

// lastRecords restarts a stopped process so that it appends to its log, kills it again, and returns
// an offset within the new records.
func (w *world) lastRecords(t *testing.T, slot int) int {
	w.start(slot)
	_, before := w.procs[slot].store.files.Size()
	w.expectServing(t, slot, 1)
	w.run(time.Second)
	w.kill(slot)
	return int(before) + 20
}

func TestFullDiskOfOneOfThree(t *testing.T) {
	w := onDisks(t, 1, 3, 3)
	l, p := w.leader(), w.follower(1)
	w.disks[l.slot].SetFailure(syscall.ENOSPC)
	w.expect(t, p.slot, opIncr, 2)
	w.expect(t, p.slot, opRead, 2) // succeeds only after a leader change
	if st := l.status(); !strings.Contains(l.unready(), "no space left") || !strings.Contains(st.Disk.Problem, "no space left") {
		t.Errorf("unready = %q, disk status = %+v; want both to report the full disk", l.unready(), st.Disk)
	}
	w.disks[l.slot].SetFailure(nil)
	w.expectServing(t, l.slot, 2)
}

func TestFullDiskOfOneOfTwoRefusesCommands(t *testing.T) {
	w := onDisks(t, 1, 2, 2)
	l, p := w.leader(), w.follower(1)
	w.disks[p.slot].SetFailure(syscall.ENOSPC)
	if _, err := w.do(l.slot, opIncr); !errors.Is(err, cache.ErrInDoubt) {
		t.Fatal(err)
	}
	w.refuses(t, l.slot, "no space left")
	w.refuses(t, p.slot, "no space left")
	w.disks[p.slot].SetFailure(nil)
	w.expectServing(t, p.slot, 2)
	w.failAll()
	w.startAll()
	w.expectServing(t, 0, 2)
}

func TestSnapshotThatDidNotFitIsWrittenWhole(t *testing.T) {
	w := onDisks(t, 1, 1, 2)
	w.ballast = 600 << 10
	w.disks[1].SetCapacity(300 << 10)
	w.start(1)
	w.run(10 * time.Second)
	if why := w.procs[1].unready(); !strings.Contains(why, "no space left") {
		t.Errorf("unready = %q, want it to report the full disk", why)
	}
	w.expect(t, 0, opIncr, 2)
	w.disks[1].SetCapacity(0)
	w.expectServing(t, 1, 2)
	w.failAll()
	w.startAll()
	w.expectServing(t, 1, 2)
}

func TestSlowDiskIsReported(t *testing.T) {
	w := onDisks(t, 1, 3, 3)
	l, p := w.leader(), w.follower(1)
	w.slowDisks[l.slot] = time.Minute
	w.expect(t, p.slot, opIncr, 2)
	w.expect(t, p.slot, opRead, 2) // succeeds only after a leader change
	if !strings.Contains(l.unready(), "takes more than 2s") || !strings.Contains(strings.Join(p.status().Warnings, ""), "takes more") {
		t.Errorf("unready = %q, peer's warnings = %q; want both to report the slow disk", l.unready(), p.status().Warnings)
	}
	w.slowDisks[l.slot] = 0
	w.run(time.Minute)
	w.expectServing(t, l.slot, 2)
}

func TestClientsShareOneSync(t *testing.T) {
	const clients, each = 16, 30
	w := onDisks(t, 1, 1, 1)
	answered, before := 0, w.disks[0].Syncs()
	var ask func(left int)
	ask = func(left int) {
		w.submit(w.procs[0], input{op: opIncr}, func(uint64, error) {
			answered++
			if left > 1 {
				w.after(w.upTo(300*time.Microsecond), func() { ask(left - 1) })
			}
		})
	}
	for range clients {
		ask(each)
	}
	w.until(time.Second, func() bool { return answered == clients*each })
	if syncs := w.disks[0].Syncs() - before; answered != clients*each || syncs > each*3/2 {
		t.Errorf("%d syncs for %d requests of %d clients, want all requests answered with at most 1.5 syncs per round", syncs, answered, clients)
	}
}

func TestFilesStaySmall(t *testing.T) {
	w := newWorld(1, 2, 0).withDisks()
	w.ballast, w.padding, w.keepLog = 400<<10, 10<<10, 1<<10
	counted(t, w)
	for want := uint64(2); want < 300; want++ {
		w.expect(t, 0, opIncr, want)
		if snapshot, logs := w.procs[1].store.files.Size(); snapshot+logs > int64(3*w.ballast) {
			t.Fatalf("%d bytes in snapshots and %d in logs, want at most three times the state's size", snapshot, logs)
		}
	}
	w.run(time.Second)
	if files := w.disks[1].Files(); len(files) != 2 {
		t.Errorf("files = %v, want one snapshot and one log", files)
	}
}

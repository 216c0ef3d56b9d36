// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

// counted starts all processes and increments the shared counter to 1.
func counted(t *testing.T, w *world) *world {
	t.Helper()
	w.startAll()
	w.run(3 * time.Second)
	w.expect(t, 0, opIncr, 1)
	w.run(time.Second)
	return w
}

func (w *world) expect(t *testing.T, slot int, op, want uint64) {
	t.Helper()
	if got, err := w.do(slot, op); got != want || err != nil {
		t.Fatalf("slot %d answers %d, %v; want %d", slot, got, err, want)
	}
}

func (w *world) refuses(t *testing.T, slot int, reason string) {
	t.Helper()
	began := w.now
	if _, err := w.do(slot, opIncr); !errors.Is(err, cache.ErrNoMajority) || !strings.Contains(err.Error(), reason) || w.now-began > tickInterval {
		t.Fatalf("slot %d: %v after %v; want %q at once", slot, err, w.now-began, reason)
	}
	st := w.procs[slot].status()
	if st.Advice != "" && (st.Advice == cache.AdviceRecover) != strings.Contains(st.Problem, "recover the region") {
		t.Fatalf("slot %d advises %q for %q", slot, st.Advice, st.Problem)
	}
}

func TestMajorityRestartsAndRecovery(t *testing.T) {
	w := counted(t, newWorld(1, 3, 3))
	if _, err := w.procs[0].recoverable(); err == nil {
		t.Fatal("a working group can be recovered")
	}
	w.unlinked = true
	w.isolate(0)
	w.start(1)
	w.start(2)
	w.run(time.Minute)
	w.refuses(t, 0, "missing: h1/s1, h2/s2")
	w.refuses(t, 1, "2 of the 3 processes")
	w.isolate()
	w.run(time.Minute)
	w.refuses(t, 1, "the group of h0/s0 has no leader")
	if _, err := w.procs[1].recoverable(); err == nil || !strings.Contains(err.Error(), "h0/s0 has newer data") {
		t.Fatalf("recovery at an empty member: %v, want an error that h0/s0 has newer data", err)
	}
	if risk, err := w.procs[0].recoverable(); err != nil || !strings.Contains(risk, "only h1/s1, h2/s2 received") {
		t.Fatalf("recoverable = %q, %v, want a warning about writes that only h1/s1 and h2/s2 received", risk, err)
	}
	w.procs[0].recover()
	w.run(time.Second)
	w.expect(t, 2, opIncr, 2)
}

// A late reply to an earlier attempt must not complete a retried request: the first attempt may
// only have read, while the retry writes.
func TestLateReplyDoesNotAnswerTheNextAttempt(t *testing.T) {
	w := counted(t, newWorld(1, 3, 3))
	origin, c := w.procs[(w.leader().slot+1)%3], &pendingRequest{done: func([]byte, error) {}}
	origin.submit(c)
	origin.forward()
	late := item{origin: origin.id, attempt: c.attempt}
	origin.retrySent()
	origin.forward()
	if origin.completeRequests([]item{late}); c.finished() {
		t.Error("the late reply was accepted")
	}
}

// A member forwards no request to a new leader until it has the term's first entry. That entry
// triggers a retry of all sent requests, so an earlier request would run twice.
func TestRequestWaitsForTheFirstEntryOfItsTerm(t *testing.T) {
	w := counted(t, newWorld(1, 3, 3))
	l, next, origin := w.leader(), w.follower(1), w.follower(2)
	held := w.now + 500*time.Millisecond
	next.send = func(to Addr, m *message) {
		if to != origin.Addr || m.raft.GetType() != pb.MsgApp || w.now > held {
			w.send(next, to, m)
		}
	}
	next.preferred = true
	w.until(time.Second, func() bool { return origin.leader == next.id })
	w.expect(t, origin.slot, opIncr, 2)
	w.run(time.Second)
	w.expect(t, l.slot, opRead, 2)
}

func TestRecoveryKeepsWhatTheSurvivorReceived(t *testing.T) {
	for _, n := range []int{2, 5} {
		w := counted(t, newWorld(1, n, n))
		l := w.leader()
		other := w.procs[(l.slot+1)%n]
		_, before := other.lastEntry()
		l.send = func(to Addr, m *message) {
			if n == 2 || m.raft.GetCommit() <= before { // with two voters, the append itself announces the commit
				w.send(l, to, m)
			}
		}
		w.submit(l, input{op: opIncr}, func(uint64, error) { clear(w.procs); w.procs[other.slot] = other })
		for last := before; last == before; _, last = other.lastEntry() {
			w.run(time.Microsecond)
		}
		w.cut[l.slot][other.slot] = true // the commit is not announced
		w.run(3 * time.Second)
		other.recover()
		w.expect(t, other.slot, opRead, 2)
	}
}

func TestTwoGroupsStopWhenTheyMeet(t *testing.T) {
	w := newWorld(1, 6, 3)
	w.unlinked = true
	w.isolate(0, 1, 2)
	counted(t, w).expect(t, 5, opIncr, 1)
	w.expect(t, 5, opIncr, 2)
	w.isolate()
	w.run(3 * time.Second)
	w.refuses(t, 0, "two groups")
	w.refuses(t, 5, "two groups")
	w.procs[5].recover()
	w.run(2 * time.Second)
	w.expect(t, 0, opRead, 2)
}

func TestFailoverWithinASecond(t *testing.T) {
	lab.Sequential(t)
	for seed := range uint64(100) {
		w := counted(t, newWorld(seed, 3, 3))
		slot, began := w.leader().slot, w.now
		w.isolate(slot)
		if w.expect(t, (slot+1)%3, opIncr, 2); w.now-began > time.Second {
			t.Errorf("seed %d: failover took %v of simulated time, want at most 1s", seed, w.now-began)
		}
	}
}

func TestVoters(t *testing.T) {
	for _, c := range []struct{ processes, hosts, voters, survives int }{{1, 1, 1, 0}, {2, 2, 2, 0}, {4, 2, 3, 0}, {9, 3, 3, 1}, {4, 4, 3, 1}, {6, 6, 5, 2}, {9, 9, 7, 3}} {
		for seed := range uint64(3) {
			w := newWorld(seed, c.processes, c.processes)
			w.hosts = c.hosts
			counted(t, w)
			for range 2 {
				l := w.leader()
				if st := l.status(); len(l.conf.GetVoters()) != c.voters || st.SurvivesHosts != c.survives {
					t.Fatalf("want %+v, got status %+v", c, st)
				}
				if c.survives > 0 { // crash the leader, so that any spare learner is promoted
					w.procs[l.slot] = nil
					w.run(4 * time.Second)
				}
			}
		}
	}
}

func TestNewcomerLearnsBeforeItVotes(t *testing.T) {
	w := counted(t, newWorld(1, 1, 1))
	w.procs = append(w.procs, nil)
	w.start(1)
	w.procs[1].send = func(to Addr, m *message) {
		if m.kind == kindAnnouncement {
			w.send(w.procs[1], to, m)
		}
	}
	w.run(2 * time.Second)
	w.expect(t, 0, opIncr, 2)
}

func TestRollingRestart(t *testing.T) {
	for seed := range uint64(20) {
		n := 2 + int(seed%2)
		w := counted(t, newWorld(seed, n, n))
		for slot, p := range slices.Clone(w.procs) {
			w.leave(p)
			w.start(slot)
			w.expect(t, slot, opIncr, uint64(slot+2))
		}
	}
}

func TestPreferredMemberLeads(t *testing.T) {
	w := counted(t, newWorld(1, 4, 4))
	for _, p := range w.procs {
		p.preferred = true
		if w.run(2 * time.Second); w.leader() != p {
			t.Fatalf("preferred slot %d is not the leader: %+v", p.slot, p.status())
		}
		p.preferred = false
	}
}

// A member that abandons its group rejoins with a new id. Under its old id, it would be told to
// commit entries that it no longer has.
func TestAbandoningMemberReturnsAsANewOne(t *testing.T) {
	w := newWorld(1, 3, 3)
	w.startAll()
	w.run(3 * time.Second)
	slot := (w.leader().slot + 1) % 3
	w.isolate(slot)
	w.run(5 * time.Second)
	w.isolate()
	w.run(2 * time.Second)
	w.expect(t, slot, opIncr, 1)
}

func TestCommitsSpreadWithoutALeader(t *testing.T) {
	w := counted(t, newWorld(1, 5, 5))
	l := w.leader()
	told, untold := w.procs[(l.slot+1)%5], w.procs[(l.slot+2)%5]
	_, before := untold.lastEntry()
	w.submit(l, input{op: opIncr}, func(uint64, error) {})
	l.send = func(to Addr, m *message) {
		if to != untold.Addr || m.raft.GetCommit() <= before {
			w.send(l, to, m)
		}
	}
	w.run(tickInterval)
	w.isolate(told.slot, untold.slot)
	if w.run(3 * time.Second); untold.applied != before+1 {
		t.Errorf("the member has applied entry %d, want %d like its peer", untold.applied, told.applied)
	}
}

// A learner and the leader are not a quorum, so the learner must not apply an entry that only they
// have.
func TestLearnerWaitsForTheCommit(t *testing.T) {
	w := counted(t, newWorld(1, 4, 4))
	l := w.leader()
	learner := w.procs[slices.IndexFunc(w.procs, func(p *process) bool { return !l.votes(p.id) })]
	_, before := learner.lastEntry()
	w.isolate(l.slot, learner.slot)
	w.submit(learner, input{op: opIncr}, func(uint64, error) {})
	w.run(2 * tickInterval)
	if _, last := learner.lastEntry(); last != before+1 {
		t.Fatalf("the learner's log ends at entry %d, want %d", last, before+1)
	}
	if learner.applied != before {
		t.Errorf("the learner has applied entry %d, which no other voter than the leader has", learner.applied)
	}
}

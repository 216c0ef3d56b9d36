// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestPartitionAtStart(t *testing.T) {
	w := newWorld(1, 5, 3)
	w.unlinked = true
	w.isolate(3, 4)
	counted(t, w).refuses(t, 4, "2 of the 3 processes")
	w.isolate()
	w.run(time.Second)
	w.expect(t, 4, opIncr, 2)
}

func TestNoFoundingWithAnUnlinkedMember(t *testing.T) {
	w := newWorld(1, 1, 1)
	w.startAll()
	w.procs[0].Peers = func() ([]Addr, string) { return nil, "10.0.0.9:57462" }
	w.run(5 * time.Second)
	w.refuses(t, 0, "a link to 10.0.0.9:57462")
}

func TestFoundersAgreeOnTheirSet(t *testing.T) {
	w := newWorld(1, 4, 3)
	w.noRelays = true
	counted(t, w).unlinked = true
	w.isolate(0)
	w.cut[0][1], w.cut[1][0] = false, false // only one of the three new processes sees the survivor
	clear(w.procs[1:])
	w.run(time.Second)
	w.startAll()
	w.run(10 * time.Second)
	if got, err := w.do(3, opRead); err == nil {
		t.Fatalf("a second group answers %d", got)
	}
}

func TestFoundingWithoutASetting(t *testing.T) {
	for _, c := range []struct {
		processes, hosts int
		forgets          bool
		refusal          string
	}{{1, 1, false, "no other host"}, {2, 1, false, "no other host"}, {2, 2, false, ""}, {2, 2, true, "2 of the 3"}, {3, 1, true, ""}, {7, 7, false, ""}} {
		w := newWorld(1, c.processes, 0)
		w.hosts = c.hosts
		w.startAll()
		for _, p := range w.procs {
			if c.forgets {
				p.Remember = nil
			}
		}
		if w.run(3 * time.Second); c.refusal != "" {
			w.refuses(t, 0, c.refusal)
		} else {
			w.expect(t, 0, opIncr, 1)
		}
	}
}

func TestRestartsBehindAPartitionFoundNothing(t *testing.T) {
	w := counted(t, newWorld(1, 7, 0))
	w.unlinked = true
	w.isolate(4, 5, 6)
	for range 2 {
		clear(w.procs[4:])
		w.startAll()
		w.run(time.Minute)
		w.refuses(t, 5, "waiting for h0/s0, h1/s1, h2/s2, h3/s3,")
	}
	w.records[6] = nil
	w.start(6)
	w.run(time.Minute)
	w.refuses(t, 6, "cannot form the group: waiting for h0/s0")
	w.expect(t, 0, opIncr, 2)
	w.isolate()
	w.run(time.Second)
	w.expect(t, 5, opRead, 2)
}

// Restarted former members do not form a second group while the current members are unreachable.
// That holds even for the first two, which never shared a group with the current members.
func TestRecordsLeadToTheLivingGroup(t *testing.T) {
	w := newWorld(1, 6, 0)
	w.start(0)
	for slot := 1; slot < 6; slot++ {
		w.start(slot)
		if w.run(3 * time.Second); slot > 1 {
			w.leave(w.procs[slot-2])
		}
		w.expect(t, slot, opIncr, uint64(slot))
		w.run(time.Second)
	}
	w.unlinked = true
	w.isolate(4, 5)
	for slot := range 4 {
		w.start(slot)
		if w.run(5 * time.Second); w.procs[slot].raft != nil {
			t.Fatalf("%d former members formed a second group", slot+1)
		}
	}
}

func TestAllRestart(t *testing.T) {
	w := counted(t, newWorld(1, 4, 0))
	w.leave(w.procs[3])
	w.run(2 * time.Second)
	restart := func(n int) {
		clear(w.procs)
		for slot := range n {
			w.start(slot)
		}
		w.run(3 * time.Second)
	}
	restart(3)
	w.expect(t, 0, opIncr, 1)
	restart(2)
	w.refuses(t, 0, "waiting for h2/s2,")
	if risk, err := w.procs[0].recoverable(); err != nil || !strings.Contains(risk, "starts empty") {
		t.Fatalf("recoverable = %q, %v, want a warning that the region starts empty", risk, err)
	}
	w.procs[0].recover()
	w.run(2 * time.Second)
	restart(2)
	w.expect(t, 1, opIncr, 1)
}

func TestRecordOutlastsAnIncompleteView(t *testing.T) {
	for _, snapshots := range []bool{false, true} {
		w := newWorld(1, 3, 0)
		w.noRelays = true
		l := counted(t, w).leader()
		slot, third := (l.slot+1)%3, (l.slot+2)%3
		before := w.records[slot]
		w.unlinked, w.cut[slot][third], w.cut[third][slot] = true, true, true
		w.start(slot)
		l.send = func(to Addr, m *message) {
			if snapshots || m.raft.GetSnapshot() == nil {
				w.send(l, to, m)
			}
		}
		if w.run(2 * time.Second); w.procs[slot].raft == nil || len(before) != 2 || !slices.Equal(w.records[slot], before) {
			t.Errorf("snapshots %t: the member record %v became %v, want a joined member with both names kept", snapshots, before, w.records[slot])
		}
	}
}

func TestSurvivorOfAnEndedGroup(t *testing.T) {
	w := counted(t, newWorld(1, 4, 0))
	w.unlinked = true
	w.isolate(3)
	w.run(time.Minute) // the group removes the isolated member
	clear(w.procs[:3])
	counted(t, w).isolate()
	w.run(3 * time.Second)
	w.refuses(t, 3, "restart this process")
	if st := w.procs[0].status(); len(st.Warnings) != 1 || !strings.Contains(st.Warnings[0], "h3/s3 has the data of another group") {
		t.Errorf("status = %+v, want one warning that h3/s3 has another group's data", st)
	}
	w.start(3)
	w.expect(t, 3, opIncr, 2)
}

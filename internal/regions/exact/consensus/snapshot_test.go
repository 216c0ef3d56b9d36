// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"errors"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

// slowSnapshotWorld returns a simulated group of n members with the counter at 1, and one unused
// host. Sending a snapshot to that host takes about 20 s.
func slowSnapshotWorld(t *testing.T, n int) *world {
	t.Helper()
	w := newWorld(1, n+1, n)
	w.keepLog, w.padding = 16<<10, 1000
	for slot := range n {
		w.start(slot)
	}
	w.run(3 * time.Second)
	w.expect(t, 0, opIncr, 1)
	w.bandwidth, w.ballast, w.snapshots = 200e3, 4<<20, 0
	return w
}

// writeSteadily increments the counter at the given interval for the rest of the simulation.
func (w *world) writeSteadily(p *process, every time.Duration) {
	w.submit(p, input{op: opIncr}, func(_ uint64, err error) {
		if err != nil {
			w.fault("slot %d: %v", p.slot, err)
		}
	})
	w.after(every, func() { w.writeSteadily(p, every) })
}

func TestBusyGroupSendsOneSnapshot(t *testing.T) {
	w := slowSnapshotWorld(t, 2)
	w.writeSteadily(w.leader(), 50*time.Millisecond)
	w.start(2)
	p := w.procs[2]
	w.run(10 * time.Second)
	if why := p.unready(); !strings.Contains(why, "receiving a copy") || !strings.Contains(w.leader().pendingMembers(), "h2/s2") {
		t.Errorf("unready: %q; pending: %q; want both to report the joining member", why, w.leader().pendingMembers())
	}
	if _, err := w.do(2, opIncr); !errors.Is(err, cache.ErrLoading) {
		t.Errorf("a command during the snapshot transfer: %v, want ErrLoading", err)
	}
	before := p.progress
	if !w.until(20*time.Second, func() bool { return p.unready() == "" }) || !p.votes(p.id) || p.progress == before {
		t.Fatalf("the new member did not progress to a ready voter: %+v", p.status())
	}
	if w.snapshots != 1 {
		t.Errorf("%d snapshots were taken, want 1", w.snapshots)
	}
	w.run(time.Second)
	if n := len(w.leader().log.segments); n > 2 {
		t.Errorf("the leader still keeps %d segments of the log, want at most 2", n)
	}
	w.reportFaults(t, 1)
}

func TestSnapshotOutlastsLostParts(t *testing.T) {
	w := slowSnapshotWorld(t, 2)
	w.start(2)
	l, parts := w.leader(), 0
	l.send = func(to Addr, m *message) {
		parts += int(bit(m.kind == kindPart))
		if m.kind != kindPart || parts%7 != 0 {
			w.send(l, to, m)
		}
	}
	if !w.until(time.Minute, w.allServe) || w.snapshots != 1 {
		t.Fatalf("%d snapshots, want 1 and all members serving; status: %+v", w.snapshots, w.procs[2].status())
	}
	w.expect(t, 2, opRead, 1)
	w.reportFaults(t, 1)
}

func TestSnapshotEndsWithItsLink(t *testing.T) {
	w := slowSnapshotWorld(t, 2)
	w.start(2)
	w.run(5 * time.Second)
	l := w.leader()
	w.unlinked = true
	w.isolate(2)
	w.run(4 * time.Second)
	if len(l.transfers) != 0 {
		t.Error("the transfer outlasts its link")
	}
	w.isolate()
	if !w.until(30*time.Second, w.allServe) {
		t.Fatalf("not all members serve after reconnecting: %+v", w.procs[2].status())
	}
}

func TestSlowLinkHoldsCommandsAndLeavesNoneInDoubt(t *testing.T) {
	lab.Slow(t)
	w := counted(t, newWorld(1, 3, 3))
	l := w.leader()
	slow := w.procs[(l.slot+1)%3]
	w.bandwidth, w.padding = 100e6, 100<<10
	w.throttled[slow.slot] = 2e6
	w.writeSteadily(l, 5*time.Millisecond)
	answered, refused := 0, 0
	for range 50 {
		w.submit(slow, input{op: opIncr}, func(_ uint64, err error) {
			switch {
			case err == nil:
				answered++
			case errors.Is(err, cache.ErrLoading):
				refused++
			default:
				t.Errorf("request at %v: %v, want success or ErrLoading", w.now, err)
			}
		})
		w.run(200 * time.Millisecond)
	}
	if answered == 0 || refused == 0 || !strings.Contains(slow.unready(), "catching up") {
		t.Errorf("%d answered, %d refused; unready: %q; want some of each, and the member catching up", answered, refused, slow.unready())
	}
	w.reportFaults(t, 1)
}

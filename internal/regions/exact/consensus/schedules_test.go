// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"flag"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
)

var (
	rounds    = flag.Uint64("rounds", lab.Count[uint64](100, 200), "number of simulated schedules")
	firstSeed = flag.Uint64("seed", 0, "seed of the first schedule")
)

func TestMain(m *testing.M) {
	lab.CollectRarely()
	m.Run()
}

// schedule runs clients under random faults, which may begin before the group has formed. It then
// stops the faults and checks availability and linearizability.
func schedule(seed uint64) *world {
	n := []int{3, 3, 3, 3, 2, 4, 4, 5}[seed%8]
	w := newWorld(seed, n, n)
	w.hosts, w.keepLog = max(2, n-w.rand.IntN(2)), 100<<w.rand.IntN(9)
	if seed%3 == 0 {
		w.witnesses = 1
	}
	if seed%7 == 0 {
		w.noRelays = true
	}
	w.startAll()
	if seed%5 < 2 { // Founders is unset, so the group must form before any partition
		for _, p := range w.procs {
			w.founders, p.Founders = 0, 0
		}
		w.until(5*time.Second, w.allServe)
	}
	stopped := false
	for range 4 {
		w.client(&stopped)
	}
	w.run(time.Second + w.upTo(time.Second))
	for range 7 {
		w.disturb()
		w.run(w.upTo(time.Second))
	}
	stopped, w.lossy = true, 0
	w.isolate()
	w.startAll()
	w.until(30*time.Second, func() bool { return w.allServe() || w.majorityLost() })
	for try := 0; !w.majorityLost(); try++ {
		if _, err := w.do(w.rand.IntN(n-w.witnesses), opRead); err == nil && w.allServe() {
			break
		} else if try == 5 {
			w.fault("no service after the faults have ended: %v", err)
			break
		}
		w.run(2 * time.Second)
	}
	if !w.linearizable() {
		w.fault("the history is not linearizable")
	}
	return w
}

// powerSchedule runs clients against members with disks, under power failures and other faults. The
// group must always resume without a manual recovery.
func powerSchedule(seed uint64) *world {
	n := []int{2, 3, 3, 2, 3, 4, 5, 1}[seed%8]
	w := newWorld(seed, n, n).withDisks()
	w.keepLog, w.diskTime = 100<<w.rand.IntN(7), time.Millisecond<<w.rand.IntN(7)
	if seed%5 == 0 && n > 2 {
		w.witnesses = 1
	}
	w.startAll()
	w.until(10*time.Second, w.allServe)
	stopped := false
	for range 4 {
		w.client(&stopped)
	}
	w.run(time.Second + w.upTo(time.Second))
	if seed%3 == 0 && n-w.witnesses > 1 && w.allReplicasVote() {
		w.damageOne()
	}
	for range 8 {
		w.disturbPower()
		w.run(w.upTo(1500 * time.Millisecond))
	}
	stopped, w.lossy = true, 0
	w.isolate()
	w.repairDisks()
	w.startAll()
	w.until(30*time.Second, w.allServe)
	for try := 0; ; try++ {
		_, err := w.do(w.rand.IntN(n-w.witnesses), opRead)
		if err == nil && w.allServe() {
			break
		} else if try == 5 {
			w.fault("no service after the faults have ended: %v", err)
			break
		}
		w.run(2 * time.Second)
	}
	if !w.linearizable() {
		w.fault("the history is not linearizable")
	}
	return w
}

func (w *world) disturbPower() {
	slots := w.rand.Perm(len(w.procs))
	kind := w.rand.IntN(9)
	w.note("fault %d in the order %v", kind, slots)
	switch kind {
	case 0, 1:
		w.outage(slots, w.powerFail)
	case 2:
		w.outage(slots[:1+w.rand.IntN(len(slots))], w.powerFail)
	case 3: // the power fails only after a restart, and loses what was never synced
		w.outage(slots, w.kill)
		w.outage(slots[:1+w.rand.IntN(len(slots))], w.powerFail)
	case 4:
		w.stopAll(slots, w.upTo(400*time.Millisecond))
		w.outage(slots, w.powerFail)
	case 5:
		disk := w.disks[slots[0]]
		disk.SetCapacity(max(disk.Used()-w.rand.Int64N(2000), 1))
		w.after(w.upTo(3*time.Second), func() { disk.SetCapacity(0) })
	default:
		w.disturb()
	}
}

// outage stops the given processes simultaneously by calling end, and restarts most of them one by
// one.
func (w *world) outage(slots []int, end func(slot int)) {
	for _, slot := range slots {
		end(slot)
	}
	for _, slot := range slots {
		w.run(w.upTo(500 * time.Millisecond))
		if w.rand.IntN(8) > 0 {
			w.start(slot)
		}
	}
}

// damageOne restarts a random member with a corrupted file, and waits until it has rejoined the
// group.
func (w *world) damageOne() {
	slot := w.rand.IntN(len(w.procs))
	w.note("slot %d is damaged", slot)
	w.powerFail(slot)
	w.corrupt(slot, []string{".log", ".snap"}[w.rand.IntN(2)])
	w.start(slot)
	if !w.until(30*time.Second, w.allReplicasVote) {
		w.fault("a damaged member is not replaced")
	}
}

func (w *world) client(stopped *bool) {
	continued := false
	next := func() {
		if !continued && !*stopped {
			continued = true
			w.after(w.upTo(300*time.Millisecond), func() { w.client(stopped) })
		}
	}
	if p := w.procs[w.rand.IntN(len(w.procs)-w.witnesses)]; p != nil {
		w.submit(p, input{op: w.rand.Uint64N(ops)}, func(uint64, error) { next() })
	}
	w.after(700*time.Millisecond, next)
}

func (w *world) disturb() {
	slot := w.rand.IntN(len(w.procs))
	if l := w.leader(); l != nil && w.rand.IntN(2) == 0 {
		slot = l.slot
	}
	p := w.procs[slot]
	if p == nil {
		w.start(slot)
		return
	}
	// Never kill the last replica with data. A new, empty group would then be correct, but would
	// fail the history check.
	mayEnd := func() bool {
		return !p.hasData || slices.ContainsFunc(w.procs, func(o *process) bool { return o != nil && o != p && o.hasData && !o.Witness })
	}
	switch kind := w.rand.IntN(12); kind {
	case 0, 1:
		if kind == 1 {
			p.leave()
			w.until(time.Second, p.left)
		}
		if !mayEnd() {
			p.leaving, p.departure = false, nil
			return
		}
		w.kill(slot)
		if w.rand.IntN(4) > 0 {
			w.start(slot)
		}
	case 2, 3:
		p.paused = w.now + w.upTo(1500*time.Millisecond)
	case 4, 5:
		w.unlinked = w.rand.IntN(2) == 0
		w.isolate([]int{slot, w.rand.IntN(len(w.procs))}[:kind-3]...)
	case 6:
		w.cut[slot][w.rand.IntN(len(w.procs))] = true
	case 7, 8:
		w.lossy = w.rand.Float64() / 4
	case 9:
		p.skew, p.preferred = w.rand.Int64N(2e7)-1e7, !p.preferred
		if p.store != nil { // members with disks measure a full outage by the wall clock
			p.skew = 0
		}
	default:
		w.isolate()
	}
}

// majorityLost reports whether the group cannot continue: a member with data has lost at least half
// of its voters, or no member holds some needed entries.
func (w *world) majorityLost() bool {
	return slices.ContainsFunc(w.procs, func(p *process) bool {
		alive := 0
		for _, o := range w.procs {
			if p.votes(o.id) {
				alive++
			}
		}
		return p.hasData && alive <= len(p.conf.GetVoters())/2 || p.Witness && p.raft != nil && w.noReplicaReaches(p)
	})
}

// noReplicaReaches reports whether every full replica's log ends before the witness's log begins.
func (w *world) noReplicaReaches(witness *process) bool {
	first, _ := witness.log.FirstIndex()
	term, _ := witness.log.Term(first - 1)
	return witness.hasData && !slices.ContainsFunc(w.procs, func(p *process) bool {
		lastTerm, last := p.lastEntry()
		return !p.Witness && last+1 >= first && lastTerm >= term
	})
}

func (w *world) reportFaults(t *testing.T, seed uint64) {
	t.Helper()
	if len(w.faults) == 0 {
		return
	}
	for _, p := range w.procs {
		if p != nil {
			t.Logf("slot %d: %+v", p.slot, p.status())
		}
	}
	t.Log(strings.Join(w.notes, "\n"))
	t.Fatalf("-seed %d: %s", seed, w.faults[0])
}

func (w *world) answered() (n int) {
	for _, op := range w.history {
		if op.Output != nil {
			n++
		}
	}
	return n
}

func TestSchedules(t *testing.T) {
	lab.Sequential(t)
	var answered, lost uint64
	for seed := *firstSeed; seed < *firstSeed+*rounds; seed++ {
		w := schedule(seed)
		w.reportFaults(t, seed)
		answered += uint64(w.answered())
		if w.majorityLost() {
			lost++
		}
	}
	t.Logf("%d schedules, %d requests carried out, %d schedules lost their majority", *rounds, answered, lost)
	if *rounds >= 100 && (answered < 20**rounds || lost > *rounds/3) {
		t.Error("too few requests were answered, or too many schedules lost their quorum, to be meaningful")
	}
}

func TestSchedulesWithPowerFailures(t *testing.T) {
	lab.Slow(t)
	lab.Sequential(t)
	var answered uint64
	n := max(*rounds/4, 1)
	for seed := *firstSeed; seed < *firstSeed+n; seed++ {
		w := powerSchedule(seed)
		w.reportFaults(t, seed)
		answered += uint64(w.answered())
	}
	t.Logf("%d schedules, %d requests carried out", n, answered)
	if n >= 25 && answered < 20*n {
		t.Error("too few requests were answered for the schedules to be meaningful")
	}
}

func TestSeedRepeats(t *testing.T) {
	if !reflect.DeepEqual(powerSchedule(1).history, powerSchedule(1).history) {
		t.Error("a schedule with disks gives two histories")
	}
	for seed := range uint64(8) {
		if !reflect.DeepEqual(schedule(seed).history, schedule(seed).history) {
			t.Errorf("seed %d gives two histories", seed)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add((&message{kind: kindRequests, items: []item{{1, 2, 3, []byte("x")}}}).append(nil))
	f.Add((&message{kind: kindAnnouncement, announcement: &announcement{Host: "h"}}).append(nil))
	f.Add((&message{kind: kindRelay, inner: &message{kind: kindPart, part: &snapshotPart{number: 7, data: []byte("x")}}}).append(nil))
	f.Add([]byte{kindRaft, 1, 2, 3, 2, 8, 3})
	f.Fuzz(func(t *testing.T, b []byte) {
		decodePacket(nil, 0, b)
		if m, err := decode(b); err == nil {
			if events, err := decodePacket(nil, addrOf(m.from), appendToPacket(appendToPacket(nil, m), m)); len(events) != 2 {
				t.Errorf("decoded %d messages from a packet, want 2 (error: %v)", len(events), err)
			}
			if again, err := decode(m.append(nil)); err != nil || !reflect.DeepEqual(m.items, again.items) || !reflect.DeepEqual(m.part, again.part) {
				t.Errorf("round trip: %+v became %+v, %v", m, again, err)
			}
		}
	})
}

// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"slices"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
)

// An operator simulates events that clients should not notice: restarts, tolerated crashes, slow
// hosts and broken links. Clients keep sending on every host, over links of limited bandwidth. The
// history must be linearizable, no client of a healthy host may get an error, no recovery may be
// needed, and a shutdown may report success only if the data survives.
type operator struct {
	*world
	sick    [9]bool // per host: errors are tolerated, because a fault is being injected
	stopped bool
	waits   [9]*process // per host: the process from which the client awaits a reply
}

// maxWait is the timeout, in simulated time, for a member to join or leave. It must allow for a
// slow snapshot transfer.
const maxWait = time.Minute

func operate(seed uint64) *world {
	n := []int{2, 3, 3, 2, 4, 5, 3, 5}[seed%8]
	o := &operator{world: newWorld(seed, n, 0)}
	if seed%8 == 6 {
		o.witnesses = 1
	}
	o.bandwidth, o.padding, o.keepLog = 500e3, 2<<o.rand.IntN(10), 16<<10
	o.ballast = o.rand.IntN(1 << (12 + o.rand.IntN(11)))
	o.startAll()
	o.settle()
	for slot := range n - o.witnesses {
		o.client(slot)
	}
	o.run(time.Second)
	acts := []func(){o.restartInTurn, o.restartInHaste, o.abortDeployment, o.crash, o.restartWhileHostIsDown, o.slowHost, o.cutLink}
	for range 3 {
		if len(o.faults) == 0 {
			i := o.rand.IntN(len(acts))
			o.note("act %d", i)
			acts[i]()
			o.settle()
		}
	}
	o.stopped = true
	if _, err := o.do(0, opRead); err != nil {
		o.fault("no service at the end: %v", err)
	}
	if len(o.faults) == 0 && !o.linearizable() {
		o.fault("the history is not linearizable")
	}
	if len(o.faults) == 0 {
		[]func(){o.stopAll, o.loseSuccessor}[o.rand.IntN(2)]()
	}
	return o.world
}

// client sends requests to one host, and pauses while that host's member is not ready. It keeps one
// request in flight, because checking many overlapping requests takes exponential time.
func (o *operator) client(slot int) {
	if o.stopped {
		return
	}
	o.after(o.upTo(100*time.Millisecond), func() { o.client(slot) })
	p := o.procs[slot]
	if p == nil || p.departure != nil || p.unready() != "" || o.waits[slot] == p {
		return
	}
	excused := o.sick[slot]
	o.waits[slot] = p
	o.submit(p, input{op: o.rand.Uint64N(ops)}, func(_ uint64, err error) {
		o.waits[slot] = nil
		if err != nil && !excused && !o.sick[slot] && !closedBy(p, err) {
			o.fault("a client of the healthy slot %d got: %v", slot, err)
		}
	})
}

// settle waits until every running process is serving and reports no pending membership change.
func (o *operator) settle() {
	whole := func() bool {
		return !slices.ContainsFunc(o.procs, func(p *process) bool { return p != nil && (!p.serves() || p.pendingMembers() != "") })
	}
	if !o.until(maxWait, whole) {
		o.fault("the group does not become whole by itself")
	}
}

func (o *operator) anySlot() int {
	if l := o.leader(); l != nil && o.rand.IntN(2) == 0 {
		return l.slot
	}
	return o.rand.IntN(len(o.procs))
}

func (o *operator) otherSlot(than int) int {
	return (than + 1 + o.rand.IntN(len(o.procs)-1)) % len(o.procs)
}

// stop shuts down a process, and records a fault unless the handover succeeds.
func (o *operator) stop(slot int) {
	o.note("slot %d stops", slot)
	if d := o.leave(o.procs[slot]); !d.done || d.last || d.err != nil {
		o.fault("the stop of slot %d ended with %+v", slot, *d)
	}
}

func (o *operator) awaitReady(slot int) {
	p := o.procs[slot]
	if !o.until(maxWait, func() bool { return p.unready() == "" }) {
		o.fault("slot %d is not ready: %s", slot, p.unready())
	}
	if !p.serves() || len(o.procs) <= minVoters && !p.votes(p.id) {
		o.fault("slot %d is ready without a vote: %+v", slot, p.status())
	}
}

func (o *operator) restartInTurn() {
	for _, slot := range o.rand.Perm(len(o.procs)) {
		o.stop(slot)
		o.run(o.upTo(time.Second))
		o.start(slot)
		o.awaitReady(slot)
	}
}

// restartInHaste restarts the processes in turn without waiting for readiness, so each shutdown
// must itself wait until another member has the data.
func (o *operator) restartInHaste() {
	for _, slot := range o.rand.Perm(len(o.procs)) {
		o.stop(slot)
		o.start(slot)
		o.run(o.upTo(time.Second))
	}
}

// abortDeployment repeatedly stops a process at a random point while it joins.
func (o *operator) abortDeployment() {
	slot := o.anySlot()
	o.stop(slot)
	for range 4 {
		o.start(slot)
		p := o.procs[slot]
		o.until(maxWait, func() bool { return p.applied > 0 })
		o.run(o.upTo(3 * tickInterval))
		o.stop(slot)
	}
	o.start(slot)
}

// tolerated returns how many hosts may fail at once.
func (o *operator) tolerated() int { return (len(o.procs) - 1) / 2 }

func (o *operator) kill(slot int) {
	o.note("slot %d crashes", slot)
	o.procs[slot] = nil
	o.silent[slot] = o.now + time.Duration(o.rand.IntN(2))*5*time.Second // after a power failure, peers still see the link as up
}

func (o *operator) crash() {
	for range o.tolerated() {
		if slot := o.anySlot(); o.procs[slot] != nil {
			o.kill(slot)
			o.run(o.upTo(2500 * time.Millisecond))
		}
	}
	o.run(o.upTo(5 * time.Second))
	o.startAll()
}

func (o *operator) restartWhileHostIsDown() {
	if o.tolerated() == 0 {
		return
	}
	lost := o.anySlot()
	if o.witnesses > 0 { // lose the witness, because one full replica must keep running
		lost = len(o.procs) - 1
	}
	o.kill(lost)
	o.run(o.upTo(time.Duration(1<<o.rand.IntN(9)) * tickInterval))
	slot := o.otherSlot(lost)
	o.stop(slot)
	o.start(slot)
	o.awaitReady(slot)
	o.start(lost)
}

// slowHost either pauses a process for 95% of each second, or throttles its link below the write
// rate.
func (o *operator) slowHost() {
	if o.tolerated() == 0 {
		return
	}
	slot := o.anySlot()
	p := o.procs[slot]
	o.sick[slot] = true
	throttled := o.rand.IntN(2) == 0
	o.note("slot %d is slow; by its link: %t", slot, throttled)
	for range 8 {
		if throttled {
			o.throttled[slot] = 8e3
		} else {
			p.paused = o.now + 950*time.Millisecond
		}
		o.run(time.Second)
	}
	o.throttled[slot] = 0
	o.run(requestTicks * tickInterval)
	o.settle()
	o.sick[slot] = false
}

// cutLink disconnects the leader from one follower. That follower must become ready again by
// relaying through a third member.
func (o *operator) cutLink() {
	if o.tolerated() == 0 {
		return
	}
	a := o.leader().slot
	b := o.otherSlot(a)
	o.unlinked = o.rand.IntN(2) == 0
	o.cut[a][b], o.cut[b][a], o.sick[b] = true, true, true
	o.run(7 * time.Second)
	o.sick[b] = false
	o.run(3 * time.Second)
	if why := o.procs[b].unready(); why != "" {
		o.fault("slot %d, which reaches a third member, is not ready: %s", b, why)
	}
	o.isolate()
	o.run(time.Second) // until the relay is no longer in use
}

// stopAll stops all processes at about the same time. All must exit promptly, and one must report
// that it was the last member.
func (o *operator) stopAll() {
	var departures []*departure
	for _, p := range o.procs {
		o.on(p, o.upTo(2*tickInterval), func() {
			p.leave()
			departures = append(departures, p.departure)
		})
	}
	ended := func() bool {
		for slot, p := range o.procs {
			if p != nil && p.left() {
				o.procs[slot] = nil
			}
		}
		return !slices.ContainsFunc(o.procs, func(p *process) bool { return p != nil })
	}
	if !o.until(3*time.Second, ended) {
		o.fault("members that stop together wait for each other")
	}
	if slices.ContainsFunc(departures, func(d *departure) bool { return d.err != nil }) {
		o.fault("the stop of a whole cluster fails")
	}
	if !slices.ContainsFunc(departures, func(d *departure) bool { return d.last }) {
		o.fault("the region has ended, and no member says so")
	}
}

// loseSuccessor shuts down the last member that has data, and crashes the only other member while
// it receives the snapshot. The shutdown must report an error.
func (o *operator) loseSuccessor() {
	for slot := 1; slot < len(o.procs); slot++ {
		o.stop(slot)
	}
	o.ballast = 1 << 20
	o.start(1)
	o.after(2*tickInterval+o.upTo(time.Second), func() { o.kill(1) })
	if d := o.leave(o.procs[0]); d.err == nil {
		o.fault("the data is lost, and the stop ended with %+v", *d)
	}
}

// operationShare is the divisor of -rounds for TestOperations, whose schedules are longer than the
// others.
const operationShare = 12

func TestOperations(t *testing.T) {
	lab.Slow(t)
	lab.Sequential(t)
	answered := 0
	for seed := *firstSeed; seed < *firstSeed+*rounds/operationShare; seed++ {
		w := operate(seed)
		w.reportFaults(t, seed)
		answered += w.answered()
	}
	t.Logf("%d schedules, %d requests carried out", *rounds/operationShare, answered)
	if *rounds >= 100 && answered < 100*int(*rounds/operationShare) {
		t.Error("too few requests were answered for the schedules to be meaningful")
	}
}

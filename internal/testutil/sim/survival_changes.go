// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"math/rand/v2"
	"time"
)

// This file has the changes of libraries, settings, users and passwords in flavour survival. They are made
// whenever keys are written, and may be lost only where a key's write may be lost.

// A dismissal describes a takeover by hand, from the partition until the other hosts are back.
type dismissal struct {
	period
	survivor int           // the host that has taken over
	healed   time.Duration // when the partition ended
}

// startChanger starts the client that reads and changes the registers on a node. Each value that is sent to
// the returned channel requests a read, and true also requests a change.
func (s *survivalRun) startChanger(l *incarnation) chan bool {
	a := &application{Rand: rand.New(rand.NewPCG(s.p.Seed, uint64(l.number))), c: s.cluster, life: l}
	requests := make(chan bool, 1)
	s.acting.Go(func() {
		for {
			select {
			case writes := <-requests:
				s.changeOnce(a, writes)
			case <-l.gone:
				return
			}
		}
	})
	return requests
}

func (s *survivalRun) changeOnce(a *application, writes bool) {
	defer a.hangUp()
	s.logIn(a)
	r := &registers[a.IntN(len(registers))]
	if _, answered := a.readRegister(r); !answered || !writes {
		return
	}
	version := firstVersion + int(s.ordered.versions.Add(1))
	if a.IntN(6) == 0 {
		version = 0
	}
	o := a.send(&call{object: r.name, kind: note}, r.requestsFor(version, a.IntN(4) == 0)...)
	s.observe()
	s.noteRegisterCall(registerCall{call: o, version: version, writes: true})
	if o.answered() {
		s.count("judged change")
		s.change(func() { s.lastChange = o.ended })
	}
}

// readChanges reads all registers on all hosts of the recovered cluster.
func (s *survivalRun) readChanges() {
	for _, h := range s.where(func(h *survivalHost) bool { return h.runs() && h.client != nil && !s.isRemoved(h) }) {
		a := &application{c: s.cluster, life: h.life}
		s.logIn(a)
		a.readAllRegisters()
	}
}

// checkChanges checks the calls of the run, after all clients have ended.
func (s *survivalRun) checkChanges() {
	calls := s.ordered.registerCalls
	for i := range calls {
		o := &calls[i]
		o.mayBeLost = s.isExcused(o.call)
		for _, d := range s.dismissals {
			if o.life.host != d.survivor && d.from < o.ended && o.began <= d.to {
				o.mayBeLost = true
				o.isDismissed = o.isDismissed || !o.writes || (d.from < o.began && o.ended < d.healed)
			}
		}
	}
	if violation := findReversal(calls); violation != "" {
		s.reportViolation("changes: %s", violation)
	}
}

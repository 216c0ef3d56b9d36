// SPDX-License-Identifier: Apache-2.0

package view

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// A scope states the bounds of an exploration.
type scope struct {
	hosts string // the argument of newWorld
	setup string // scenario steps that lead to the initial state
	// events lists the kinds of event to inject, separated by spaces.
	events string
	// window is the longest time from one event to the next. After its last event, a run continues for
	// this long, and then all faults are repaired.
	window time.Duration
}

// An explorer is a bounded model checker. It tries every sequence of events in a scope, and injects
// each event at every point between two messages or clock ticks. It knows nothing about the protocol:
// the world lists and applies the events, and checks the safety properties after each step.
type explorer struct {
	scope
	kinds        []string
	fingerprints *fingerprinter
	visited      map[uint64][]allowance

	runs      int // the runs that were completed, rather than merged with another run
	lossyRuns int // the runs among them that reached a documented case of data loss
	// failure describes the first violation, with a scenario that reproduces it.
	failure string
}

// An allowance is the number of injected events and clock ticks that a run has left.
type allowance struct{ events, ticks int }

// explore visits all states that up to maxEvents events can reach, or stops at the first violation.
// Restarts and repairs count as events.
func explore(s scope, maxEvents int) *explorer {
	x := &explorer{scope: s, kinds: strings.Fields(s.events), fingerprints: newFingerprinter()}
	// Deepen gradually, so that a violation is reported with as few events as possible.
	for depth := 1; depth <= maxEvents && x.failure == ""; depth++ {
		x.visited, x.runs, x.lossyRuns = map[uint64][]allowance{}, 0, 0
		w := newWorld(s.hosts)
		w.playAll(s.setup)
		// A healthy cluster repeats itself with every heartbeat, so its first event needs only one interval.
		ticks := int(s.window / w.interval)
		if len(w.history) == 0 {
			ticks = 1
		}
		x.run(w, allowance{depth, ticks}, nil)
	}
	return x
}

// A choice is an event, with the number of the world's steps since the previous event.
type choice struct {
	steps int
	event event
}

// run continues a world without further events, and explores a branch for every event that could
// happen on the way. path holds the choices that have led to the world.
func (x *explorer) run(w *world, left allowance, path []choice) {
	steps := 0
	for ; left.ticks > 0 && w.failure == "" && !w.lossAllowed; steps++ {
		// Compare states only just before a tick. Runs converge there, because no message is in transit.
		ticks := w.nextMessage() < 0
		if x.failure != "" || (ticks && !x.visit(w, left)) {
			return
		}
		if left.events > 0 {
			x.branch(w, left.events, path, steps)
		}
		if steps > maxSteps {
			w.fail("the hosts keep exchanging messages without time passing")
		}
		w.next()
		left.ticks -= count(ticks)
	}
	x.runs++
	x.lossyRuns += count(w.lossAllowed)
	if w.failure == "" {
		w.recover()
	}
	if w.failure != "" && x.failure == "" {
		x.failure = fmt.Sprintf("%s\nTo reproduce it, add this to testdata/scenarios.txt:\n%s", w.failure, x.scenario(path, steps))
	}
}

func (x *explorer) branch(w *world, eventsLeft int, path []choice, steps int) {
	for _, e := range slices.Concat(w.events(), w.fineEvents()) {
		if slices.Contains(x.kinds, e.what) {
			branch := w.clone()
			branch.apply(e)
			x.run(branch, allowance{eventsLeft - 1, int(x.window / w.interval)}, append(path, choice{steps, e}))
		}
	}
}

// visit records a state. It returns false if the state has already been reached with at least as many
// events and ticks left, so that continuing would find nothing new.
func (x *explorer) visit(w *world, left allowance) (isNew bool) {
	w.forgetOldBallots()
	key := x.fingerprints.of(w)
	covers := func(a allowance) bool { return a.events >= left.events && a.ticks >= left.ticks }
	if slices.ContainsFunc(x.visited[key], covers) {
		return false
	}
	x.visited[key] = append(x.visited[key], left)
	return true
}

// scenario returns a run in the format of testdata/scenarios.txt.
func (x *explorer) scenario(path []choice, lastSteps int) string {
	text := x.hosts + ": " + x.setup
	for _, c := range path {
		text += fmt.Sprintf("; steps %d; %s %d %d", c.steps, c.event.what, c.event.host, c.event.other)
	}
	return fmt.Sprintf("%s; steps %d; recover", text, lastSteps)
}

// forgetOldBallots clears the voting state of completed membership changes, so that states that differ only in
// past votes compare equal.
func (w *world) forgetOldBallots() {
	for i := range w.hosts {
		if h := &w.hosts[i]; h.hung == nil && h.ballotOf != h.record.View.ID() {
			h.ballot, h.ballotOf, h.stored, h.steps, h.stepsHash, h.progress = nil, ID{}, nil, nil, 0, BallotProgress{}
		}
	}
}

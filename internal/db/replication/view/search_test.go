// SPDX-License-Identifier: Apache-2.0

package view

import (
	"flag"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
)

// search checks safety and progress under every sequence of up to the given number of events. It
// injects each event after every step that is not a routine heartbeat. The events slow and stall
// reorder messages. search returns the number of runs.
func search(t *testing.T, w *world, events int) (runs int) {
	horizon := lease + 2*beat
	if len(w.hosts) == 2 {
		horizon = settings.MaxRestartWait + 2*beat
	}
	if len(w.history) == 0 {
		horizon = beat
	}
	for end, eventful := w.now+horizon, true; w.now < end && w.failure == ""; eventful = w.next() {
		if events == 0 || !eventful {
			continue
		}
		w.checkProgress()
		for _, e := range w.events() {
			branch := w.clone()
			branch.apply(e)
			runs += search(t, branch, events-1)
		}
	}
	w.checkProgress()
	w.recover()
	if w.failure != "" {
		t.Fatal(w.failure)
	}
	return runs + 1
}

// A cluster stays safe and recovers after any combination of a few faults, including disk faults.
func TestSearch(t *testing.T) {
	lab.Sequential(t)
	for _, kinds := range []string{"dd", "ddw", "ddd"} {
		t.Run(kinds, func(t *testing.T) {
			t.Parallel()
			events := *depth
			if len(kinds) == 2 {
				events = max(events, lab.Count(2, 3))
			}
			t.Log(search(t, newWorld(kinds), events), "runs")
		})
	}
}

var (
	depth     = flag.Int("events", lab.Count(1, 2), "the number of faults that TestSearch combines")
	walks     = flag.Int("walks", lab.Count(40, 3000), "the number of seeds of TestRandomWalks")
	firstWalk = flag.Uint64("first-walk", 0, "the first seed of TestRandomWalks")
)

// A cluster stays safe and recovers in long random runs, which have more faults and hosts than
// TestSearch can afford.
func TestRandomWalks(t *testing.T) {
	lab.Slow(t)
	lab.Sequential(t)
	for _, name := range []string{"dd", "ddw", "ddd", "dde", "ddde", "dddd", "ddddd", "dd+arbiter", "dde+arbiter"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			kinds, hasArbiter := strings.CutSuffix(name, "+arbiter")
			first := newWorld(kinds)
			if hasArbiter {
				first.playAll(arbitrated)
			}
			for seed := *firstWalk; seed < *firstWalk+uint64(*walks); seed++ {
				w, r := first.clone(), rand.New(rand.NewPCG(seed, 1))
				for range 2 + r.IntN(20) {
					events := w.events()
					e := events[r.IntN(len(events))]
					repairs := func(e event) bool { return e.what == "start" || e.what == "heal" }
					if i := slices.IndexFunc(events, repairs); i >= 0 && r.IntN(2) == 0 {
						e = events[i]
					}
					w.apply(e)
					for range r.IntN(1 << r.IntN(8)) {
						w.next()
					}
				}
				w.checkProgress()
				w.recover()
				if w.failure != "" {
					t.Fatal("seed ", seed, " ", w.failure)
				}
			}
		})
	}
}

// If the primary's disk hangs, the other hosts must vote on a membership change without it. The cluster
// recovers if one of them crashes at any moment of that vote.
func TestSearchWhileThePrimaryCannotVote(t *testing.T) {
	lab.Slow(t)
	lab.Sequential(t)
	w := newWorld("ddde")
	for _, step := range []string{"hang 0", "kill 3", "slow 2 1", "slow 1 2"} {
		w.play(step)
	}
	for end := w.now + lease; w.now < end; w.next() {
		for _, other := range []string{"crash 1", "crash 2"} {
			branch := w.clone()
			branch.play(other)
			search(t, branch, 0)
		}
	}
}

// A requested failover survives any single fault at any moment.
func TestSearchDuringAFailover(t *testing.T) {
	lab.Slow(t)
	lab.Sequential(t)
	for _, kinds := range []string{"dd", "ddw", "ddd"}[:lab.Count(2, 3)] {
		w := newWorld(kinds)
		w.play("failover 0 1")
		search(t, w, 1)
	}
}

// Three voters have restarted during a ballot, and wait for the fourth host, which alone can propose a
// view. They must not campaign meanwhile, because their rising terms would disturb its campaign.
func TestVotersWithoutAValueDoNotCampaign(t *testing.T) {
	w := newWorld("dddd")
	for i := range 3 {
		w.end(i, true)
		w.hosts[i].record.Voted = true
	}
	w.hosts[3].paused = true
	w.play("start 0")
	w.play("start 1")
	w.play("start 2")
	w.run(settings.MaxRestartWait - lease)
	for i, h := range w.hosts[:3] {
		if !h.machine.free || h.progress.Term > 1 {
			t.Errorf("host %d: free = %v, term = %d; want true, and a term of at most 1", i, h.machine.free, h.progress.Term)
		}
	}
	w.recover()
	if w.failure != "" {
		t.Error(w.failure)
	}
}

// The cluster stays safe if the primary is killed at any moment while a host is being readmitted, even if only
// the returning host learns of the new membership.
func TestSearchWhileAHostReturns(t *testing.T) {
	w := newWorld("ddd")
	for _, step := range []string{"crash 2", "3s", "slow 0 1", "start 2"} {
		w.play(step)
	}
	for end := w.now + 2*beat; w.now < end; w.next() {
		branch := w.clone()
		for _, step := range []string{"kill 0", "cut 1 2", "0.5s", "isolate 1", "start 0", "10s"} {
			branch.play(step)
		}
		search(t, branch, 0)
	}
}

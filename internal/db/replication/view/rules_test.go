// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// TestScenarios runs the scenarios in testdata/scenarios.txt. The file begins with a description of its format.
func TestScenarios(t *testing.T) {
	text, err := os.ReadFile("testdata/scenarios.txt")
	if err != nil {
		t.Fatal(err)
	}
	for _, scenario := range strings.Split(strings.ReplaceAll(string(text), "\r", ""), "\n\n")[1:] {
		name, steps, _ := strings.Cut(scenario, "\n")
		kinds, steps, _ := strings.Cut(steps, ":")
		t.Run(name, func(t *testing.T) {
			w := newWorld(kinds)
			w.playAll(steps)
			if w.failure != "" {
				t.Error(w.failure)
			}
		})
	}
}

// playAll runs steps that are separated by semicolons.
func (w *world) playAll(steps string) {
	for step := range strings.SplitSeq(steps, ";") {
		w.play(strings.TrimSpace(step))
	}
}

// play runs one step in the format of testdata/scenarios.txt.
func (w *world) play(step string) {
	what, want, _ := strings.Cut(step, " ")
	d, err := time.ParseDuration(step)
	switch {
	case err == nil:
		w.run(d)
	case what == "is":
		if got := w.roles(); got != want {
			w.fail("roles = %s, want %s", got, want)
		}
	case what == "jitter":
		d, _ = time.ParseDuration(want)
		w.runWithJitter(d)
	case what == "steps":
		steps, _ := strconv.Atoi(want)
		for range steps {
			w.next()
		}
	case what == "recover":
		w.recover()
	case what == "interval":
		w.interval, _ = time.ParseDuration(want)
	case what == "down-after":
		d, _ = time.ParseDuration(want)
		for i := range w.hosts {
			w.hosts[i].setDownAfter(d)
		}
	case step == "arbiter":
		w.addArbiter()
	case what == "token":
		if got := w.hosts[max(w.primary(), 0)].record.View.Arbiter; cmp.Or(got, "none") != want {
			w.fail("the view's token = %q, want %s", got, want)
		}
	case what == "resizing":
		w.isResizing = true
	case what == "forbid-loss":
		w.forbidsLoss = true
	case what == "accept-loss":
		w.lossAllowed = true
	case what == "listed":
		if got := len(w.hosts[max(w.primary(), 0)].record.View.hosts()); fmt.Sprint(got) != want {
			w.fail("listed hosts = %d, want %s", got, want)
		}
	case what == "voters":
		if got := len(w.hosts[max(w.primary(), 0)].record.View.Voters()); fmt.Sprint(got) != want {
			w.fail("voters = %d, want %s", got, want)
		}
	case what == "leaders":
		if got := len(slices.DeleteFunc(slices.Clone(w.hosts), func(h host) bool { return !h.out.Leads })); fmt.Sprint(got) != want {
			w.fail("primaries = %d, want %s", got, want)
		}
	case what == "whole":
		if h := w.hosts[max(w.primary(), 0)]; !strings.HasPrefix(h.log, w.acknowledged) {
			w.fail("the primary's log of %d writes lacks some of the %d acknowledged writes", len(h.log), len(w.acknowledged))
		}
	default:
		var e event
		fmt.Sscan(step, &e.what, &e.host, &e.other)
		w.apply(e)
	}
}

// runWithJitter lets time pass while it repeatedly delays the messages of host 0, each time for less
// than a lease period.
func (w *world) runWithJitter(d time.Duration) {
	set := func(kind linkState) {
		for other := range w.hosts {
			w.links[0][other], w.links[other][0] = kind, kind
		}
	}
	for end := w.now + d; w.now < end && w.failure == ""; {
		set(stalled)
		w.run(2 * beat)
		set(open)
		w.run(beat)
	}
}

func (w *world) roles() (roles string) {
	for _, h := range w.hosts {
		switch {
		case h.out.Diverged:
			roles += "x"
		case !w.reads(&h):
			roles += "-"
		case h.out.Writes:
			roles += "P"
		default:
			roles += "f"
		}
	}
	return roles
}

func TestSuspendedHostHasNoLease(t *testing.T) {
	for _, kinds := range []string{"dd", "ddd"} {
		for i := range 2 {
			w := newWorld(kinds) // heartbeats from before the suspension are still in transit
			w.hosts[i].machine.Suspended(w.time())
			for other := range w.hosts {
				w.links[i][other] = cut
			}
			w.run(beat)
			if w.reads(&w.hosts[i]) {
				t.Errorf("host %d of %s has a lease after a suspension, want none", i, kinds)
			}
		}
	}
}

func TestViewContainsOnlyPrefixesOfThePrimarysLog(t *testing.T) {
	a, b, c, d := EpochID{First: 1}, EpochID{First: 3}, EpochID{First: 5}, EpochID{First: 7}
	v := &View{Epochs: []Epoch{
		{EpochID: a},
		{EpochID: b, Start: Position{Epoch: a, Index: 10}},
		{EpochID: c, Start: Position{Epoch: b, Index: 20}}, // no later primary had its writes
		{EpochID: d, Start: Position{Epoch: b, Index: 15}},
	}}
	for p, want := range map[Position]bool{
		{}: false, {Epoch: a, Index: 10}: true, {Epoch: a, Index: 11}: false, {Epoch: a, Index: 5, Inexact: true}: false,
		{Epoch: b, Index: 15}: true, {Epoch: b, Index: 16}: false, {Epoch: c, Index: 15}: true, {Epoch: c, Index: 21}: false,
		{Epoch: d, Index: 99}: true, {Epoch: EpochID{First: 7, Process: 9}}: false,
	} {
		if v.Contains(p) != want {
			t.Errorf("Contains(%+v) = %v, want %v", p, !want, want)
		}
	}
}

func TestWritesWaitForAProposedReplica(t *testing.T) {
	w := newWorld("ddd")
	for _, step := range []string{"crash 2", "3s", "start 2"} {
		w.play(step)
	}
	primary := &w.hosts[0]
	for i := 0; i < 1000 && !primary.machine.proposal.IsInSync(w.started); i++ {
		w.next()
	}
	if primary.record.View.IsInSync(w.started) || !slices.Contains(primary.out.Awaited, w.started) {
		t.Errorf("awaited replicas = %v, want process %d while its view is only proposed\n%s", primary.out.Awaited, w.started, w)
	}
}

// Voters that have all accepted the same proposal decide it, even if none of them is a candidate.
func TestVotersCompleteABallotWithAValue(t *testing.T) {
	w := newWorld("dddd")
	next := w.hosts[0].record.View.next()
	value, _ := json.Marshal(next)
	w.hosts[3].paused = true
	for i := range 3 {
		w.end(i, true)
		h := &w.hosts[i]
		h.record.Voted, h.ballotOf = true, h.record.View.ID()
		h.stored = &BallotState{Term: 2, Entries: []BallotEntry{{Term: 2, Value: value}}}
		h.progress = h.stored.Progress()
	}
	for i := range 3 {
		w.start(i)
	}
	w.run(settings.MaxRestartWait - lease)
	if w.failure != "" || w.hosts[0].record.View.ID() != next.ID() {
		t.Errorf("view = %v, want the accepted proposal %v\n%s%s", w.hosts[0].record.View.ID(), next.ID(), w.failure, w)
	}
}

func TestPrimaryDetectsAnOutdatedDisk(t *testing.T) {
	stored := newWorld("ddd").hosts[0].record
	for learned, want := range map[*View]bool{stored.View.next(): false, stored.View.next().next(): true} {
		m := New(1, settings, Identity{Process: 99}, stored)
		m.Decided(2, learned)
		m.Step(3, Input{})
		if m.Behind != want {
			t.Errorf("view %d after %d on disk: Behind = %v, want %v", learned.Number, stored.View.Number, m.Behind, want)
		}
	}
}

func TestLossIsReportedOnlyAfterALossyEpoch(t *testing.T) {
	a, b := EpochID{First: 1}, EpochID{First: 3}
	for _, lossy := range []bool{false, true} {
		v := &View{Epochs: []Epoch{{EpochID: a}, {EpochID: b, Start: Position{Epoch: a, Index: 10}, Lossy: lossy}}}
		for p, want := range map[Position]bool{{Epoch: a, Index: 11}: lossy, {Epoch: a, Index: 10, Inexact: true}: false, {Epoch: b, Index: 12}: false} {
			if got := v.Loss(p); (got != nil) != want {
				t.Errorf("Loss(%+v) with Lossy %v = %+v, want a loss only beyond the start of a lossy epoch", p, lossy, got)
			}
		}
	}
}

// A replica's lease never outlasts the primary's. Here the primary still reaches one replica, while the
// other three hosts elect a new primary.
func TestReplicaLeaseEndsWithThePrimarys(t *testing.T) {
	w := newWorld("ddddd")
	for other := 2; other < 5; other++ {
		w.cut(0, other)
		w.cut(1, other)
	}
	for range 3 * lease / beat {
		w.run(beat)
		if w.reads(&w.hosts[1]) && !w.reads(&w.hosts[0]) {
			w.fail("the replica's lease outlasts the primary's")
		}
	}
	if w.failure != "" || w.primary() < 2 {
		t.Errorf("roles = %s, want a primary among the last three hosts\n%s", w.roles(), w.failure)
	}
}

// Voters that campaign in the same step split the vote. Their retries must drift apart, so that most
// voters eventually campaign undisturbed.
func TestCampaignRetriesDriftApart(t *testing.T) {
	w := newWorld("ddddd")
	alone := map[int]bool{}
	for _, h := range w.hosts {
		h.machine.attempts, h.machine.retryAt = 100, 0
	}
	for range 100 {
		w.now += beat
		var campaigning []int
		for i, h := range w.hosts {
			var out Output
			h.machine.now = w.now
			h.machine.campaign(&out, nil)
			if out.Campaign {
				campaigning = append(campaigning, i)
			}
		}
		if len(campaigning) == 1 {
			alone[campaigning[0]] = true
		}
	}
	if len(alone) < 4 {
		t.Errorf("hosts that campaigned alone = %v, want at least 4 of 5", alone)
	}
}

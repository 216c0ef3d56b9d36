// SPDX-License-Identifier: Apache-2.0

package view

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/db/replication/ballot"
)

// TestScenarios plays testdata/scenarios.txt, whose head has the format.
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
			for step := range strings.SplitSeq(steps, ";") {
				w.play(strings.TrimSpace(step))
			}
			if w.failure != "" {
				t.Error(w.failure)
			}
		})
	}
}

func (w *world) play(step string) {
	what, want, _ := strings.Cut(step, " ")
	d, err := time.ParseDuration(step)
	switch {
	case err == nil:
		w.run(d)
	case what == "is":
		if got := w.roles(); got != want {
			w.fail("the roles are %s, and not %s", got, want)
		}
	case what == "jitter":
		d, _ = time.ParseDuration(want)
		w.runWithJitter(d)
	case what == "accept-loss":
		w.forked = true
	case what == "listed":
		if got := len(w.hosts[max(w.primary(), 0)].record.View.hosts()); fmt.Sprint(got) != want {
			w.fail("%d hosts are listed, and not %s", got, want)
		}
	case what == "voters":
		if got := len(w.hosts[max(w.primary(), 0)].record.View.Voters()); fmt.Sprint(got) != want {
			w.fail("%d hosts vote, and not %s", got, want)
		}
	case what == "leaders":
		if got := len(slices.DeleteFunc(slices.Clone(w.hosts), func(h host) bool { return !h.out.Leads })); fmt.Sprint(got) != want {
			w.fail("%d hosts lead, and not %s", got, want)
		}
	case what == "whole":
		if h := w.hosts[max(w.primary(), 0)]; !strings.HasPrefix(h.log, w.answered) {
			w.fail("the primary has %d writes of %d", len(h.log), len(w.answered))
		}
	default:
		var e event
		fmt.Sscan(step, &e.what, &e.host, &e.other)
		w.apply(e)
	}
}

// runWithJitter holds the messages of host 0 up again and again, though never for a lease. What waits gets through in between.
func (w *world) runWithJitter(d time.Duration) {
	set := func(kind way) {
		for other := range w.hosts {
			w.ways[0][other], w.ways[other][0] = kind, kind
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
			w := newWorld(kinds) // with heartbeats under way
			w.hosts[i].machine.Suspended(w.time())
			for other := range w.hosts {
				w.ways[i][other] = cut
			}
			w.run(beat)
			if w.reads(&w.hosts[i]) {
				t.Errorf("host %d of %s reads", i, kinds)
			}
		}
	}
}

func TestContains(t *testing.T) {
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
			t.Errorf("%+v: want %v", p, want)
		}
	}
}

func TestWritesReachAProposedCopy(t *testing.T) {
	w := newWorld("ddd")
	for _, step := range []string{"crash 2", "3s", "start 2"} {
		w.play(step)
	}
	primary := &w.hosts[0]
	for i := 0; i < 1000 && !primary.machine.proposal.IsInSync(w.started); i++ {
		w.next()
	}
	if primary.record.View.IsInSync(w.started) || !slices.Contains(primary.out.Awaited, w.started) {
		t.Error(w)
	}
}

// No candidate is there, and each voter has the same undecided value.
func TestVotersCompleteABallotWithAValue(t *testing.T) {
	w := newWorld("dddd")
	next := w.hosts[0].record.View.next()
	value, _ := json.Marshal(next)
	w.hosts[3].paused = true
	for i := range 3 {
		w.end(i, true)
		h := &w.hosts[i]
		h.record.Voted, h.ballotOf = true, h.record.View.ID()
		h.stored = &ballot.State{Term: 2, Entries: []ballot.Entry{{Term: 2, Value: value}}}
		h.progress = h.stored.Progress()
	}
	for i := range 3 {
		w.start(i)
	}
	w.run(settings.MaxRestartWait - lease)
	if w.failure != "" || w.hosts[0].record.View.ID() != next.ID() {
		t.Error(w.failure, w)
	}
}

func TestOldDiskLacksTwoOwnViews(t *testing.T) {
	stored := newWorld("ddd").hosts[0].record
	for learned, want := range map[*View]bool{stored.View.next(): false, stored.View.next().next(): true} {
		m := New(1, settings, Identity{Process: 99}, stored)
		m.Decided(2, learned)
		m.Step(3, Input{})
		if m.Behind != want {
			t.Errorf("view %d after %d on disk: behind is %v", learned.Number, stored.View.Number, m.Behind)
		}
	}
}

func TestLoss(t *testing.T) {
	a, b := EpochID{First: 1}, EpochID{First: 3}
	for _, lossy := range []bool{false, true} {
		v := &View{Epochs: []Epoch{{EpochID: a}, {EpochID: b, Start: Position{Epoch: a, Index: 10}, Lossy: lossy}}}
		for p, want := range map[Position]bool{{Epoch: a, Index: 11}: lossy, {Epoch: a, Index: 10, Inexact: true}: false, {Epoch: b, Index: 12}: false} {
			if got := v.Loss(p); (got != nil) != want {
				t.Errorf("%+v, lossy %v: %+v", p, lossy, got)
			}
		}
	}
}

// The primary still reaches one replica, while the other three elect its successor.
func TestReplicaLeaseEndsWithThePrimarys(t *testing.T) {
	w := newWorld("ddddd")
	for other := 2; other < 5; other++ {
		w.cut(0, other)
		w.cut(1, other)
	}
	for range 3 * lease / beat {
		w.run(beat)
		if w.reads(&w.hosts[1]) && !w.reads(&w.hosts[0]) {
			w.fail("the follower's lease outlasts that of its primary")
		}
	}
	if w.failure != "" || w.primary() < 2 {
		t.Error(w.failure, w.roles())
	}
}

// Voters that campaign in the same step defeat each other. Any of them could win alone, unless its links are bad.
func TestMostHostsCampaignAloneSometimes(t *testing.T) {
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
		t.Errorf("of five hosts, only these had a step to themselves: %v", alone)
	}
}

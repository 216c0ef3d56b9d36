// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"maps"
	"math"
	"slices"
	"testing"
	"time"
)

// weights maps each kind of scenario (flavour) to its share of the time spent searching for bugs.
type weights map[string]int

// weightsOf gives each kind of scenario one share of the search time, plus one for each of its saved
// regressions. This favours the scenarios that have found bugs.
func weightsOf(regressions map[string]*Plan) weights {
	w := weights{}
	for _, f := range flavours {
		w[f.name] = 1
	}
	for _, p := range regressions {
		w[p.Flavour]++
	}
	return w
}

// furthestBehind returns the kind of scenario that has had the least run time relative to its weight, or ""
// if there are no weights.
func (w weights) furthestBehind(spent map[string]time.Duration) string {
	behind, least := "", time.Duration(math.MaxInt64)
	for _, f := range flavours {
		if w[f.name] == 0 {
			continue
		}
		perShare := spent[f.name] / time.Duration(w[f.name])
		if perShare < least {
			behind, least = f.name, perShare
		}
	}
	return behind
}

func TestSearchTimeFollowsFaults(t *testing.T) {
	w := weightsOf(map[string]*Plan{"a": {Flavour: tierFlavour}, "b": {Flavour: tierFlavour}, "c": {Flavour: powerFlavour}})
	want, spent := map[string]time.Duration{}, map[string]time.Duration{}
	for _, f := range flavours {
		want[f.name] = time.Minute
	}
	want[tierFlavour], want[powerFlavour] = 3*time.Minute, 2*time.Minute
	for left := time.Duration(len(flavours)+3) * time.Minute; left > 0; {
		flavour, cost := w.furthestBehind(spent), time.Second
		if flavour == tierFlavour {
			cost *= 10
		}
		spent[flavour] += cost
		left -= cost
	}
	if !maps.Equal(spent, want) {
		t.Errorf("the flavours had %v, want %v", spent, want)
	}
}

// searchEnd returns when a search that begins now has to end. Without -duration it skips the test.
func searchEnd(t *testing.T) time.Time {
	if *durationFlag == 0 {
		t.Skip("a search: run it with -duration")
	}
	return time.Now().Add(*durationFlag)
}

// endless is more seeds than any search gets through.
const endless = 1 << 50

// TestNewSeeds searches for unknown bugs, and prints how many seeds of each flavour passed. It continues after a
// failure, so that one frequent bug does not hide others.
func TestNewSeeds(t *testing.T) {
	knownFlavour(t, *flavourFlag)
	o := orders{From: newSeed(), Count: endless, Until: searchEnd(t), Flavour: *flavourFlag}
	o.Weights = weightsOf(savedPlans(t, regressionFile("*")))
	clean, failed := map[string]int{}, map[string][]uint64{}
	children(t, build(t), o, func(r report) {
		for flavour, n := range r.Clean {
			clean[flavour] += n
		}
		if len(r.Broken) == 0 {
			return
		}
		if failed[r.Flavour] == nil { // print only the first failure, because a history has thousands of lines
			tellSchedule(t, r)
		}
		failed[r.Flavour] = append(failed[r.Flavour], r.Seed)
	})
	progress("%-14s %6s %7s %6s", "flavour", "weight", "clean", "failed")
	for _, f := range flavours {
		seeds := failed[f.name]
		progress("%-14s %6d %7d %6d", f.name, o.Weights[f.name], clean[f.name], len(seeds))
		if len(seeds) > 0 {
			t.Errorf("seeds of flavour %s that fail: %v", f.name, seeds[:min(len(seeds), 20)])
		}
	}
}

// TestPlansWithNewSeeds reruns the plans of past failures with new goroutine orders, giving each plan equal time.
func TestPlansWithNewSeeds(t *testing.T) {
	const leastTime = 10 * time.Second // a child takes seconds to start
	end := searchEnd(t)
	binary := build(t)
	plans := savedPlans(t, regressionFile("*"))
	names := slices.Collect(maps.Keys(plans)) // in random order, so that short searches do not all try the same plans
	tried, clean := 0, 0
	for ; tried < len(names) && time.Now().Before(end); tried++ {
		p, share := plans[names[tried]], time.Until(end)/time.Duration(len(names)-tried)
		t.Run(names[tried], func(t *testing.T) {
			o := orders{Saved: p, From: newSeed(), Count: endless, Until: time.Now().Add(max(share, leastTime)), Stop: true}
			children(t, binary, o, func(r report) {
				tellSchedule(t, r)
				clean += r.Clean[p.Flavour]
			})
		})
	}
	progress("%d clean seeds in %d of %d saved plans", clean, tried, len(names))
}

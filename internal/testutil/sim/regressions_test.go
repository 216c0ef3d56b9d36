// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

func regressionFile(name string) string {
	return filepath.Join("testdata", "regressions", name+".plan")
}

// savedPlans returns the plans in the files that match a pattern, by name.
func savedPlans(t *testing.T, pattern string) map[string]*Plan {
	files, err := filepath.Glob(pattern)
	if err != nil || len(files) == 0 {
		t.Fatalf("no plans: %v", err)
	}
	plans := map[string]*Plan{}
	for _, file := range files {
		plans[strings.TrimSuffix(filepath.Base(file), ".plan")] = loadPlan(t, file)
	}
	return plans
}

// TestRegressions runs the saved plans of past failures and of mutants. A code change can alter the goroutine order
// that a plan's seed produces, so -rounds repeats each plan with that many seeds.
func TestRegressions(t *testing.T) {
	plans := savedPlans(t, filepath.Join("testdata", "*", "*.plan"))
	if *roundsFlag == 0 && *seedFlag == "" {
		runPlans(t, plans)
		return
	}
	for _, name := range slices.Sorted(maps.Keys(plans)) {
		t.Run(name, func(t *testing.T) { runWithOtherSeeds(t, plans[name]) })
	}
}

func runWithOtherSeeds(t *testing.T, p *Plan) {
	o := orders{Saved: p, From: p.Seed, Count: *roundsFlag, Stop: !*goOnFlag, Logs: *logsFlag}
	if *seedFlag != "" {
		seed, err := strconv.ParseUint(*seedFlag, 0, 64)
		if err != nil {
			t.Fatal(err)
		}
		o.From, o.Count, o.Traces = seed, 1, true
	}
	children(t, build(t), o, func(r report) { tellSchedule(t, r) })
}

// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"flag"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"lateral/internal/testutil/lab"
)

var logsFlag = flag.Bool("logs", false, "with -seed, TestRegressions or TestPersistence: print what the nodes log")

func logWriter(wanted bool) io.Writer {
	if wanted {
		return os.Stderr
	}
	return nil
}

// plansOf returns the first plans of a flavour.
func plansOf(flavour string, count int) (plans []*Plan) {
	for seed := uint64(1); len(plans) < count; seed++ {
		if p := Make(seed); p.Flavour == flavour {
			plans = append(plans, p)
		}
	}
	return plans
}

// runPlans runs each plan in this process, as a subtest that its seed names.
func runPlans(t *testing.T, plans []*Plan) {
	for _, p := range plans {
		t.Run(strconv.FormatUint(p.Seed, 10), func(t *testing.T) { runPlan(t, p) })
	}
}

func runPlan(t *testing.T, p *Plan) {
	if r := Run(t, p, logWriter(*logsFlag)); len(r.Broken) > 0 {
		tellSchedule(t, report{Seed: p.Seed, Broken: r.Broken, Plan: p.String(), History: r.History})
	}
}

// TestPersistence runs the schedules with bad disks and power failures under load, of which TestSchedules has few.
func TestPersistence(t *testing.T) {
	for _, flavour := range []string{powerFlavour, orderedPowerFlavour} {
		runPlans(t, plansOf(flavour, lab.Count(few/13, 500)))
	}
}

// TestGateRunsDefaultCluster counts the schedules of the gate, which has to test what users run.
func TestGateRunsDefaultCluster(t *testing.T) {
	lab.Sequential(t)
	script, err := os.ReadFile(filepath.Join(lab.Root(t), ".ci", "gate.sh"))
	if err != nil {
		t.Fatal(err)
	}
	found := regexp.MustCompile(`sim TestSchedules .*-rounds (\d+)`).FindSubmatch(script)
	if found == nil {
		t.Fatal("gate.sh runs no schedules")
	}
	rounds, pairs, counts := countOf(string(found[1])), 0, map[string]int{}
	for seed := range uint64(rounds) {
		p := Make(seed + 1)
		counts[p.Flavour]++
		if p.Flavour == defaultFlavour && p.Nodes == 2 {
			pairs++
		}
	}
	defaults := counts[defaultFlavour]
	if 2*(defaults+counts[survivalFlavour]+counts[lightFlavour]+counts[tierFlavour]) < rounds || 3*pairs < 2*defaults || len(counts) < len(flavours) {
		t.Error("want every flavour, an invited cluster in half of the schedules, and two hosts in two thirds of flavour default")
	}
	t.Logf("%d schedules, %d with two default hosts: %v", rounds, pairs, counts)
}

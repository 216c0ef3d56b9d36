// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
)

var (
	roundsFlag   = flag.Uint64("rounds", 0, "run this many schedules with the seeded runtime, in one process per core")
	seedFlag     = flag.String("seed", "", "run one schedule and print all of it (4711), or a range and print those that fail (1-99)")
	flavourFlag  = flag.String("flavour", "", "with -rounds or -seed: skip the seeds of other flavours than this, such as survival")
	fromFlag     = flag.String("from", "1", "with -rounds: the first seed, or new to draw one")
	saveFlag     = flag.String("save", "", "with one -seed: save its plan under this name, for TestRegressions")
	goOnFlag     = flag.Bool("go-on", false, "with -rounds: continue after a schedule fails")
	durationFlag = flag.Duration("duration", 0, "the time of TestNewSeeds and TestPlansWithNewSeeds; with -rounds: stop after this time")
)

func TestMain(m *testing.M) {
	if os.Getenv(childEnv) == "" { // child processes collect garbage explicitly, between simulations
		lab.CollectRarely()
	}
	m.Run()
	if built != "" {
		os.RemoveAll(filepath.Dir(built))
	}
}

// knownFlavour fails the test unless name is empty or a known kind of scenario. A typo would otherwise
// silently select no simulations.
func knownFlavour(t *testing.T, name string) {
	t.Helper()
	var names []string
	for _, f := range flavours {
		names = append(names, f.name)
	}
	if name != "" && !slices.Contains(names, name) {
		t.Fatalf("unknown flavour %q: want one of %s", name, strings.Join(names, ", "))
	}
}

// TestSchedules simulates clusters under random faults. Each seed determines one schedule of faults.
func TestSchedules(t *testing.T) {
	knownFlavour(t, *flavourFlag)
	if text := *seedFlag; text != "" {
		first, last, many := strings.Cut(text, "-")
		from, err := strconv.ParseUint(first, 0, 64)
		to := from
		if err == nil && many {
			to, err = strconv.ParseUint(last, 0, 64)
		}
		if err != nil || to < from {
			t.Fatalf("-seed %s: want a number or two, as in 4711 or 1-99: %v", text, err)
		}
		if *saveFlag != "" {
			savePlan(t, regressionFile(*saveFlag), Make(from))
			return
		}
		children(t, build(t), orders{From: from, Count: to - from + 1, Traces: !many, Logs: *logsFlag, Flavour: *flavourFlag}, func(r report) { tellSchedule(t, r) })
		return
	}
	if *roundsFlag > 0 {
		manySchedules(t, *roundsFlag)
		return
	}
	count := lab.Count[uint64](10, few)
	var plans []*Plan
	for seed := range count {
		plans = append(plans, Make(seed+1))
	}
	runPlans(t, bySeed(plans))
	t.Logf("%d schedules; -rounds 100000 runs as many", count)
}

func tellSchedule(t *testing.T, r report) {
	if r.Seed == 0 && r.Plan == "" {
		return
	}
	say := t.Logf
	if len(r.Broken) > 0 {
		say = t.Errorf
	}
	say("seed %d\n%s\n%s\nwhat applications did:\n%s\n%s", r.Seed, strings.Join(r.Broken, "\n"), r.Plan, strings.Join(r.History, "\n"), howToRepeat(t, r.Seed))
}

func howToRepeat(t *testing.T, seed uint64) string {
	const command = "go test -tags ci ./internal/testutil/sim -run "
	test, plan, _ := strings.Cut(t.Name(), "/")
	if test == "TestRegressions" || test == "TestPlansWithNewSeeds" {
		return fmt.Sprintf("to repeat it: %s'TestRegressions/^%s$' -seed %d -logs", command, plan, seed)
	}
	return fmt.Sprintf("to repeat it on this commit: %sTestSchedules -seed %d -logs; with -save NAME its plan becomes a regression test", command, seed)
}

// newSeed returns a random first seed. The range is so large that separate runs are unlikely to try the
// same seeds.
func newSeed() uint64 { return 1e6 + rand.Uint64N(1e15) }

// firstSeed returns the seed selected by -from.
func firstSeed(t *testing.T) uint64 {
	if *fromFlag == "new" {
		return newSeed()
	}
	seed, err := strconv.ParseUint(*fromFlag, 0, 64)
	if err != nil {
		t.Fatalf("-from %s: want a number, or new", *fromFlag)
	}
	return seed
}

func manySchedules(t *testing.T, count uint64) {
	binary := build(t)
	began, last := time.Now(), time.Now()
	sum := report{Faults: map[string]int{}}
	o := orders{From: firstSeed(t), Count: count, Stop: !*goOnFlag, Flavour: *flavourFlag}
	progress("seeds from %d on", o.From)
	if *durationFlag > 0 {
		o.Until = began.Add(*durationFlag)
	}
	children(t, binary, o, func(r report) {
		tellSchedule(t, r)
		sum.Ran += r.Ran
		sum.Ops += r.Ops
		sum.Slowest = max(sum.Slowest, r.Slowest)
		for k, n := range r.Faults {
			sum.Faults[k] += n
		}
		if time.Since(last) > 10*time.Second {
			last = time.Now()
			progress("%d of %d schedules, %.0f per second", sum.Ran, count, float64(sum.Ran)/time.Since(began).Seconds())
		}
	})
	progress("%d schedules in %v (%.0f per second): %d operations; the slowest was of one mind %v after it was healed",
		sum.Ran, time.Since(began).Round(time.Second), float64(sum.Ran)/time.Since(began).Seconds(), sum.Ops, sum.Slowest)
	for _, k := range slices.Sorted(maps.Keys(sum.Faults)) {
		progress("  %-22s %d", k, sum.Faults[k])
	}
}

// progress prints to standard error, bypassing the buffering of go test.
func progress(format string, args ...any) { fmt.Fprintf(os.Stderr, "sim: "+format+"\n", args...) }

// TestSeedRepeats checks that a seed reproduces its run exactly, in another process and after different earlier runs.
func TestSeedRepeats(t *testing.T) {
	lab.Heavy(t)
	binary := build(t)
	const count = 200
	forth, back := map[uint64]uint64{}, map[uint64]uint64{}
	for _, way := range []struct {
		o  orders
		to map[uint64]uint64
	}{{orders{From: 1, Step: 1, Count: count, Traces: true}, forth}, {orders{From: count, Step: 1<<64 - 1, Count: count, Traces: true}, back}} {
		if err := child(t.Context(), binary, way.o, func(r report) {
			if r.Plan != "" {
				way.to[r.Seed] = r.Trace
			}
		}); err != nil {
			t.Fatal(err)
		}
	}
	for seed := uint64(1); seed <= count; seed++ {
		if forth[seed] == 0 || forth[seed] != back[seed] {
			t.Errorf("seed %d: trace hashes = %x and %x, want equal and non-zero", seed, forth[seed], back[seed])
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"testing"

	"lateral/internal/mutant/mutanttest"
	"lateral/internal/testutil/lab"
)

// searchSeeds bounds the search for a schedule that catches a mutant whose known seed no longer
// does. Seeds of another flavour count, but are not run.
const searchSeeds = 100_000

// TestMutants switches each rule off in turn and requires a schedule to fail that passes with it.
func TestMutants(t *testing.T) {
	lab.Long(t)
	binary := "" // built by the first subtest, since -run may select none
	dir := t.TempDir()
	for _, m := range mutanttest.Schedules {
		t.Run(string(m.Rule), func(t *testing.T) {
			knownFlavour(t, m.Flavour)
			if binary == "" {
				binary = buildIn(t, dir, "mutants")
			}
			caught, ok := firstBroken(t, binary, orders{From: m.Seed, Count: 1, Without: m.Rule})
			if !ok {
				caught, ok = firstBroken(t, binary, orders{From: m.Seed + 1, Count: searchSeeds, Flavour: m.Flavour, Without: m.Rule})
			}
			if !ok {
				t.Fatalf("no schedule of the %d seeds from %d on fails without this rule", searchSeeds, m.Seed)
			}
			if control, broken := firstBroken(t, binary, orders{From: caught.Seed, Count: 1}); broken {
				t.Fatalf("seed %d fails with all rules on: %s", control.Seed, control.Broken[0])
			}
			if caught.Seed != m.Seed {
				progress("%s is caught by seed %d; put that into mutanttest.Schedules to spare the search", m.Rule, caught.Seed)
			}
			t.Logf("seed %d: %.200s", caught.Seed, caught.Broken[0])
		})
	}
}

// firstBroken runs schedules until one breaks a promise. A process that fails in another way
// fails the test.
func firstBroken(t *testing.T, binary string, o orders) (first report, found bool) {
	o.Stop = true
	children(t, binary, o, func(r report) {
		if len(r.Broken) > 0 && !found {
			first, found = r, true
		}
	})
	if t.Failed() {
		t.FailNow()
	}
	return first, found
}

// TestMutantsProven does the same for the rules that tests of other packages are to catch.
func TestMutantsProven(t *testing.T) { mutanttest.Run(t, mutanttest.Proofs) }

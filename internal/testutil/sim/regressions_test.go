// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

func regressionFile(name string) string {
	return filepath.Join("testdata", "regressions", name+".plan")
}

// TestRegressions runs the saved plans that have once failed. Any change of the code may alter the order of
// goroutines that a plan's own seed gives, so -rounds repeats each with that many seeds, in the seeded build.
func TestRegressions(t *testing.T) {
	files, err := filepath.Glob(regressionFile("*"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no plans: %v", err)
	}
	binary := ""
	if *roundsFlag > 0 || *seedFlag != "" {
		binary = build(t)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".plan"), func(t *testing.T) {
			p := loadPlan(t, file)
			if binary == "" {
				runPlan(t, p)
				return
			}
			o := orders{Saved: p, From: p.Seed, Count: *roundsFlag, Stop: true, Logs: *logsFlag}
			if *seedFlag != "" {
				seed, err := strconv.ParseUint(*seedFlag, 0, 64)
				if err != nil {
					t.Fatal(err)
				}
				o.From, o.Count, o.Traces = seed, 1, true
			}
			children(t, binary, o, func(r report) { tellSchedule(t, r) })
		})
	}
}

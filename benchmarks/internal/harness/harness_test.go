// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package harness

import (
	"flag"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestMedian(t *testing.T) {
	never := math.Inf(1)
	for want, values := range map[float64][]float64{2: {3, 1, 2}, 2.5: {4, 1, 2, 3}, never: {1, never, never}, 3: {1, 3, never}} {
		if got := Median(values); got != want {
			t.Errorf("the median of %v is %v, want %v", values, got, want)
		}
	}
}

func TestPercentile(t *testing.T) {
	var values []float64
	for i := range 100 {
		values = append(values, float64(100-i))
	}
	if p50, p99 := Percentile(values, 50), Percentile(values, 99); p50 != 50 || p99 != 99 {
		t.Errorf("p50 %v, p99 %v; want 50 and 99", p50, p99)
	}
	if got := Percentile(nil, 50); !math.IsInf(got, 1) {
		t.Errorf("p50 of no values = %v, want +Inf", got)
	}
}

func TestSystemsTakeTurnsAfterTheWarmUp(t *testing.T) {
	turn := 0.0
	samples, err := Interleave([]string{"a", "b"}, 1, 2, func(string) (Figures, error) {
		turn++
		return Figures{"turn": turn}, nil
	})
	if got := fmt.Sprint(samples); err != nil || got != "[map[turn:[3 5]] map[turn:[4 6]]]" {
		t.Errorf("Interleave = %s, %v; want turns [3 5] and [4 6]", got, err)
	}
}

func TestFlags(t *testing.T) {
	for line, want := range map[string]string{
		"":                    "[put get] [1 8]",
		"-parts get -sizes 3": "[get] [3]",
		"-parts get,put":      "[put get] [1 8]",
		"-parts gets":         `"gets" is none of put,get`,
		"-sizes 1,0":          `"0" is no positive number`,
	} {
		var parts []string
		var sizes []int
		flags := flag.NewFlagSet("", flag.ContinueOnError)
		flags.SetOutput(io.Discard)
		Choice(flags, &parts, "parts", []string{"put", "get"}, "")
		Counts(flags, &sizes, "sizes", []int{1, 8}, "")
		err := flags.Parse(strings.Fields(line))
		if got := fmt.Sprint(parts, sizes, err); !strings.Contains(got, want) {
			t.Errorf("%q: %s, want %s", line, got, want)
		}
	}
}

// A sleeper is a benchmark job that starts a sleep process and never stops it.
type sleeper struct {
	dir     string
	process *Process
}

func (s *sleeper) Flags(*flag.FlagSet) {}

func (s *sleeper) Measure(r *Run) (err error) {
	s.dir = r.Dir
	s.process, err = r.Start("sleep", exec.Command("sleep", "600"))
	return err
}

func TestRunLeavesNothingBehind(t *testing.T) {
	s := new(sleeper)
	if err := Execute([]Scenario{{Name: "sleep", Dir: t.TempDir(), Job: s}}, []string{"sleep"}, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(s.dir); err == nil || !s.process.HasEnded() {
		t.Errorf("after the run, Stat of its directory = %v and process exited = %t; want the directory removed and the process stopped", err, s.process.HasEnded())
	}
}

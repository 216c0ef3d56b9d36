// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lateral/benchmarks/internal/harness"
)

// lastOf must return the sequence number of the last write to a key, or -1 if the key was never written.
func TestLastOf(t *testing.T) {
	// Compute the expected results by replaying the order in which fill writes.
	for _, c := range []struct{ writers, keys, n int }{{1, 4, 0}, {1, 4, 3}, {1, 4, 9}, {2, 4, 1}, {2, 7, 5}, {3, 10, 100}} {
		want := map[int]int{}
		for w := range c.writers {
			for j := range c.n {
				want[w+c.writers*(j%(c.keys/c.writers))] = j
			}
		}
		for k := range c.keys {
			last, ok := want[k]
			if !ok {
				last = -1
			}
			if got := lastOf(k, c.writers, c.keys, c.n); got != last {
				t.Errorf("%+v: key %d has %d last, want %d", c, k, got, last)
			}
		}
	}
}

func TestCompareDumps(t *testing.T) {
	for _, c := range []struct {
		va, vb      string
		la, lb      int64
		drops       bool
		differ, old int
	}{
		{"A:5", "A:5", 5, 3, false, 0, 0},
		{"B:3", "B:3", 5, 3, false, 0, 0},
		{"A:6", "A:6", 5, 3, false, 0, 0}, // a put that reported failure but was applied
		{"A:4", "A:4", 5, 3, false, 0, 1},
		{"A:5", "B:3", 5, 3, false, 1, 0},
		{"-", "A:5", 5, -1, false, 1, 1},
		{"-", "A:5", 5, -1, true, 0, 0},
		{"held:1", "A:5", 5, -1, true, 1, 1},
		{"held:1", "held:1", -1, -1, true, 0, 0},
		{"bulk:1", "bulk:1", 1, -1, false, 0, 1},
	} {
		differ, old := compareDumps([]string{c.va}, []string{c.vb}, []int64{c.la}, []int64{c.lb}, c.drops)
		if differ != c.differ || old != c.old {
			t.Errorf("compareDumps found %[2]d different and %[3]d outdated keys, want %+[1]v", c, differ, old)
		}
	}
}

// travel derives the propagation figures from the timestamps of puts and reads.
func TestTravel(t *testing.T) {
	f := harness.Figures{}
	// The first value is visible before its put returns, the second is still stale 2 µs afterwards,
	// and the third never arrives.
	travel([]int64{1000, 9000, 20_000, 30_000, 50_000, 60_000}, []int64{0, 5000, 32_000, 33_000, 70_000, -1}, f)
	if f["fresh50"] != 4 || f["unseen"] != 1 || math.Round(f["stale"]) != 67 || f["stalemax"] != never {
		t.Errorf("figures = %v, want fresh50=4, unseen=1, stale=67, stalemax=never", f)
	}
	travel([]int64{20_000, 30_000}, []int64{32_000, 33_000}, f)
	if f["stalemax"] != 2 || f["fresh99"] != 13 || f["stale"] != 100 {
		t.Errorf("figures = %v, want stalemax=2, fresh99=13, stale=100", f)
	}
}

func TestReport(t *testing.T) {
	r := &report{Settings: full, Engines: []string{"jcs13", "lateral", "redis", "lateral-invalidate"}, Loads: []string{"1", "2"}, Rounds: 3, Notes: []string{"a | b"}, Figures: map[string]map[string][]cell{
		"put1-100": {"jcs13": {10, 30, 20}, "lateral": {60, 60, 60}},
		"fresh99":  {"redis": {50}, "lateral-invalidate": {100}},
		"join":     {"jcs13": {cell(never)}, "lateral": {2}, "redis": {cell(unknown)}},
	}}
	text, page := r.text(), r.markdown()
	for _, want := range []string{"20 (×3)", "10 30 20", "never", "50 (×0.5)"} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
	// A result that beats Lateral is bold, and a pipe character in a note is escaped.
	for _, want := range []string{"| **50** | 100 |", "| never | 2 |", `a \| b`, "](../benchmarks/join.svg)"} {
		if !strings.Contains(page, want) {
			t.Errorf("no %q in\n%s", want, page)
		}
	}
	if got, want := r.summary(), "p99 | µs | – | – | 50 (×0.5) | 100 |"; !strings.Contains(got, want) {
		t.Errorf("no %q in\n%s", want, got)
	}
	if svg := r.plots()["join"]; !strings.Contains(svg, "never") || !strings.Contains(svg, "not offered") {
		t.Errorf("join plot lacks the label 'never' or 'not offered':\n%s", svg)
	}
	for id := range r.Figures { // figures survive a JSON round trip
		b, err := json.Marshal(r.Figures[id])
		back := map[string][]cell{}
		if err == nil {
			err = json.Unmarshal(b, &back)
		}
		if fmt.Sprint(back) != fmt.Sprint(r.Figures[id]) || err != nil {
			t.Errorf("%s became %s, then %v; error %v", fmt.Sprint(r.Figures[id]), b, back, err)
		}
	}
	for _, s := range sections(full) {
		for _, w := range s.rows {
			if w.plot != "" && titles[w.plot] == "" {
				t.Errorf("plot %s has no title", w.plot)
			}
		}
	}
}

func TestMerge(t *testing.T) {
	r := &report{Settings: full, Figures: map[string]map[string][]cell{"get1": {"jcs13": {1}, "lateral": {2, 3}}, "join": {"lateral": {4}}}}
	newer := &report{Settings: tiny, Figures: map[string]map[string][]cell{"get1": {"lateral": {5}}}}
	if r.merge(newer) == nil {
		t.Error("a run with other settings was merged")
	}
	newer.Settings = full
	err := r.merge(newer)
	if got := fmt.Sprint(r.Figures); err != nil || len(r.Notes) != 1 || got != "map[get1:map[jcs13:[1] lateral:[5]] join:map[lateral:[4]]]" {
		t.Errorf("merged figures = %s, notes %q, error %v; want only Lateral's get1 replaced, and one note", got, r.Notes, err)
	}
	newer.Machine = "another"
	err = r.merge(newer)
	if err != nil || len(r.Notes) != 1 || !strings.HasSuffix(r.Notes[0], " on another") {
		t.Errorf("merge from another machine: notes %q, error %v; want one note with that machine's name", r.Notes, err)
	}
}

func TestWriteFiles(t *testing.T) {
	dir := t.TempDir()
	for _, d := range []string{"docs/jcs", "benchmarks/results"} {
		if err := os.MkdirAll(filepath.Join(dir, d), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	page := filepath.Join(dir, "docs/jcs/benchmarks.md")
	r := &report{Settings: full, Engines: []string{"lateral"}, Loads: []string{"1"}, Figures: map[string]map[string][]cell{"join": {"lateral": {2}}}}
	if err := os.WriteFile(page, []byte("before\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := r.writeFiles(dir); err == nil {
		t.Error("writeFiles accepted a page without section markers")
	}
	if err := os.WriteFile(page, []byte("before\n"+compareSection.Begin()+"WAS\n"+compareSection.End()+"after\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := r.writeFiles(dir); err != nil {
		t.Fatal(err)
	}
	text, _ := os.ReadFile(page)
	if s := string(text); !strings.HasPrefix(s, "before\n"+compareSection.Begin()+"\n| | | Lateral") || !strings.HasSuffix(s, compareSection.End()+"after\n") || strings.Contains(s, "WAS") {
		t.Errorf("page = %q, want only the marked section replaced", s)
	}
	for _, name := range []string{"docs/benchmarks/join.svg", "benchmarks/results/compare.txt", "benchmarks/results/compare.json"} {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			t.Error(err)
		}
	}
}

func TestMissingProgramsAreReported(t *testing.T) {
	err := missing(engines, func(string) (string, error) { return "", errors.New("no") })
	for _, want := range []string{"java", "javac", "mvn", "redis-server"} {
		if err == nil || !strings.Contains(err.Error(), want+" is not in PATH") {
			t.Errorf("%s is not reported as missing in %v", want, err)
		}
	}
	if err := missing([]*engine{engineOf("lateral")}, func(string) (string, error) { return "", errors.New("no") }); err != nil {
		t.Error(err)
	}
}

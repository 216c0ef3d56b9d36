// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package main

import (
	"cmp"
	"encoding/xml"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"lateral/benchmarks/internal/harness"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/redistest"
)

func TestSlowestHostCountsForASetup(t *testing.T) {
	s := setup{visitors: make([]func() error, 2)}
	if got := s.slowest(harness.Samples{hostFigure(0): {1, 9, 2}, hostFigure(1): {4, 3, 5}, "ping": {7}}); got != 4 {
		t.Errorf("got %v, want the median of the second host", got)
	}
}

func TestTicks(t *testing.T) {
	for end, want := range map[float64]string{1.98: "[0 0.5 1 1.5 2]", 24: "[0 5 10 15 20]", 95: "[0 20 40 60 80]", 100: "[0 20 40 60 80 100]"} {
		if got := fmt.Sprint(ticks(end)); got != want {
			t.Errorf("up to %v: %s, want %s", end, got, want)
		}
	}
}

func TestPagesArePublished(t *testing.T) {
	root := t.TempDir()
	err := os.CopyFS(root, fstest.MapFS{pagePath: {Data: []byte(pagesSection.Begin() + pagesSection.End())}, "docs/" + pagesPlotLink: {}})
	if err != nil {
		t.Fatal(err)
	}
	c := &chart{title: "a <page>", roundTrips: []float64{1, 2}, curves: []curve{{name: "near & far", times: []float64{5, 10}}}}
	if err := publishPages(root, []*chart{c}, "Conditions."); err != nil {
		t.Fatal(err)
	}
	text, _ := os.ReadFile(filepath.Join(root, pagePath))
	if !strings.Contains(string(text), "| 1.00 ms | 2.00 ms |\n|---|---|---|\n| near & far | 5.00 | 10.0 |\n\nConditions.") {
		t.Errorf("published page lacks the table and its conditions:\n%s", text)
	}
	var image struct {
		Line struct {
			Points string `xml:"points,attr"`
		} `xml:"g>polyline"`
	}
	svg, _ := os.ReadFile(filepath.Join(root, "docs", pagesPlotLink))
	err = xml.Unmarshal(svg, &image)
	if middleToCorner := "205.0,147.5 360.0,45.0"; err != nil || image.Line.Points != middleToCorner {
		t.Errorf("plot: error %v in\n%s\nwant a line through %s", err, svg, middleToCorner)
	}
}

// runPages runs the web page benchmark and checks how many setups it measured. Each setup must have two timings: one
// on loopback and one with added network latency.
func runPages(t *testing.T, setups int, flags ...string) {
	t.Helper()
	job := new(pagesJob)
	execute(t, job, append(flags, "-servers", redistest.Redis8.Program(t), "-micros", "300", "-rounds", "1")...)
	if (job.model == nil) == (job.frontPage == nil) {
		t.Fatalf("want one of %v and %v", job.model, job.frontPage)
	}
	curves := cmp.Or(job.model, job.frontPage).curves
	if len(curves) != setups || slices.ContainsFunc(curves, func(c curve) bool { return len(c.times) != 2 || slices.Min(c.times) <= 0 }) {
		t.Errorf("curves = %+v, want %d with two positive timings each", curves, setups)
	}
}

func TestModelPageRunsWithoutWordPress(t *testing.T) {
	lab.Long(t)
	runPages(t, 8, "-wordpress", t.TempDir())
}

func TestWordPressRuns(t *testing.T) {
	lab.Long(t)
	w := wordpress{dir: defaultWordPress, mariadb: defaultMariaDB, plugin: filepath.Join(lab.Checkouts(t), "redis-cache")}
	if err := w.find(""); err != nil {
		t.Skip(err)
	}
	runPages(t, 5, "-parts", "wordpress", "-plugin", w.plugin)
}

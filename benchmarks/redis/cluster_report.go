// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"fmt"
	"os"
	"path/filepath"

	"lateral/benchmarks/internal/harness"
)

const (
	pagePath = "docs/benchmarks.md"
	plotLink = "benchmarks/cluster.svg"

	perSecond = "/s" // the only unit of which more is better
)

var clusterSection = harness.Section{Name: "cluster", Command: "go run ./benchmarks/redis cluster -write"}

var resultHead = []string{"on the slowest host", "Lateral", "beside", "ratio", "on the primary", "CPU ratio", "goal"}

// A result is a row of the table. A figure that it lacks is 0.
type result struct {
	title, unit, rival string
	ours, theirs       float64
	ratio, onPrimary   float64
	cpu, cpuRatio      float64 // µs per operation, and its ratio
	goal               goal
	failed             bool
}

// A goal is what a row is to reach. The zero goal is none.
type goal struct {
	text string
	met  func(result) bool
}

func atLeast(ratio float64) goal {
	return goal{fmt.Sprint("≥ ", ratio), func(r result) bool { return r.ratio >= ratio }}
}

func atMost(ratio float64) goal {
	return goal{fmt.Sprint("≤ ", ratio), func(r result) bool { return r.ratio <= ratio }}
}

func cpuAtMost(ratio float64) goal {
	return goal{fmt.Sprint("CPU ≤ ", ratio), func(r result) bool { return r.cpuRatio <= ratio }}
}

var shortWait = goal{"100 ms or ≤ 1", func(r result) bool { return r.ours <= max(100, r.theirs) }}

func (r result) fallsShort() bool { return r.goal.met != nil && !r.goal.met(r) }

func (r result) cells() []string {
	if r.failed {
		return []string{r.title, "**failed**", "", "", "", "", r.goal.text}
	}
	onPrimary, cpu, verdict := "", "", r.goal.text
	if r.unit == perSecond {
		onPrimary, cpu = harness.Fixed(r.onPrimary, 2), fmt.Sprintf("%.2f (%s µs)", r.cpuRatio, figure(r.cpu))
	}
	if r.fallsShort() {
		verdict += ", **missed**"
	}
	return []string{r.title, r.amount(r.ours), r.amount(r.theirs) + ", " + r.rival, harness.Fixed(r.ratio, 2), onPrimary, cpu, verdict}
}

func (r result) amount(v float64) string {
	if r.unit == perSecond {
		return figure(v) + r.unit
	}
	return figure(v) + " " + r.unit
}

func figure(v float64) string {
	switch {
	case v >= 999_500:
		return fmt.Sprintf("%.3g M", v/1e6)
	case v >= 10_000:
		return fmt.Sprintf("%.0f k", v/1e3)
	case v >= 10:
		return harness.Fixed(v, 0)
	}
	return harness.Fixed(v, 1)
}

// publish replaces the table and the plot in a clone.
func publish(root string, results []result, conditions string) error {
	rows := [][]string{resultHead}
	for _, r := range results {
		rows = append(rows, r.cells())
	}
	text := fmt.Sprintf("\n%s\n%s\n\n![The rates and waits of the table](%s)\n\n", harness.Table(rows), conditions, plotLink)
	path := filepath.Join(root, pagePath)
	if err := clusterSection.Replace(path, text); err != nil {
		return err
	}
	plotPath := filepath.Join(filepath.Dir(path), plotLink)
	if err := os.MkdirAll(filepath.Dir(plotPath), 0o755); err != nil {
		return err
	}
	return os.WriteFile(plotPath, []byte(plot(results)), 0o644)
}

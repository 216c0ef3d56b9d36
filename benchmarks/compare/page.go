// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"lateral/internal/plot"
)

var versionNumber = regexp.MustCompile(`\d+\.\d+[.\d]*`)

// version is the number in what a program says of itself, "?" if there is none.
func version(name string, args ...string) string {
	out, err := exec.Command(name, args...).CombinedOutput()
	if n := versionNumber.Find(out); err == nil && n != nil {
		return string(n)
	}
	return "?"
}

// titles name the plots, and the rows of the page.
var titles = map[string]string{
	"all-100":  "Writes delivered, 1 writer",
	"all8-100": "Writes delivered, 8 writers",
	"fresh":    "Write visible on the peer, p50",
	"fresh99":  "Write visible on the peer, p99",
	"stale":    "Writes followed by a stale read",
	"gets":     "Local reads, 1 thread",
	"memory":   "Memory per 100-byte element",
	"join":     "Filling a new node",
	"heal":     "Convergence after a partition",
	"diverged": "Left different by a partition",
	"acks":     "Acknowledged writes, 1 writer",
	"acklost":  "Acknowledged, lost by kill -9",
}

// again writes the page and the plots anew from the results of an earlier run.
func again() error {
	dir, err := moduleDir()
	if err != nil {
		return err
	}
	text, err := os.ReadFile(filepath.Join(dir, "benchmarks/results/compare.json"))
	if err != nil {
		return err
	}
	var r report
	if err := json.Unmarshal(text, &r); err != nil {
		return fmt.Errorf("compare.json: %w", err)
	}
	return r.writeFiles(dir)
}

// markdown returns the summary for the manual: the measures that have a plot. The text report
// has all of them.
func (r *report) markdown() string {
	var b strings.Builder
	whole, part := r.kinds()
	for _, es := range [][]*engine{whole, part} {
		if len(es) > 0 {
			b.WriteString("\n" + r.markdownTable(es))
		}
	}
	b.WriteString("\n")
	for _, line := range append([]string{r.head()[0]}, r.Notes...) {
		fmt.Fprintf(&b, "- %s\n", strings.ReplaceAll(line, "|", "\\|"))
	}
	return b.String() + "\n"
}

func (r *report) markdownTable(es []*engine) string {
	var b strings.Builder
	b.WriteString("| | ")
	for _, e := range es {
		b.WriteString("| " + e.name + " ")
	}
	b.WriteString("|\n|---|---" + strings.Repeat("|---", len(es)) + "|\n")
	for _, s := range sections(r.Settings) {
		for _, w := range s.rows {
			if w.plot == "" || len(r.Figures[w.id]) == 0 {
				continue
			}
			fmt.Fprintf(&b, "| [%s](benchmarks/%s.svg) | %s ", titles[w.plot], w.plot, w.unit)
			for _, e := range es {
				text := plot.Number(median(r.Figures[w.id][e.short]))
				if q := r.ratio(w, e); w.ratio && finite(q) && q < 1 {
					text = "**" + text + "**" // where Lateral is behind
				}
				b.WriteString("| " + text + " ")
			}
			b.WriteString("|\n")
		}
	}
	return b.String()
}

// plots are by the name of their file.
func (r *report) plots() map[string]string {
	out := map[string]string{}
	whole, part := r.kinds()
	for _, s := range sections(r.Settings) {
		for _, w := range s.rows {
			if w.plot == "" || len(r.Figures[w.id]) == 0 {
				continue
			}
			c := plot.Bars{Title: titles[w.plot], Unit: w.unit, Log: w.ratio || w.id == "heal"}
			for _, e := range append(whole, part...) {
				v := median(r.Figures[w.id][e.short])
				bar := plot.Bar{Label: e.name, Value: v, Ours: e.lateral()}
				if v != v {
					bar.Note = "not offered, or not measured"
				}
				c.Bars = append(c.Bars, bar)
			}
			out[w.plot] = c.SVG()
		}
	}
	return out
}

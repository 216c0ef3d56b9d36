// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lateral/benchmarks/internal/harness"
	"lateral/internal/app/cli/bench"
)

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

// again writes page and plots from the stored results, updated by a newer run if there is one.
func again(newer *report) error {
	dir, err := harness.Root()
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
	if newer != nil {
		if err := r.merge(newer); err != nil {
			return err
		}
	}
	return r.writeFiles(dir)
}

// merge takes the figures of a partial run, and notes where they come from.
func (r *report) merge(newer *report) error {
	if len(newer.Notes) > 0 {
		return fmt.Errorf("nothing was written, as the run is incomplete: %s", newer.Notes[0])
	}
	if newer.Settings.Hold != r.Settings.Hold || newer.Settings.Partition != r.Settings.Partition {
		return fmt.Errorf("nothing was written: the stored results have -hold %d -partition %v", r.Settings.Hold, r.Settings.Partition)
	}
	for id, byEngine := range newer.Figures {
		if r.Figures[id] == nil {
			r.Figures[id] = map[string][]cell{}
		}
		maps.Copy(r.Figures[id], byEngine)
	}
	measured := slices.Concat(r.Engines, newer.Engines)
	r.Engines = slices.DeleteFunc(shorts(engines), func(short string) bool { return !slices.Contains(measured, short) })
	note := fmt.Sprintf("the figures of `%s` %s", newer.Command, separateRun)
	// The run has replaced the figures of an earlier one with the same command, on whichever machine.
	r.Notes = slices.DeleteFunc(r.Notes, func(n string) bool { return strings.HasPrefix(n, note) })
	if newer.Machine != r.Machine {
		note += " on " + newer.Machine
	}
	r.Notes = append(r.Notes, note)
	return nil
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
		if strings.Contains(line, separateRun) { // compare.txt has it
			continue
		}
		fmt.Fprintf(&b, "- %s\n", strings.ReplaceAll(line, "|", "\\|"))
	}
	return b.String() + "\n"
}

const separateRun = "are from a separate run"

// summary is one table of the rows that -brief measures.
func (r *report) summary() string {
	whole, part := r.kinds()
	rows := []row{
		{"get1", "reads, 1 thread", "gets/s", true, true, ""},
		{"get2", "reads, 2 threads", "gets/s", true, true, ""},
		{"fresh50", "put seen at the peer, p50", "µs", false, true, ""},
		{"fresh99", "put seen at the peer, p99", "µs", false, true, ""},
		{"unseen", "not seen within 5 s", "puts", false, false, ""},
		{"mem", "live heap per element", "bytes", false, true, ""},
		{"rss", "resident set per element", "bytes", false, true, ""},
	}
	return "- " + strings.Join(append(r.head(), r.Notes...), "\n- ") + "\n\n" + r.table(rows, append(whole, part...))
}

func (r *report) markdownTable(es []*engine) string {
	table := [][]string{tableHead(es, "")}
	for _, s := range sections(r.Settings) {
		for _, w := range s.rows {
			if w.plot == "" || len(r.Figures[w.id]) == 0 {
				continue
			}
			line := []string{fmt.Sprintf("[%s](../benchmarks/%s.svg)", titles[w.plot], w.plot), w.unit}
			for _, e := range es {
				text := bench.PlotNumber(harness.Median(r.Figures[w.id][e.short]))
				if q := r.ratio(w, e); w.ratio && finite(q) && q < 1 {
					text = "**" + text + "**" // where Lateral is behind
				}
				line = append(line, text)
			}
			table = append(table, line)
		}
	}
	return harness.Table(table)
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
			c := bench.PlotBars{Title: titles[w.plot], Unit: w.unit, Log: w.ratio || w.id == "heal"}
			for _, e := range append(whole, part...) {
				v := harness.Median(r.Figures[w.id][e.short])
				bar := bench.PlotBar{Label: e.name, Value: v, Ours: e.lateral()}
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

// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"slices"
	"strings"

	"lateral/benchmarks/internal/meter"
)

// A trial is what each round repeats.
type trial struct {
	spec  spec
	test  string
	depth int
}

// A sample is requests per second, µs of CPU time per request, p99 latency in ms, and the
// percentage of the run in which the client was on a core.
type sample struct{ rate, cpu, p99, busy float64 }

type samples struct{ rate, cpu, p99, busy []float64 }

type results struct {
	specs   []spec
	tests   []string
	depths  []int
	samples map[trial]samples
}

func (r *results) add(t trial, m sample) {
	s := r.samples[t]
	r.samples[t] = samples{append(s.rate, m.rate), append(s.cpu, m.cpu), append(s.p99, m.p99), append(s.busy, m.busy)}
}

func (s samples) median() sample {
	return sample{meter.Median(s.rate), meter.Median(s.cpu), meter.Median(s.p99), meter.Median(s.busy)}
}

// reference is the fastest server of a role that is comparable with t's, if there is one.
func (r *results) reference(t trial, of role) samples {
	best, rate := samples{}, 0.0
	for _, s := range r.specs {
		if s.role != of || s.nodes() != t.spec.nodes() || of == previous && (s.setup != t.spec.setup || s.procs != t.spec.procs) {
			continue
		}
		if m := r.samples[trial{s, t.test, t.depth}]; m.median().rate > rate {
			best, rate = m, m.median().rate
		}
	}
	return best
}

type column struct {
	title    string
	decimals int
	value    func(t trial, median sample) float64
}

var (
	rateColumn = column{"k requests/s", 0, func(_ trial, m sample) float64 { return m.rate / 1e3 }}
	cpuColumn  = column{"CPU µs/request", 2, func(_ trial, m sample) float64 { return m.cpu }}
)

// ratios has a row for each test and setup of Lateral.
func (r *results) ratios() string {
	columns := []column{rateColumn, cpuColumn}
	legend := "Lateral is ahead where the ratio of rates is above 1 and that of CPU time below 1."
	var names []string
	for _, s := range r.specs {
		if s.role == rival {
			names = append(names, s.product)
		}
	}
	if len(names) > 0 {
		legend += " Server: the faster in each cell of " + strings.Join(slices.Compact(names), " and ") + ", with a replica beside two nodes."
		columns = append(columns, r.ratioColumns("server", rival)...)
	}
	if slices.ContainsFunc(r.specs, func(s spec) bool { return s.role == previous }) {
		columns = append(columns, r.ratioColumns("baseline", previous)...)
	}
	ours := slices.DeleteFunc(slices.Clone(r.specs), func(s spec) bool { return s.role != subject })
	if len(ours) == 0 {
		return r.details()
	}
	return legend + "\n\n" + r.table(ours, columns)
}

func (r *results) ratioColumns(name string, of role) []column {
	return []column{
		{"Rate × " + name, 2, func(t trial, _ sample) float64 { return meter.Ratio(r.samples[t].rate, r.reference(t, of).rate) }},
		{"CPU × " + name, 2, func(t trial, _ sample) float64 { return meter.Ratio(r.samples[t].cpu, r.reference(t, of).cpu) }},
	}
}

// details has a row for each test and server.
func (r *results) details() string {
	return r.table(r.specs, []column{rateColumn, cpuColumn,
		{"p99 ms", 2, func(_ trial, m sample) float64 { return m.p99 }},
		{"Client busy, %", 0, func(_ trial, m sample) float64 { return m.busy }},
		{"Range of rates, % of median", 0, func(t trial, m sample) float64 {
			rates := append([]float64{m.rate}, r.samples[t].rate...)
			return 100 * (slices.Max(rates) - slices.Min(rates)) / m.rate
		}},
	})
}

func (r *results) table(specs []spec, columns []column) string {
	rows := [][]string{{"Pipelined " + r.byDepth(func(depth int) string { return fmt.Sprint(depth) }), "Setup"}}
	for _, c := range columns {
		rows[0] = append(rows[0], c.title)
	}
	for _, test := range r.tests {
		for _, s := range specs {
			row := []string{strings.ToUpper(test), s.String()}
			for _, c := range columns {
				row = append(row, r.byDepth(func(depth int) string {
					t := trial{s, test, depth}
					return meter.Fixed(c.value(t, r.samples[t].median()), c.decimals)
				}))
			}
			rows = append(rows, row)
		}
	}
	return meter.Table(rows)
}

func (r *results) byDepth(text func(depth int) string) string {
	var parts []string
	for _, depth := range r.depths {
		parts = append(parts, text(depth))
	}
	return strings.Join(parts, " / ")
}

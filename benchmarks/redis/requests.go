// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"cmp"
	"flag"
	"fmt"
	"regexp"
	"time"

	"lateral/benchmarks/internal/harness"
)

// A requestsJob measures what one request costs while no other is under way:
//
//	go run ./benchmarks/redis requests -write              all rows, into the manual
//	go run ./benchmarks/redis requests -rows SET -hosts 3  some rows
//	go run ./benchmarks/redis requests -rows finds         the requests that change nothing
//
// One client with a password uses a follower, and the server's master. There each write is followed by WAIT.
type requestsJob struct {
	bench
	rows          string
	hosts, rounds int
	duration      time.Duration
	write         bool

	table [][]string
}

var requestsSection = harness.Section{Name: "requests", Command: "go run ./benchmarks/redis requests -write"}

func (j *requestsJob) Flags(flags *flag.FlagSet) {
	j.productFlags(flags, "valkey9")
	flags.StringVar(&j.rows, "rows", "", "a regular expression for a part of their titles")
	harness.Count(flags, &j.hosts, "hosts", 2, "hosts of Lateral")
	harness.Count(flags, &j.rounds, "rounds", 5, "rounds of each row, whose median counts; one more warms up")
	flags.DurationVar(&j.duration, "time", 200*time.Millisecond, "length of each measurement")
	flags.BoolVar(&j.write, "write", false, "replace the table of "+pagePath)
}

// A caller is the only client of a system.
type caller struct {
	*client
	system *system
}

func (j *requestsJob) Measure(r *harness.Run) error {
	chosen, err := regexp.Compile(j.rows)
	if err != nil {
		return fmt.Errorf("-rows: %w", err)
	}
	if len(j.serverNames) == 0 {
		return errNoServer
	}
	if err := j.openWithOneServer(r); err != nil {
		return err
	}
	var callers []caller
	for _, p := range j.products() {
		s, err := j.start(p, layout{hosts: j.hosts})
		if err != nil {
			return err
		}
		defer s.stop()
		c := dial(s.lastEntry())
		defer c.close()
		c.waits = p.server
		prepareSite(c)
		callers = append(callers, caller{c, s})
	}
	defer confineClients()()
	j.table = [][]string{{"Lateral / " + j.servers[0].name, "sent by", "CPU, µs", "ratio", "time, µs", "wake-ups", "system calls"}}
	harness.PrintHead(j.table[0]...)
	for _, q := range loneRequests {
		if !chosen.MatchString(q.title) {
			continue
		}
		if err := j.compare(q, callers); err != nil {
			return fmt.Errorf("%s: %w", q.title, err)
		}
	}
	if !j.write {
		return nil
	}
	return requestsSection.Replace(pagePath, fmt.Sprintf("\n%s\n%s Figures are medians of %d rounds of %v.\n\n",
		harness.Table(j.table), j.provenance(), j.rounds, j.duration))
}

func (j *requestsJob) compare(q loneRequest, callers []caller) error {
	samples, err := harness.Interleave(callers, 1, j.rounds, func(c caller) (harness.Figures, error) { return c.measure(q, j.duration) })
	if err != nil {
		return err
	}
	for i, c := range callers {
		var requests int
		calls := c.system.processes().SystemCalls(func() { requests = len(c.repeat(q, j.duration)) })
		samples[i]["calls"] = []float64{calls / float64(requests)}
		err = cmp.Or(err, c.err)
	}
	both := func(name string, decimals int) string {
		return harness.Fixed(samples[0].Median(name), decimals) + " / " + harness.Fixed(samples[1].Median(name), decimals)
	}
	ratio := harness.Fixed(samples[0].Median("cpu")/samples[1].Median("cpu"), 1)
	row := []string{q.title, q.senders, both("cpu", 0), ratio, both("time", 0), both("wakes", 1), both("calls", 0)}
	j.table = append(j.table, row)
	harness.PrintRow(row...)
	return err
}

func (c caller) measure(q loneRequest, length time.Duration) (harness.Figures, error) {
	all := c.system.processes()
	wakes, cpu := all.WakeUps(), all.CPU()
	times := c.repeat(q, length)
	cpu, wakes = all.CPU()-cpu, all.WakeUps()-wakes
	n := float64(len(times))
	return harness.Figures{"time": harness.Median(times), "cpu": harness.Micros(cpu) / n, "wakes": float64(wakes) / n}, c.system.explain(c.err)
}

// repeat returns the time of each request, in µs.
func (c caller) repeat(q loneRequest, length time.Duration) (times []float64) {
	c.renew()
	for end := time.Now().Add(length); c.err == nil && time.Now().Before(end); time.Sleep(q.pause) {
		began := time.Now()
		q.exchange(c.client)
		times = append(times, harness.Micros(time.Since(began)))
	}
	return times
}

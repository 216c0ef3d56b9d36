// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/benchmarks/internal/harness"
)

// A growthJob times every command at two sizes of its data, on one host and on a server without a replica. It lists the
// commands whose time grows faster than the server's, and fails if growth.txt has no case for a command.
type growthJob struct {
	bench
	small, large int
	data         []string
	verbose      bool
}

func (j *growthJob) Flags(flags *flag.FlagSet) {
	j.productFlags(flags, "redis8")
	harness.Count(flags, &j.small, "small", 10_000, "the smaller number of keys or members")
	harness.Count(flags, &j.large, "large", 1_000_000, "the larger one")
	var names []string
	for _, set := range caseSets() {
		names = append(names, set.name)
	}
	harness.Choice(flags, &j.data, "data", names, "the data sets")
	flags.BoolVar(&j.verbose, "v", false, "list every case")
}

const (
	// A case runs at least once, and until it has run so often or so long.
	mostRuns    = 101
	runningTime = 250 * time.Millisecond
	// longRequest is the time above which a case runs once more, while another client measures its wait.
	longRequest = 10 * time.Millisecond
)

// A timing is the result of a case on one server at one size.
type timing struct {
	median time.Duration
	wait   time.Duration // the longest of another client; 0 for a short request
}

// A growthRow is the timings of a case, at the smaller size and the larger.
type growthRow struct {
	name         string
	ours, rivals [2]timing // rivals is zero for a command that Redis lacks
}

func (j *growthJob) Measure(r *harness.Run) (err error) {
	if j.small < 1000 || j.large <= j.small {
		return errors.New("-small must be at least 1000, and -large more")
	}
	if err := j.openWithOneServer(r); err != nil {
		return err
	}
	var rows []growthRow
	for _, set := range caseSets() {
		if !slices.Contains(j.data, set.name) {
			continue
		}
		var results [2][2][]timing // by product and size
		for i, size := range []int{j.small, j.large} {
			for k, p := range j.products() {
				results[k][i], err = j.timeCases(p, set, size)
				if err != nil {
					return fmt.Errorf("%s of %d: %w", set.name, size, err)
				}
			}
		}
		for i, name := range set.rowNames() {
			rows = append(rows, growthRow{
				name:   name,
				ours:   [2]timing{results[0][0][i], results[0][1][i]},
				rivals: [2]timing{results[1][0][i], results[1][1][i]},
			})
		}
	}
	fmt.Print("\n", growthReport(rows, j.verbose))
	return nil
}

// scanCounts returns the values of COUNT with which a whole scan is timed.
func (set *caseSet) scanCounts() []int {
	if set.name != "keys" {
		return nil
	}
	return []int{10, 1000}
}

const wholeScan = "whole SCAN"

func (set *caseSet) rowNames() (names []string) {
	for _, count := range set.scanCounts() {
		names = append(names, fmt.Sprintf("%s, COUNT %d", wholeScan, count))
	}
	for _, c := range set.cases {
		names = append(names, fmt.Sprintf("%s: `%s`", set.name, c.timed))
	}
	return names
}

// A growthRun is a data set of one size on a system of its own.
type growthRun struct {
	*system
	set           caseSet
	size          int
	client, other *client
}

// timeCases returns a timing for each of the rowNames.
func (j *growthJob) timeCases(p product, set caseSet, size int) ([]timing, error) {
	s, err := j.start(p, layout{hosts: 1, socket: true})
	if err != nil {
		return nil, err
	}
	defer s.stop()
	clients := dialMany(s.lastEntry(), 2)
	defer closeAll(clients)
	r := growthRun{system: s, set: set, size: size, client: clients[0], other: clients[1]}
	timings, err := r.timeAll()
	return timings, s.explain(err)
}

func (r *growthRun) timeAll() (timings []timing, err error) {
	if err := errors.Join(r.checkCommands(), r.load()); err != nil {
		return nil, err
	}
	for _, count := range r.set.scanCounts() {
		began := time.Now()
		found, err := r.scanAll(count)
		if err != nil || found < r.size {
			return nil, errors.Join(err, fmt.Errorf("a scan returns %d keys", found))
		}
		timings = append(timings, timing{median: time.Since(began)})
	}
	for _, c := range r.set.cases {
		t, err := r.timeCase(c)
		if err != nil {
			return nil, err
		}
		timings = append(timings, t)
	}
	return timings, nil
}

// scanAll goes through the database with a COUNT, and returns how many keys came.
func (r *growthRun) scanAll(count int) (keys int, err error) {
	c := r.client
	for cursor := "0"; ; {
		c.send("SCAN", cursor, "COUNT", strconv.Itoa(count)).expect("*2\r")
		cursor = c.reply().Text
		found, _ := c.discardReply()
		keys += found
		if cursor == "0" || c.err != nil {
			return keys, c.err
		}
	}
}

// lacksCommand reports whether a server has refused a case because its version does not have the command.
func (r *growthRun) lacksCommand(err error) bool {
	if err == nil || !r.server {
		return false
	}
	return strings.Contains(err.Error(), "ERR unknown command") || strings.Contains(err.Error(), "ERR syntax error")
}

// checkCommands fails if Lateral's table has a command without a case.
func (r *growthRun) checkCommands() error {
	if r.server {
		return nil
	}
	all, err := r.hosts[0].do("COMMAND LIST")
	if missing := withoutCase(all.Texts()); len(missing) > 0 {
		return fmt.Errorf("growth.txt has no case for %v", missing)
	}
	return err
}

// load gives the server the data set, in place of what k holds.
func (r *growthRun) load() error {
	const atOnce = 1000
	err := r.client.discard(slices.Concat([][]string{{"DEL", "k", "few"}, {"SCRIPT", "LOAD", growthScript}, functionLoad("one", growthScript, "'no-writes'")}, r.set.additions("few", 0, 3))...)
	for from := 0; from < r.size && err == nil; from += atOnce {
		err = r.client.discard(r.set.additions("k", from, min(from+atOnce, r.size))...)
	}
	r.processes().Settle(time.Second / 2)
	return err
}

func (r *growthRun) timeCase(c growthCase) (t timing, err error) {
	if r.server && strings.HasPrefix(c.timed, "LATERAL.") {
		return t, nil
	}
	var times []time.Duration
	for began := time.Now(); len(times) < mostRuns && time.Since(began) < runningTime; {
		took, _, err := r.once(c, len(times)+1, false)
		if r.lacksCommand(err) {
			return t, nil
		}
		if err != nil {
			return t, err
		}
		times = append(times, took)
	}
	slices.Sort(times)
	t.median = times[len(times)/2]
	if t.median > longRequest {
		_, t.wait, err = r.once(c, len(times)+1, true)
	}
	return t, err
}

// once runs a case and undoes it. With probe it measures the longest wait of another client's GET.
func (r *growthRun) once(c growthCase, run int, probe bool) (took, wait time.Duration, err error) {
	requests := expand(c.timed, r.size, run)
	timed := func() error {
		began := time.Now()
		err := r.client.discard(requests...)
		took = time.Since(began)
		return err
	}
	if probe {
		wait, err = r.longestWait(timed)
	} else {
		err = timed()
	}
	switch {
	case err != nil:
	case c.undo == "restore":
		err = r.load()
	case c.undo != "":
		err = r.client.discard(expand(c.undo, r.size, run)...)
	}
	return took, wait, err
}

func (r *growthRun) longestWait(during func() error) (longest time.Duration, err error) {
	done := make(chan error, 1)
	go func() { done <- during() }()
	for len(done) == 0 && err == nil {
		time.Sleep(time.Millisecond)
		began := time.Now()
		err = r.other.discard([]string{"GET", "absent"})
		longest = max(longest, time.Since(began))
	}
	return longest, errors.Join(err, <-done)
}

// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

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

func compareGrowth(ctx context.Context, sets []dataSet, both [2]int) (rows []growthRow, err error) {
	for _, set := range sets {
		var results [2][2][]timing // by server and size
		for i, size := range both {
			for j, program := range []string{*lateral, *rival} {
				results[j][i], err = timeDataSet(ctx, program, j == 1, set, size)
				if err != nil {
					return nil, fmt.Errorf("%s, %s of %d: %w", program, set.name, size, err)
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
	return rows, nil
}

// scanCounts returns the values of COUNT with which a whole scan is timed.
func (set *dataSet) scanCounts() []int {
	if set.name != "keys" {
		return nil
	}
	return []int{10, 1000}
}

const wholeScan = "whole SCAN"

func (set *dataSet) rowNames() (names []string) {
	for _, count := range set.scanCounts() {
		names = append(names, fmt.Sprintf("%s, COUNT %d", wholeScan, count))
	}
	for _, c := range set.cases {
		names = append(names, fmt.Sprintf("%s: `%s`", set.name, c.timed))
	}
	return names
}

// A growthRun is a data set of one size on a server of its own.
type growthRun struct {
	server        *server
	set           dataSet
	size          int
	client, other *thinClient
}

// timeDataSet returns a timing for each of the rowNames.
func timeDataSet(ctx context.Context, program string, isRival bool, set dataSet, size int) (timings []timing, err error) {
	r := growthRun{set: set, size: size}
	r.server, err = start(ctx, program, isRival)
	if err != nil {
		return nil, err
	}
	defer r.server.stop()
	for _, c := range []**thinClient{&r.client, &r.other} {
		*c, err = dialThin(r.server.socket())
		if err != nil {
			return nil, err
		}
		defer (*c).Close()
	}
	if err := errors.Join(r.checkCommands(), r.load(ctx)); err != nil {
		return nil, err
	}
	for _, count := range set.scanCounts() {
		began := time.Now()
		found, err := r.client.scanAll(count)
		if err != nil || found < size {
			return nil, errors.Join(err, fmt.Errorf("a scan returns %d keys", found))
		}
		timings = append(timings, timing{median: time.Since(began)})
	}
	for _, c := range set.cases {
		t, err := r.timeCase(ctx, c)
		if err != nil {
			return nil, err
		}
		timings = append(timings, t)
	}
	return timings, nil
}

// checkCommands fails if Lateral's table has a command without a case.
func (r *growthRun) checkCommands() error {
	if r.server.isRival {
		return nil
	}
	all, err := r.server.do("COMMAND", "LIST")
	if missing := withoutCase(all.Texts()); len(missing) > 0 {
		return fmt.Errorf("cases.txt has no case for %v", missing)
	}
	return err
}

// load gives the server the data set, in place of what k holds.
func (r *growthRun) load(ctx context.Context) error {
	const atOnce = 1000
	err := r.client.do(slices.Concat([][]string{{"DEL", "k", "few"}, {"SCRIPT", "LOAD", script}}, r.set.additions("few", 0, 3))...)
	for from := 0; from < r.size && err == nil; from += atOnce {
		err = r.client.do(r.set.additions("k", from, min(from+atOnce, r.size))...)
	}
	r.server.settle()
	return errors.Join(err, ctx.Err())
}

func (r *growthRun) timeCase(ctx context.Context, c growthCase) (t timing, err error) {
	if r.server.isRival && strings.HasPrefix(c.timed, "LATERAL.") {
		return t, nil
	}
	var times []time.Duration
	for began := time.Now(); len(times) < mostRuns && time.Since(began) < runningTime; {
		took, _, err := r.once(ctx, c, len(times)+1, false)
		if r.server.lacksCommand(err) {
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
		_, t.wait, err = r.once(ctx, c, len(times)+1, true)
	}
	return t, errors.Join(err, ctx.Err())
}

// once runs a case and undoes it. With probe it measures the longest wait of another client's GET.
func (r *growthRun) once(ctx context.Context, c growthCase, run int, probe bool) (took, wait time.Duration, err error) {
	requests := expand(c.timed, r.size, run)
	timed := func() error {
		began := time.Now()
		err := r.client.do(requests...)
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
		err = r.load(ctx)
	case c.undo != "":
		err = r.client.do(expand(c.undo, r.size, run)...)
	}
	return took, wait, err
}

func (r *growthRun) longestWait(during func() error) (longest time.Duration, err error) {
	done := make(chan error, 1)
	go func() { done <- during() }()
	for len(done) == 0 && err == nil {
		time.Sleep(time.Millisecond)
		began := time.Now()
		err = r.other.do([]string{"GET", "absent"})
		longest = max(longest, time.Since(began))
	}
	return longest, errors.Join(err, <-done)
}

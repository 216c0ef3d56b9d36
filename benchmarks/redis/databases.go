// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"flag"
	"fmt"
	"strconv"
	"time"

	"lateral/benchmarks/internal/harness"
)

// A databasesJob measures what the number of databases costs. A client of the host that is not the
// primary looks into each database, as OpenVAS does, or stores one key in each.
type databasesJob struct {
	bench
	rounds, empty, used int
	duration            time.Duration
}

func (j *databasesJob) Flags(flags *flag.FlagSet) {
	j.productFlags(flags, "valkey9")
	harness.Count(flags, &j.rounds, "rounds", 3, "rounds of each row, whose median counts")
	harness.Count(flags, &j.empty, "empty", 1025, "databases in the row of empty databases")
	harness.Count(flags, &j.used, "used", 256, "databases in the row with one key in each")
	flags.DurationVar(&j.duration, "time", time.Second, "length of each measurement")
}

// A databasesRow is a number of databases, and the request that each of them gets.
type databasesRow struct {
	count          int
	content, reply string
	request        []string
}

func (j *databasesJob) Measure(r *harness.Run) error {
	if err := j.open(r); err != nil {
		return err
	}
	look := []string{"KEYS", "index"}
	rows := []databasesRow{
		{16, "empty", "*0", look},
		{j.empty, "empty", "*0", look},
		{j.used, "one key in each", "+OK", []string{"SET", key(0), value(0)}},
	}
	harness.PrintHead("databases", "system", "CPU for INFO, µs", "compared with 16", "idle CPU of both hosts, % of a core", "largest host, MB")
	for _, p := range j.products() {
		var first float64
		for i, row := range rows {
			samples, err := j.measureRow(p, row)
			if err != nil {
				return err
			}
			info := samples.Median("info")
			if i == 0 {
				first = info
			}
			harness.PrintRow(fmt.Sprintf("%d, %s", row.count, row.content), p.name, harness.Fixed(info, 0), harness.Fixed(info/first, 1),
				harness.Fixed(samples.Median("idle"), 1), harness.Fixed(samples.Median("resident"), 0))
		}
	}
	return nil
}

func (j *databasesJob) measureRow(p product, row databasesRow) (harness.Samples, error) {
	s, err := j.start(p, layout{hosts: 2, settings: []string{"--databases", strconv.Itoa(row.count)}})
	if err != nil {
		return nil, err
	}
	defer s.stop()
	c := dial(s.lastEntry())
	defer c.close()
	for index := range row.count {
		c.renew()
		c.send("SELECT", strconv.Itoa(index)).send(row.request...).expect("+OK", row.reply)
	}
	if c.err != nil {
		return nil, s.explain(c.err)
	}
	if err := s.settle(); err != nil {
		return nil, s.explain(err)
	}
	samples, err := harness.Interleave([]*system{s}, 0, j.rounds, func(s *system) (harness.Figures, error) {
		began, cpu := time.Now(), s.cpu()
		time.Sleep(j.duration)
		idle := 100 * float64(s.cpu()-cpu) / float64(time.Since(began))

		const requests = 200
		c.renew()
		cpu = s.cpu()
		for i := 0; i < requests && c.err == nil; i++ {
			c.err = c.discard([]string{"INFO"})
		}
		return harness.Figures{"idle": idle, "info": harness.Micros(s.cpu()-cpu) / requests, "resident": float64(s.resident()) / 1e6}, s.explain(c.err)
	})
	if err != nil {
		return nil, err
	}
	return samples[0], nil
}

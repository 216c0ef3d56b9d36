// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"flag"
	"fmt"
	"slices"
	"strconv"
	"syscall"
	"time"

	"lateral/benchmarks/internal/harness"
)

// A degradedJob measures the latency of SET on two hosts, with the replica running and with it down:
//
//	go run ./benchmarks/redis degraded
//	go run ./benchmarks/redis degraded -clients 1,8,200 -time 3s
//
// In every row an acknowledged write survives the power loss of one host. Lateral has appendfsync everysec. The server
// needs WAIT after each write while it has a replica, and appendfsync always while it has none.
type degradedJob struct {
	bench
	clients  []int
	rounds   int
	duration time.Duration
	write    bool

	table [][]string
}

var degradedSection = harness.Section{Name: "degraded", Command: "go run ./benchmarks/redis degraded -write"}

// degradedKeys is the number of keys that each client overwrites in turn.
const degradedKeys = 1000

func (j *degradedJob) Flags(flags *flag.FlagSet) {
	j.productFlags(flags, "valkey9")
	harness.Counts(flags, &j.clients, "clients", []int{1, 50}, "numbers of concurrent clients")
	harness.Count(flags, &j.rounds, "rounds", 5, "rounds of each row, whose median counts; one more warms up")
	flags.DurationVar(&j.duration, "time", time.Second, "length of each measurement")
	flags.BoolVar(&j.write, "write", false, "replace the table of "+pagePath)
}

// A writeTarget is a system in one state, and the host that its clients use.
type writeTarget struct {
	system *system
	state  string
	addr   string
	waits  bool // each write is followed by WAIT
}

func (j *degradedJob) Measure(r *harness.Run) error {
	if err := j.open(r); err != nil {
		return err
	}
	var targets []writeTarget
	for _, p := range j.products() {
		healthy, err := j.start(p, layout{hosts: 2})
		if err != nil {
			return err
		}
		defer healthy.stop()
		degraded, err := j.startWithoutReplica(p)
		if err != nil {
			return err
		}
		defer degraded.stop()
		if p.server {
			targets = append(targets,
				writeTarget{healthy, "healthy, with `WAIT 1`", healthy.lastEntry(), true},
				writeTarget{degraded, "replica down, `appendfsync always`", degraded.lastEntry(), false})
			continue
		}
		targets = append(targets,
			writeTarget{healthy, "healthy, clients on the replica", healthy.lastEntry(), false},
			writeTarget{healthy, "healthy, clients on the primary", healthy.entries()[0], false},
			writeTarget{degraded, "replica down", degraded.lastEntry(), false})
	}

	defer confineClients()()
	j.table = [][]string{{"clients", "system", "state", "median, µs", "99th percentile, µs", "writes per second"}}
	harness.PrintHead(j.table[0]...)
	for _, clients := range j.clients {
		samples, err := harness.Interleave(targets, 1, j.rounds, func(t writeTarget) (harness.Figures, error) {
			return t.measure(clients, j.duration)
		})
		if err != nil {
			return err
		}
		for i, t := range targets {
			figure := func(name string) string { return harness.Fixed(samples[i].Median(name), 0) }
			row := []string{strconv.Itoa(clients), t.system.name, t.state, figure("median"), figure("p99"), figure("rate")}
			j.table = append(j.table, row)
			harness.PrintRow(row...)
		}
	}
	if !j.write {
		return nil
	}
	return degradedSection.Replace(pagePath, fmt.Sprintf("\n%s\n%s Figures are medians of %d rounds.\n\n", harness.Table(j.table), j.provenance(), j.rounds))
}

// startWithoutReplica starts a pair and stops its replica cleanly, as an upgrade does. Only the primary remains in the system.
func (j *degradedJob) startWithoutReplica(p product) (*system, error) {
	l := layout{hosts: 2}
	if p.server {
		l.settings = []string{"--appendfsync", "always"}
	}
	s, err := j.start(p, l)
	if err != nil {
		return nil, err
	}
	replica := s.hosts[1].process
	replica.Signal(syscall.SIGTERM)
	if err := replica.Wait(); err != nil {
		defer s.stop()
		return nil, s.explain(fmt.Errorf("stopping the replica: %w", err))
	}
	s.hosts = s.hosts[:1]
	return s, nil
}

// measure has each client send one write at a time. The latencies are in µs, over the writes of all clients.
func (t writeTarget) measure(count int, length time.Duration) (harness.Figures, error) {
	clients := dialMany(t.addr, count)
	defer closeAll(clients)
	latencies := make([][]float64, count)
	began := time.Now()
	err := together(clients, func(c *client) {
		for i := 0; c.err == nil && (i == 0 || time.Since(began) < length); i++ {
			sent := time.Now()
			t.write(c, c.id*degradedKeys+i%degradedKeys)
			latencies[c.id] = append(latencies[c.id], harness.Micros(time.Since(sent)))
		}
	})
	elapsed := time.Since(began)
	if err != nil {
		return nil, t.system.explain(err)
	}
	all := slices.Concat(latencies...)
	figures := harness.Figures{"median": harness.Median(all), "p99": harness.Percentile(all, 99), "rate": float64(len(all)) / elapsed.Seconds()}
	return figures, t.system.explain(t.system.settle())
}

func (t writeTarget) write(c *client, key int) {
	c.send("SET", "key:"+strconv.Itoa(key), value(key))
	if t.waits {
		c.send("WAIT", "1", "0").expect("+OK", ":1")
		return
	}
	c.expect("+OK")
}

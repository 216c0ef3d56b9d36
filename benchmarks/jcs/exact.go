// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"lateral/benchmarks/internal/harness"
)

// An exactJob measures acknowledged writes of an exact region on loopback, beside redis-server with a replica and WAIT,
// etcd, and Hazelcast's CP subsystem.
//
// Each client has one connection and its own keys, and waits for every answer. Those of Redis are all at the primary,
// those of etcd are spread over three members, and Lateral is measured both ways. Redis gets the command and WAIT 1 0
// in one pipeline. etcd's log is in -dir, which should be a tmpfs. Hazelcast is driven by its Java client, and its "set"
// is that of an IAtomicReference: the open edition has no CP map. A "lock" is taken and released.
//
// With -persist the systems are others, and -dir should be on a disk: redis-server with appendfsync always, alone and
// with such a replica and WAIT, and exact regions with Persist of one to three members. All share that one disk.
type exactJob struct {
	lateral, baseline, baselineArgs string
	redis, etcd, hazelcast          string
	systems, workloads              []string
	crowds                          []int
	rounds, keys                    int
	duration, warmUp                time.Duration
	persist                         bool
}

func (j *exactJob) Flags(flags *flag.FlagSet) {
	j.systems = []string{"redis", "lateral", "etcd"}
	harness.Choice(flags, &j.systems, "only", []string{"redis", "lateral", "baseline", "etcd"}, "the systems")
	flags.StringVar(&j.lateral, "lateral", "", "the program (default: built from this tree)")
	flags.StringVar(&j.baseline, "baseline", "", "the program of the system baseline (default: that of -lateral)")
	flags.StringVar(&j.baselineArgs, "baseline-args", "", "more arguments of lateral run for the baseline, such as --busy-poll=0")
	flags.StringVar(&j.redis, "redis", "redis-server", "the program")
	flags.StringVar(&j.etcd, "etcd", "etcd", "the program")
	flags.StringVar(&j.hazelcast, "hazelcast", "", "also measure Hazelcast: the jar of a version whose open edition has the CP subsystem")
	harness.Choice(flags, &j.workloads, "workloads", []string{"set", "lock"}, "the operations")
	harness.Counts(flags, &j.crowds, "clients", []int{1, 8, 48, 384}, "numbers of concurrent clients")
	harness.Count(flags, &j.rounds, "rounds", 5, "interleaved rounds, whose medians are reported; one more warms up")
	harness.Count(flags, &j.keys, "keys", 1, "keys of each client of Lateral, Redis and etcd, used in turn")
	flags.DurationVar(&j.duration, "time", time.Second, "length of each measurement")
	flags.DurationVar(&j.warmUp, "warm-up", 10*time.Second, "load on each new system, while a JVM compiles and heaps grow to their size")
	flags.BoolVar(&j.persist, "persist", false, "measure writes that are synced to the disk of -dir")
}

// A contender is a column of the table, and its processes.
type contender struct {
	system, name string
	members      int
	start        func(*exactJob, *contender) error
	atLeader     bool // all clients of Lateral

	run       *harness.Run
	dir       string
	ports     []int // one for the clients of each member, and then one for its peers
	processes harness.Group
	// load runs a workload for -time. Its figures are "rate" per second, and "p50" and "p99" in µs.
	load func(workload string, clients int) (harness.Figures, error)
}

func (j *exactJob) contenders() []*contender {
	redis, ours := (*exactJob).startRedis, (*exactJob).startLateral
	all := []*contender{
		{system: "redis", name: "Redis, WAIT 1", members: 2, start: redis},
		{system: "lateral", name: "Lateral, at the leader", members: 3, start: ours, atLeader: true},
		{system: "lateral", name: "Lateral, spread", members: 3, start: ours},
		{system: "baseline", name: "baseline, at the leader", members: 3, start: ours, atLeader: true},
		{system: "baseline", name: "baseline, spread", members: 3, start: ours},
		{system: "etcd", name: "etcd", members: 3, start: (*exactJob).startEtcd},
	}
	if j.persist {
		all = []*contender{
			{system: "redis", name: "Redis, always", members: 1, start: redis},
			{system: "redis", name: "Redis, always, WAIT 1", members: 2, start: redis},
			{system: "lateral", name: "Lateral, 1 member", members: 1, start: ours},
			{system: "lateral", name: "2, at the leader", members: 2, start: ours, atLeader: true},
			{system: "lateral", name: "2, spread", members: 2, start: ours},
			{system: "lateral", name: "3, spread", members: 3, start: ours},
			{system: "baseline", name: "baseline, 1 member", members: 1, start: ours},
			{system: "baseline", name: "baseline, 2, spread", members: 2, start: ours},
		}
	}
	all = slices.DeleteFunc(all, func(c *contender) bool { return !slices.Contains(j.systems, c.system) })
	if j.hazelcast != "" && !j.persist {
		all = append(all, &contender{name: "Hazelcast CP", members: 3, start: (*exactJob).startHazelcast})
	}
	return all
}

func (j *exactJob) Measure(r *harness.Run) (err error) {
	if !hasRespClient {
		return errors.New("this scenario needs go-redis: go run -tags ci ./benchmarks/jcs exact")
	}
	j.lateral, err = r.Lateral(j.lateral)
	if err != nil {
		return err
	}
	harness.PrintMachine()
	all, head := j.contenders(), []string{"workload", "clients"}
	for _, c := range all {
		if err := j.prepare(r, c); err != nil {
			return fmt.Errorf("%s: %w", c.name, c.processes.Explain(err))
		}
		head = append(head, c.name)
	}
	fmt.Println("operations per second, ratio to the first column by round (p50 / p99 in ms; CPU time of the servers per operation in µs)")
	harness.PrintHead(head...)
	for _, workload := range j.workloads {
		for _, clients := range j.crowds {
			samples, err := harness.Interleave(all, 1, j.rounds, func(c *contender) (harness.Figures, error) { return j.measure(c, workload, clients) })
			if err != nil {
				return err
			}
			cells := []string{workload, strconv.Itoa(clients)}
			for _, s := range samples {
				cells = append(cells, fmt.Sprintf("%.0f, %.2f × (%.2f / %.1f; %.0f)", s.Median("rate"), harness.Ratio(s["rate"], samples[0]["rate"]),
					s.Median("p50")/1e3, s.Median("p99")/1e3, s.Median("cpu")))
			}
			harness.PrintRow(cells...)
		}
	}
	return nil
}

// prepare starts a contender, and warms it up.
func (j *exactJob) prepare(r *harness.Run, c *contender) (err error) {
	c.run = r
	c.dir, err = os.MkdirTemp(r.Dir, "")
	if err != nil {
		return err
	}
	c.ports, err = harness.FreePorts(2 * c.members)
	if err != nil {
		return err
	}
	err = c.start(j, c)
	for began := time.Now(); err == nil && time.Since(began) < j.warmUp; {
		_, err = c.load("set", 48)
	}
	return err
}

// measure waits afterwards, because a JVM that still compiles or collects would slow down the next system.
func (j *exactJob) measure(c *contender, workload string, clients int) (harness.Figures, error) {
	before := c.processes.CPU()
	f, err := c.load(workload, clients)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c.name, c.processes.Explain(err))
	}
	f["cpu"] = harness.Micros(c.processes.CPU()-before) / (f["rate"] * j.duration.Seconds())
	c.processes.Settle(3 * time.Second)
	return f, nil
}

// An operation is a client that performs one step of a workload.
type operation func(workload, key string) error

// drive has clients of this process put the load on a contender.
func (j *exactJob) drive(c *contender, connect func(id int) operation) {
	var all []operation
	c.load = func(workload string, clients int) (harness.Figures, error) {
		for len(all) < clients {
			do := connect(len(all))
			if err := c.processes.Await("the first write", ordinary, func() bool { return do("set", "ready") == nil }); err != nil {
				return nil, errors.Join(err, do("set", "ready"))
			}
			all = append(all, do)
		}
		took, began := make([][]float64, clients), time.Now()
		err := threads(clients, func(i int) (err error) {
			for at := began; at.Sub(began) < j.duration && err == nil; at = time.Now() {
				err = all[i](workload, fmt.Sprint(workload, i, "/", len(took[i])%j.keys))
				took[i] = append(took[i], harness.Micros(time.Since(at)))
			}
			return err
		})
		seconds, times := time.Since(began).Seconds(), slices.Concat(took...)
		return harness.Figures{"rate": float64(len(times)) / seconds, "p50": harness.Percentile(times, 50), "p99": harness.Percentile(times, 99)}, err
	}
}

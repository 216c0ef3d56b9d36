// SPDX-License-Identifier: Apache-2.0

// Command exact measures acknowledged writes of an exact region on loopback, beside redis-server
// with a replica and WAIT, etcd, and Hazelcast's CP subsystem.
//
//	go build -o /tmp/lateral ./cmd/lateral
//	go run ./benchmarks/exact -lateral /tmp/lateral -hazelcast hazelcast-5.3.8.jar
//	go run ./benchmarks/exact -lateral /tmp/lateral -persist -dir /var/tmp -clients 50
//
// Each client has one connection and its own keys, and waits for every answer. Those of Redis are all at
// the primary, those of etcd are spread over three members, and Lateral is measured both ways.
// Redis gets the command and WAIT 1 0 in one pipeline. etcd's
// log is in -dir, which should be a tmpfs. Hazelcast is driven by its Java client, and its "set" is
// that of an IAtomicReference: the open edition has no CP map. A "lock" is taken and released.
//
// With -persist the systems are others, and -dir should be on a disk: redis-server with appendfsync
// always, alone and with such a replica and WAIT, and exact regions with Persist of one to three
// members. All of them share that one disk.
package main

import (
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"lateral/benchmarks/internal/meter"
)

var (
	lateral   = flag.String("lateral", "lateral", "the program; empty leaves it out, as for the next three")
	baseline  = flag.String("baseline", "", "another build of it, to measure too")
	otherArgs = flag.String("baseline-args", "", "more arguments of lateral run for the baseline, such as --busy-poll=0")
	redisPath = flag.String("redis", "redis-server", "the program")
	etcd      = flag.String("etcd", "etcd", "the program")
	hazelcast = flag.String("hazelcast", "", "the jar of a version whose open edition has the CP subsystem")
	parent    = flag.String("dir", "/dev/shm", "directory for temporary files")
	duration  = flag.Duration("time", time.Second, "of each measurement")
	warmUp    = flag.Duration("warm-up", 10*time.Second, "of each system, while a JVM compiles and heaps grow to their size")
	rounds    = flag.Int("rounds", 5, "interleaved rounds, whose medians are reported; one more warms up")
	only      = flag.String("only", "", "a part of the names of the rows to measure, such as set/48")
	keys      = flag.Int("keys", 1, "of each client of Lateral, Redis and etcd, used in turn")
	persist   = flag.Bool("persist", false, "measure writes that are synced to the disk of -dir")
	crowds    = flag.String("clients", "1,8,48,384", "numbers of concurrent clients")
)

// A result has operations per second, and in µs the median, the 99th percentile and the CPU time
// of all servers for one.
type result []int64

// A measure runs a workload, set or lock, for -time.
type measure func(workload string, clients int) (result, error)

type system struct {
	name, program string
	start         func(*cluster) measure
}

func main() {
	flag.Parse()
	all := []system{{"Redis, WAIT 1", *redisPath, startRedis}, {"Lateral, at the leader", *lateral, startAtLeader}, {"Lateral, spread", *lateral, startSpread},
		{"baseline, at the leader", *baseline, withArgs(*otherArgs, startAtLeader)},
		{"baseline, spread", *baseline, withArgs(*otherArgs, startSpread)},
		{"etcd", *etcd, startEtcd}, {"Hazelcast CP", *hazelcast, startHazelcast}}
	if *persist {
		all = []system{{"Redis, always", *redisPath, startSyncingRedis(1)}, {"Redis, always, WAIT 1", *redisPath, startSyncingRedis(2)},
			{"Lateral, 1 member", *lateral, persisting(1, startSpread)}, {"2, at the leader", *lateral, persisting(2, startAtLeader)},
			{"2, spread", *lateral, persisting(2, startSpread)}, {"3, spread", *lateral, persisting(3, startSpread)},
			{"baseline, 1 member", *baseline, withArgs(*otherArgs, persisting(1, startSpread))},
			{"baseline, 2, spread", *baseline, withArgs(*otherArgs, persisting(2, startSpread))}}
	}
	if err := run(slices.DeleteFunc(all, func(s system) bool { return s.program == "" })); err != nil {
		log.Fatal(err)
	}
}

func run(systems []system) error {
	var measures []measure
	rows := [][]string{{"Workload", "Clients"}}
	for _, s := range systems {
		c, err := newCluster(s.program)
		if err != nil {
			return err
		}
		defer os.RemoveAll(c.dir)
		defer c.stop()
		m := s.start(c)
		for began := time.Now(); c.err == nil && time.Since(began) < *warmUp; {
			_, c.err = m("set", 48)
		}
		if c.err != nil {
			return fmt.Errorf("%s: %w\n%s", s.name, c.err, c.tail())
		}
		measures, rows[0] = append(measures, c.settling(m)), append(rows[0], s.name)
	}
	for _, workload := range []string{"set", "lock"} {
		for number := range strings.SplitSeq(*crowds, ",") {
			clients, err := strconv.Atoi(number)
			if err != nil || clients < 1 {
				return fmt.Errorf("-clients: %q is no positive number", number)
			}
			if !strings.Contains(fmt.Sprint(workload, "/", clients), *only) {
				continue
			}
			cells, err := interleave(measures, workload, clients)
			if err != nil {
				return err
			}
			rows = append(rows, append([]string{workload, fmt.Sprint(clients)}, cells...))
		}
	}
	fmt.Printf("%s\noperations per second, ratio to the first column by round (p50 / p99 in ms; CPU time of the servers per operation in µs)\n\n%s", meter.Header(), meter.Table(rows))
	return nil
}

func interleave(measures []measure, workload string, clients int) (cells []string, err error) {
	samples := make([][4][]float64, len(measures))
	for range 1 + *rounds {
		for i, m := range measures {
			r, err := m(workload, clients)
			if err != nil {
				return nil, err
			}
			for j := range samples[i] {
				samples[i][j] = append(samples[i][j], float64(r[j]))
			}
		}
	}
	for _, s := range samples {
		cells = append(cells, fmt.Sprintf("%.0f, %.2f × (%.2f / %.1f; %.0f)", meter.Median(s[0][1:]), meter.Ratio(s[0][1:], samples[0][0][1:]),
			meter.Median(s[1][1:])/1e3, meter.Median(s[2][1:])/1e3, meter.Median(s[3][1:])))
	}
	return cells, nil
}

// A client performs one operation of a workload.
type client func(workload, key string) error

// drive measures with clients of this process.
func drive(connect func(id int) client) measure {
	var all []client
	return func(workload string, clients int) (result, error) {
		for len(all) < clients {
			c, began := connect(len(all)), time.Now()
			for err := c("set", "ready"); err != nil; err = c("set", "ready") {
				if time.Sleep(100 * time.Millisecond); time.Since(began) > 30*time.Second {
					return nil, err
				}
			}
			all = append(all, c)
		}
		var running sync.WaitGroup
		took, errs, began := make([][]int64, clients), make([]error, clients), time.Now()
		for i := range clients {
			running.Go(func() {
				for at := began; at.Sub(began) < *duration && errs[i] == nil; at = time.Now() {
					errs[i] = all[i](workload, fmt.Sprint(workload, i, "/", len(took[i])%*keys))
					took[i] = append(took[i], time.Since(at).Microseconds())
				}
			})
		}
		running.Wait()
		seconds, times := time.Since(began).Seconds(), slices.Concat(took...)
		slices.Sort(times)
		return result{int64(float64(len(times)) / seconds), times[len(times)/2], times[len(times)*99/100]}, errors.Join(errs...)
	}
}

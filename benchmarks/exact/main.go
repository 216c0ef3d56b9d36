// SPDX-License-Identifier: Apache-2.0

// Command exact measures acknowledged writes of an exact region on loopback, beside redis-server
// with a replica and WAIT, etcd, and Hazelcast's CP subsystem.
//
//	go build -o /tmp/lateral ./cmd/lateral
//	go run ./benchmarks/exact -lateral /tmp/lateral -hazelcast hazelcast-5.3.8.jar
//
// Each client has one connection and one key, and waits for every answer. Clients of Lateral and
// etcd are spread over three members. Redis gets the command and WAIT 1 0 in one pipeline. etcd's
// log is in -dir, which should be a tmpfs. Hazelcast is driven by its Java client, and its "set" is
// that of an IAtomicReference: the open edition has no CP map. A "lock" is taken and released.
package main

import (
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"sync"
	"time"
)

var (
	lateral   = flag.String("lateral", "lateral", "the program; empty leaves it out, as for the next three")
	redisPath = flag.String("redis", "redis-server", "the program")
	etcd      = flag.String("etcd", "etcd", "the program")
	hazelcast = flag.String("hazelcast", "", "the jar of a version whose open edition has the CP subsystem")
	parent    = flag.String("dir", "/dev/shm", "directory for temporary files")
	duration  = flag.Duration("time", 5*time.Second, "of each measurement, and of the warm-up before it")
)

// A result has operations per second, and the median and 99th percentile in µs.
type result []int64

// A measure runs a workload, set or lock, for -time.
type measure func(workload string, clients int) (result, error)

func main() {
	flag.Parse()
	fmt.Println("| System | Workload | Clients | Per second | p50 µs | p99 µs |\n|---|---|---|---|---|---|")
	if err := errors.Join(run("Lateral", *lateral, startLateral), run("Redis, WAIT 1", *redisPath, startRedis),
		run("etcd", *etcd, startEtcd), run("Hazelcast CP", *hazelcast, startHazelcast)); err != nil {
		log.Fatal(err)
	}
}

func run(name, program string, start func(*cluster) measure) error {
	if program == "" {
		return nil
	}
	c, err := newCluster()
	if err != nil {
		return err
	}
	defer os.RemoveAll(c.dir)
	defer c.stop()
	m := start(c)
	for _, workload := range []string{"set", "lock"} {
		for _, clients := range []int{1, 48} {
			var r result
			for i := 0; i < 2 && c.err == nil; i++ {
				r, c.err = m(workload, clients)
			}
			if c.err != nil {
				return fmt.Errorf("%s: %w\n%s", name, c.err, c.tail())
			}
			fmt.Printf("| %s | %s | %d | %d | %d | %d |\n", name, workload, clients, r[0], r[1], r[2])
		}
	}
	return nil
}

// A client performs one operation of a workload.
type client func(workload string) error

// drive measures with clients of this process.
func drive(connect func(id int) client) measure {
	var all []client
	return func(workload string, clients int) (result, error) {
		for len(all) < clients {
			c, began := connect(len(all)), time.Now()
			for err := c("set"); err != nil; err = c("set") {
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
					errs[i] = all[i](workload)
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

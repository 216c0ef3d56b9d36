// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"lateral/benchmarks/internal/harness"
)

// A hitRateJob has a client read the keys of a Zipf trace, and store those that are missing. The server has a maxmemory,
// and Lateral gets room for the number of keys that the server has held on average. It fails if Lateral has fewer hits.
//
// All requests go to the host that is not the primary, so the one that evicts sees no read itself.
type hitRateJob struct {
	bench
	requests int
}

func (j *hitRateJob) Flags(flags *flag.FlagSet) {
	j.productFlags(flags, "redis8", "valkey9")
	harness.Count(flags, &j.requests, "requests", 600_000, "length of the trace, whose first third is not counted")
}

var cachedValue = strings.Repeat("v", 200)

func rankedKey(rank int) string { return fmt.Sprintf("key:%06d", rank) }

func zipf(requests int) (trace []string) {
	const keys, exponent = 200_000, 0.99
	sums, sum := make([]float64, keys), 0.0
	for rank := range sums {
		sum += math.Pow(float64(rank+1), -exponent)
		sums[rank] = sum
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range requests {
		rank, _ := slices.BinarySearch(sums, random.Float64()*sum)
		trace = append(trace, rankedKey(rank))
	}
	return trace
}

func (j *hitRateJob) Measure(r *harness.Run) error {
	if err := j.open(r); err != nil {
		return err
	}
	cluster, err := j.start(j.lateral, layout{hosts: 2})
	if err != nil {
		return err
	}
	defer cluster.stop()
	keyCost, err := countedBytes(cluster)
	if err != nil {
		return err
	}
	trace := zipf(j.requests)
	var misses []error
	harness.PrintHead("policy", "server", "hits, %", "keys", "Lateral's hits, %", "keys")
	for _, policy := range []string{"allkeys-lru", "allkeys-lfu"} {
		for _, p := range j.servers {
			server, err := j.start(p, layout{hosts: 1, settings: []string{"--appendonly", "no"}})
			if err != nil {
				return err
			}
			want, room, err := hitRate(server, trace, "maxmemory-policy "+policy+" maxmemory 4mb")
			server.stop()
			if err != nil {
				return err
			}
			got, held, err := hitRate(cluster, trace, fmt.Sprint("maxmemory-policy ", policy, " maxmemory-db0 ", room*keyCost))
			if err != nil {
				return err
			}
			harness.PrintRow(policy, p.name, harness.Fixed(want, 2), strconv.Itoa(room), harness.Fixed(got, 2), strconv.Itoa(held))
			if got < want || held > room {
				misses = append(misses, fmt.Errorf("%s: Lateral has fewer hits or more keys than %s", policy, p.name))
			}
		}
	}
	return errors.Join(misses...)
}

// countedBytes finds out what a key of the trace counts against the limit of a database.
func countedBytes(cluster *system) (int, error) {
	const limit = 1 << 20
	c := dial(cluster.lastEntry())
	defer c.close()
	c.do(fmt.Sprint("CONFIG SET maxmemory-policy noeviction maxmemory-db0 ", limit))
	keys := c.fill(0, limit, func(i int) []string { return []string{"SET", rankedKey(i), cachedValue} })
	return int(math.Round(limit / float64(keys))), cluster.explain(c.err)
}

// hitRate empties a system and plays the trace. It returns the percentage of hits, and the mean number of keys.
func hitRate(s *system, trace []string, settings string) (rate float64, held int, err error) {
	c := dial(s.lastEntry())
	defer c.close()
	// All counters of LFU decay at the full minute, which a trace of seconds would meet on one system and not on the other.
	c.do("FLUSHALL", "CONFIG SET lfu-decay-time 0 "+settings)
	play(c, trace[:len(trace)/3])
	rate, held = play(c, trace[len(trace)/3:])
	return rate, held, s.explain(c.err)
}

func play(c *client, trace []string) (rate float64, held int) {
	const depth = 50
	hits := 0
	for names := range slices.Chunk(trace, depth) {
		misses := 0
		for i, item := range c.send(append([]string{"MGET"}, names...)...).reply().Items {
			if item.Null() {
				c.send("SET", names[i], cachedValue)
				misses++
			}
		}
		c.send("DBSIZE")
		for range misses {
			c.expect("+OK")
		}
		hits += len(names) - misses
		held += int(c.reply().Int())
	}
	return 100 * float64(hits) / float64(len(trace)), held * depth / max(len(trace), 1)
}

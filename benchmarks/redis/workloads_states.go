// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

// manyKeys is far more than a full cache holds.
const manyKeys = 100_000_000

// statesOfProduction are the rows of a full cache, of clients that listen, and of longer values.
func statesOfProduction() []workload {
	const fullMiB = 256
	full := []string{"--maxmemory", fmt.Sprint(fullMiB, "mb"), "--maxmemory-policy", "allkeys-lru"}
	all := []workload{
		{name: "full-16", title: "mixed writes into a full cache", settings: full, enter: fillCache, step: allWrites(manyKeys)},
		{name: "notify-16", title: "mixed writes with a subscriber", enter: (*subject).subscribe, step: allWrites(spread)},
		{name: "track-16", title: "mixed writes with tracking", enter: seedAndTrack, step: allWrites(spread)},
	}
	for _, kB := range []int{4, 100} {
		text := longValue(kB * 1000)
		write := request{reply: "+OK", send: func(c *client, n int) { c.send("SET", key(n%1000), text, "EX", "86400") }}
		store := func(c *client) { c.send("SET", c.ownKey(0), text).expect("+OK") }
		read := func(c *client) int {
			c.send("GET", c.ownKey(0)).expectLong(text)
			return 1
		}
		all = append(all,
			workload{name: fmt.Sprint("get-", kB, "k"), title: fmt.Sprint("GET of ", kB, " kB"), prepare: store, step: read},
			workload{name: fmt.Sprint("set-", kB, "k"), title: fmt.Sprint("SET of ", kB, " kB, versus WAIT 1 0"), waits: true, step: write.times(1)})
	}
	return all
}

// allWrites sends SET, HSET, LPUSH, ZADD and EXPIRE in turn, for so many keys.
func allWrites(keys int) func(*client) int {
	const rounds = 3
	return func(c *client) int {
		for range rounds {
			n := rand.N(keys)
			writes[0].send(c, n)
			writes[1].send(c, keys+n)
			writes[2].send(c, n)
			writes[3].send(c, n%spread)
			renewal.send(c, n)
		}
		for range rounds {
			c.expect("+OK", ":", ":", ":", ":")
		}
		return rounds * (len(writes) + 1)
	}
}

func seedSpread(s *subject) error {
	c := s.writers[0]
	for from := 0; from < spread; from += batch {
		c.pipe(from, func(n int) []string { return []string{"SET", key(n), value(n), "EX", "86400"} })
	}
	return c.err
}

func seedAndTrack(s *subject) error {
	if err := seedSpread(s); err != nil {
		return err
	}
	return s.track()
}

// fillCache writes keys like those of allWrites, until one is evicted.
func fillCache(s *subject) error {
	c := s.writers[0]
	for n := 0; c.err == nil && s.hosts[0].info("stats", "evicted_keys") == 0; {
		for range 50 {
			for range batch {
				writes[n%2].send(c, n%2*manyKeys+n)
				n++
			}
			c.expect(slices.Repeat([]string{"+OK", ":"}, batch/2)...)
		}
	}
	return c.err
}

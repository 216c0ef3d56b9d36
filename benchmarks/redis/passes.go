// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"errors"
	"flag"
	"fmt"
	"strconv"

	"lateral/benchmarks/internal/harness"
)

// A passesJob measures the CPU time of commands that visit all keys, as libraries do to clear a cache by pattern.
// The client is on the host that is not the primary.
type passesJob struct {
	bench
	rounds, keys int
}

func (j *passesJob) Flags(flags *flag.FlagSet) {
	j.productFlags(flags, "valkey9")
	harness.Count(flags, &j.rounds, "rounds", 5, "rounds of each row, whose median counts")
	harness.Count(flags, &j.keys, "keys", 1_000_000, "keys, each with a TTL")
}

// A pass is a row of the table. run returns how many keys it has found.
type pass struct {
	name string
	all  bool // it finds all keys; else those of rarePrefix, which are one batch
	run  func(c *client) int
}

const rarePrefix = "views:"

var passes = []pass{
	{name: "`KEYS views:*`", run: func(c *client) int { return countTexts(c, "KEYS", rarePrefix+"*") }},
	{name: "`KEYS *views*`", run: func(c *client) int { return countTexts(c, "KEYS", "*views*") }},
	{name: "`KEYS views:*` in a script", run: func(c *client) int {
		return countTexts(c, "EVAL", "return redis.call('KEYS', ARGV[1])", "0", rarePrefix+"*")
	}},
	{name: "`KEYS views:*` in a transaction", run: func(c *client) int {
		c.send("MULTI").send("KEYS", rarePrefix+"*").expect("+OK", "+QUEUED")
		return countTexts(c, "EXEC")
	}},
	{name: "`KEYS *`", all: true, run: func(c *client) int { return countTexts(c, "KEYS", "*") }},
	{name: "a whole `SCAN`, `COUNT 1000`", all: true, run: func(c *client) int { return scanAll(c, "COUNT", "1000") }},
	{name: "the same with `MATCH views:*`", run: func(c *client) int { return scanAll(c, "COUNT", "1000", "MATCH", rarePrefix+"*") }},
	{name: "a whole `SCAN`, `COUNT 10`", all: true, run: func(c *client) int { return scanAll(c) }},
}

func countTexts(c *client, words ...string) int {
	c.send(words...).flush()
	texts, refusal := c.discardReply()
	if refusal != "" {
		c.fail("%s: %s", words[0], refusal)
	}
	return texts
}

func scanAll(c *client, options ...string) (found int) {
	for cursor, more := "0", true; more; more = cursor != "0" {
		c.renew()
		page := c.send(append([]string{"SCAN", cursor}, options...)...).reply()
		if len(page.Items) != 2 {
			c.fail("SCAN has answered %v", page)
			break
		}
		cursor = page.Items[0].Text
		found += len(page.Items[1].Items)
	}
	return found
}

func (j *passesJob) Measure(r *harness.Run) error {
	if err := j.openWithOneServer(r); err != nil {
		return err
	}
	j.keys = (j.keys + batch - 1) / batch * batch
	var systems []*system
	for _, p := range j.products() {
		s, err := j.start(p, layout{hosts: 2})
		if err != nil {
			return err
		}
		defer s.stop()
		if err := j.fill(s); err != nil {
			return s.explain(err)
		}
		systems = append(systems, s)
	}
	costs, err := harness.Interleave(systems, 0, j.rounds, j.costs)
	if err != nil {
		return err
	}
	fmt.Printf("ms of CPU on all hosts among %d keys, of which %d match; medians of %d rounds\n", j.keys, batch, j.rounds)
	harness.PrintHead("pass", systems[0].name, systems[1].name, "ratio")
	for _, p := range passes {
		ours, theirs := costs[0].Median(p.name), costs[1].Median(p.name)
		harness.PrintRow(p.name, figure(ours), figure(theirs), fmt.Sprintf("%.2f", ours/theirs))
	}
	return nil
}

func (j *passesJob) fill(s *system) error {
	c := dial(s.entries()[0])
	defer c.close()
	for from := 0; from < j.keys; from += batch {
		prefix := "session:"
		if from == 0 {
			prefix = rarePrefix
		}
		c.pipe(from, func(n int) []string { return []string{"SET", prefix + strconv.Itoa(n), value(n), "EX", "7200"} })
	}
	return errors.Join(c.err, s.settle())
}

// costs returns the ms of each pass, by its name.
func (j *passesJob) costs(s *system) (harness.Figures, error) {
	c := dial(s.lastEntry())
	defer c.close()
	costs := harness.Figures{}
	for _, p := range passes {
		want := batch
		if p.all {
			want = j.keys + 1 // with the key that settle writes
		}
		c.renew()
		before := s.cpu()
		if found := p.run(c); found < want || (found > want && !s.server) { // a server's SCAN may repeat keys
			c.fail("%s has found %d keys, want %d", p.name, found, want)
		}
		if err := errors.Join(c.err, s.settle()); err != nil {
			return nil, s.explain(err)
		}
		costs[p.name] = harness.Micros(s.cpu()-before) / 1000
	}
	return costs, nil
}

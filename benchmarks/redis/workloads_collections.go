// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"
)

// queueWorkloads are the rows of workers that drain a backlog, as Sidekiq and Celery do. A server
// waits for its replica after each pop, as Lateral does. Otherwise a failover could hand out a job twice.
func queueWorkloads() []workload {
	job := value(0)
	pop := func(c *client) int {
		c.send("BRPOP", "high", "default", "low", "2").expectWritten("*2\r", "$7\r", "default\r", "$100\r", job)
		return 1
	}
	move := func(c *client) int {
		c.send("BLMOVE", "default", "working", "RIGHT", "LEFT", "2").expectWritten("$100\r", job)
		return 1
	}
	return []workload{
		{name: "brpop", title: "BRPOP, versus WAIT 1 0", waits: true, beforeRound: fillBacklog, step: pop},
		{name: "blmove", title: "BLMOVE, versus WAIT 1 0", waits: true, beforeRound: fillBacklog, step: move},
	}
}

// fillBacklog makes the queue longer than any system can drain in a round, and drops the jobs that
// workers have moved.
func fillBacklog(c *client, round time.Duration) {
	const jobsPerSecond = 400_000
	push := append([]string{"LPUSH", "default"}, slices.Repeat([]string{value(0)}, batch)...)
	wanted := int64(round.Seconds()*jobsPerSecond) + manyClients
	for length := c.do("DEL working", "LLEN default").Int(); length < wanted && c.err == nil; {
		length = c.send(push...).reply().Int()
	}
}

// setWorkloads are the rows of tag filters, as in Magento, and of combined leaderboards.
func setWorkloads() []workload {
	tags, boards := make([][]int, 5), make([][]int, 2)
	random := rand.New(rand.NewPCG(1, 2))
	for i := range tags {
		tags[i] = random.Perm(20_000)[:4400]
	}
	for i := range boards {
		boards[i] = random.Perm(2000)[:1000]
	}
	enter := func(s *subject) error { return storeSets(s.writers[0], tags, boards) }
	row := func(name, title string, step func(*client) int) workload {
		return workload{name: name, title: title, clients: 8, enter: enter, step: step}
	}
	return []workload{
		row("sinter", "SINTER of three sets of 4,400", listing(countIn(tags[:3], 3), "SINTER tag0 tag1 tag2")),
		row("sunion", "SUNION of five sets of 4,400", listing(countIn(tags, 1), "SUNION tag0 tag1 tag2 tag3 tag4")),
		row("smembers", "SMEMBERS of 100 numbers", listing(100, "SMEMBERS ids")),
		row("zinterstore", "ZINTERSTORE of two sets of 1,000", storing(countIn(boards, 2), "ZINTERSTORE result 2 board0 board1")),
		row("zunionstore", "ZUNIONSTORE of two sets of 1,000", storing(countIn(boards, 1), "ZUNIONSTORE result 2 board0 board1")),
	}
}

func storeSets(c *client, tags, boards [][]int) error {
	for i, products := range tags {
		words := []string{"SADD", fmt.Sprint("tag", i)}
		for _, n := range products {
			words = append(words, fmt.Sprint("product:", n))
		}
		c.send(words...).expect(":")
	}
	for i, players := range boards {
		words := []string{"ZADD", fmt.Sprint("board", i)}
		for rank, n := range players {
			words = append(words, strconv.Itoa(rank), fmt.Sprint("player:", n))
		}
		c.send(words...).expect(":")
	}
	words := []string{"SADD", "ids"}
	for n := range 100 {
		words = append(words, strconv.Itoa(77*n))
	}
	c.send(words...).expect(":100\r")
	return c.err
}

// countIn returns how many members are in at least the given number of sets.
func countIn(sets [][]int, atLeast int) (count int) {
	seen := map[int]int{}
	for _, member := range slices.Concat(sets...) {
		seen[member]++
		if seen[member] == atLeast {
			count++
		}
	}
	return count
}

// listing returns a step that sends a request, and checks how many members the reply has.
func listing(members int, request string) func(*client) int {
	words := strings.Fields(request)
	return func(c *client) int {
		c.send(words...).flush()
		if got, refusal := c.discardReply(); got != members {
			c.fail("%s returns %d members and the error %q, and should return %d", words[0], got, refusal, members)
		}
		return 1
	}
}

// storing returns a step that sends a request, and checks how many members it has stored.
func storing(members int, request string) func(*client) int {
	words, reply := strings.Fields(request), fmt.Sprint(":", members, "\r")
	return func(c *client) int {
		c.send(words...).expect(reply)
		return 1
	}
}

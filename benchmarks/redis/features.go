// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"strconv"
	"time"

	"lateral/benchmarks/internal/harness"
)

// A featuresJob measures what notifications, tracking, transactions and scripts add to the CPU time of a write, and
// whether the cost ends with the feature. All clients are on the host that is not the primary.
type featuresJob struct {
	bench
	rounds, clients int
	duration        time.Duration
}

func (j *featuresJob) Flags(flags *flag.FlagSet) {
	j.productFlags(flags, "valkey9")
	harness.Count(flags, &j.rounds, "rounds", 3, "rounds of each cell, whose median counts")
	harness.Count(flags, &j.clients, "clients", 8, "writing clients, each with a pipeline of 16")
	flags.DurationVar(&j.duration, "time", 100*time.Millisecond, "length of each measurement")
}

const (
	featureMembers = 20_000 // keys, fields of the hash, and members of the sorted set
	featureBits    = 8_000_000 * 8

	// callScript runs the command ARGV[1] on its key.
	callScript = "return redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))"
)

// A featureWrite is a column of the table. Its words are a command, a key and arguments.
type featureWrite struct {
	name, reply string
	words       func(member int) []string
}

// featureWrites use random values, because a server does not replicate or announce a write that changes nothing.
var featureWrites = []featureWrite{
	{"SET", "+OK", func(n int) []string { return []string{"SET", key(n), value(rand.Int())} }},
	{"HSET", ":", func(n int) []string { return []string{"HSET", "hash", key(n), value(rand.Int())} }},
	{"LPUSH", ":", func(n int) []string { return []string{"LPUSH", "list", value(n)} }},
	{"ZADD", ":", func(n int) []string { return []string{"ZADD", "ranks", strconv.Itoa(rand.N(spread)), key(n)} }},
	{"SETBIT", ":", func(int) []string { return []string{"SETBIT", "bits", strconv.Itoa(rand.N(featureBits)), "1"} }},
}

// A state is a row of the table.
type state struct {
	name  string
	enter func(*subject) error // leads here from the state before; may be nil
	form  form
}

// A form is how a write is sent.
type form int

const (
	bare form = iota
	inTransaction
	inScript
)

var plain = state{name: "plain, in new processes"}

// histories are the states that follow plain in the same processes. Each has new processes, so that a cost that
// outlasts one feature is not charged to the next.
var histories = [][]state{
	{
		{name: "`notify-keyspace-events Ex`", enter: func(s *subject) error { return s.notify("Ex") }},
		{name: "`KEA` with a subscriber", enter: (*subject).subscribe},
		{name: "notifications off again", enter: (*subject).unsubscribe},
	},
	{
		{name: "another client has `CLIENT TRACKING ON`", enter: (*subject).track},
		{name: "that client has left", enter: (*subject).dismiss},
	},
	{
		{name: "inside `MULTI`/`EXEC`", form: inTransaction},
		{name: "inside a script", form: inScript},
	},
}

// A subject is a system with the data of featureWrites, and its clients.
type subject struct {
	*system
	writers  []*client
	script   script
	listener *client    // the subscriber or the tracking client, while there is one
	heard    chan int64 // the bytes that the listener has received, when it has left
}

func (j *featuresJob) Measure(r *harness.Run) error {
	if err := j.open(r); err != nil {
		return err
	}
	defer confineClients()()
	fmt.Printf("µs of CPU on all hosts for a pipelined write, and the factor against plain; medians of %d rounds of %v\n", j.rounds, j.duration)
	head := []string{"state", "system"}
	for _, w := range featureWrites {
		head = append(head, w.name)
	}
	harness.PrintHead(head...)
	for _, history := range histories {
		if err := j.follow(history); err != nil {
			return err
		}
	}
	return nil
}

// follow prints the rows of a history. Their factors are against plain in the same processes.
func (j *featuresJob) follow(history []state) error {
	var subjects []*subject
	for _, p := range j.products() {
		s, err := j.start(p, layout{hosts: 2})
		if err != nil {
			return err
		}
		defer s.stop()
		subjects = append(subjects, &subject{system: s, writers: dialMany(s.lastEntry(), j.clients)})
	}
	for _, s := range subjects {
		defer closeAll(s.writers)
		if err := s.seed(); err != nil {
			return s.explain(err)
		}
	}
	base, err := j.costs(subjects, plain)
	if err != nil {
		return err
	}
	printCosts(subjects, plain, base, base)
	for _, st := range history {
		costs, err := j.costs(subjects, st)
		if err != nil {
			return fmt.Errorf("%s: %w", st.name, err)
		}
		printCosts(subjects, st, costs, base)
	}
	return nil
}

// costs brings the subjects into a state, and returns the µs of each, by the name of the write.
func (j *featuresJob) costs(subjects []*subject, st state) ([]harness.Samples, error) {
	for _, s := range subjects {
		if st.enter == nil {
			continue
		}
		if err := errors.Join(st.enter(s), s.settle()); err != nil {
			return nil, s.explain(err)
		}
	}
	return harness.Interleave(subjects, 0, j.rounds, func(s *subject) (harness.Figures, error) {
		costs := harness.Figures{}
		for _, w := range featureWrites {
			figures, err := s.drive(s.writers, j.duration, func(c *client) int { return s.write(c, w, st.form) })
			if err != nil {
				return nil, err
			}
			costs[w.name] = figures["cpu"]
		}
		return costs, nil
	})
}

func printCosts(subjects []*subject, st state, costs, base []harness.Samples) {
	for i, s := range subjects {
		cells := []string{st.name, s.name}
		for _, w := range featureWrites {
			cost := costs[i].Median(w.name)
			cells = append(cells, fmt.Sprintf("%s (%.1f ×)", figure(cost), cost/base[i].Median(w.name)))
		}
		harness.PrintRow(cells...)
	}
}

// write sends one pipeline. Each write has a transaction or a script of its own.
func (s *subject) write(c *client, w featureWrite, f form) int {
	for range pipeline {
		words := w.words(rand.N(featureMembers))
		switch f {
		case bare:
			c.send(words...)
		case inTransaction:
			c.send("MULTI").send(words...).send("EXEC")
		case inScript:
			s.script.call(c, words[1:2], append(words[:1:1], words[2:]...)...)
		}
	}
	for range pipeline {
		if f == inTransaction {
			c.expect("+OK", "+QUEUED", "*1\r")
		}
		c.expect(w.reply)
	}
	return pipeline
}

// seed gives the keys their full size.
func (s *subject) seed() error {
	c := s.writers[0]
	s.script = c.load(callScript)
	c.send("SETBIT", "bits", strconv.Itoa(featureBits-1), "1").expect(":0")
	for _, w := range featureWrites {
		if w.name == "SETBIT" {
			continue
		}
		for from := 0; from < featureMembers; from += batch {
			c.pipe(from, w.words)
		}
	}
	return errors.Join(c.err, s.settle())
}

func (s *subject) notify(events string) error {
	c := s.writers[0]
	c.send("CONFIG", "SET", "notify-keyspace-events", events).expect("+OK")
	return c.err
}

func (s *subject) subscribe() error {
	c := dial(s.lastEntry())
	c.do("PSUBSCRIBE __key*__:*")
	return errors.Join(s.listen(c), s.notify("KEA"))
}

func (s *subject) unsubscribe() error { return errors.Join(s.dismiss(), s.notify("")) }

// track has a client read the keys that SET writes, as a client-side cache would.
func (s *subject) track() error {
	c := dial(s.lastEntry())
	c.send("HELLO", "3").send("CLIENT", "TRACKING", "ON")
	c.skipTo("+OK")
	for from := 0; from < featureMembers; from += batch {
		c.pipe(from, func(n int) []string { return []string{"GET", key(n)} })
	}
	return s.listen(c)
}

// listen reads what a client is sent, so that the server does not buffer it.
func (s *subject) listen(c *client) error {
	if c.err != nil {
		return c.err
	}
	heard := make(chan int64, 1)
	s.listener, s.heard = c, heard
	go func() {
		n, _ := io.Copy(io.Discard, c.replies) // ends with an error when the client leaves
		heard <- n
	}()
	return nil
}

// dismiss closes the listener's connection. The state before was measured wrongly if that was closed or silent.
func (s *subject) dismiss() error {
	if len(s.heard) > 0 {
		return errors.New("the listening client was disconnected")
	}
	s.listener.close()
	if <-s.heard == 0 {
		return errors.New("the listening client has received nothing")
	}
	return nil
}

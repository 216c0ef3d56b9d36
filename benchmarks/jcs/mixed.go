// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"lateral/benchmarks/internal/harness"
	"lateral/internal/app/cli/bench"
)

// A mixedJob measures Java → Java, Java → Lateral and Lateral → Java in each generation of JCS: the rate at which a
// burst arrives, the CPU time of both processes for a put, how soon a put is seen, and what a get costs that the other
// node cannot answer. Each of burst, latency and miss has a new pair.
//
// JCS 3.2.1 gives up a write that takes more than SocketTimeOut (1 s) with half a message sent, and then loses the rest.
type mixedJob struct {
	generations                       []string
	puts, keys, size, samples, rounds int
	quiet                             time.Duration

	run *harness.Run
}

func (j *mixedJob) Flags(flags *flag.FlagSet) {
	harness.Choice(flags, &j.generations, "only", shorts(generations), "the generations")
	harness.Count(flags, &j.puts, "puts", 300_000, "puts of a burst")
	harness.Count(flags, &j.keys, "keys", 100_000, "different keys of a burst")
	harness.Count(flags, &j.size, "size", 100, "bytes of a value in a burst")
	harness.Count(flags, &j.samples, "samples", 3000, "puts whose latency is taken, 500 a second")
	harness.Count(flags, &j.rounds, "rounds", 3, "interleaved rounds")
	flags.DurationVar(&j.quiet, "quiet", 25*time.Second, "B is given up on when nothing arrived for so long; JCS retries a link every 20 s")
}

// A pairing is a writer and a reader of one generation's protocol.
type pairing struct {
	generation *engine
	name       string
	a, b       *engine
}

func (j *mixedJob) Measure(r *harness.Run) error {
	if j.samples > 10_000 {
		return errors.New("-samples must be at most 10000, or the reader gives up before the writer has ended")
	}
	j.run = r
	var pairings []pairing
	for _, java := range generations {
		if slices.Contains(j.generations, java.short) {
			ours := *engineOf("lateral")
			ours.root = java.root
			pairings = append(pairings, pairing{java, "Java → Java", java, java}, pairing{java, "Java → Lateral", java, &ours}, pairing{java, "Lateral → Java", &ours, java})
		}
	}
	return withEngines(r, generations, func() error {
		harness.PrintMachine()
		samples, err := harness.Interleave(pairings, 0, j.rounds, j.round)
		if err != nil {
			return err
		}
		fmt.Printf("java %s; medians of %d rounds [lowest … highest]; bursts of %d puts, whose rate is 0 if some never arrived\n",
			harness.Version("java", "-version"), j.rounds, j.puts)
		harness.PrintHead("JCS", "pair", "arrived/s", "lost", "CPU of the writer, µs", "of the reader", "seen p50, µs", "p99", "miss, ms", "hit after the miss")
		for i, p := range pairings {
			harness.PrintRow(p.cells(samples[i])...)
		}
		return nil
	})
}

func (p pairing) cells(s harness.Samples) []string {
	cells := []string{p.generation.name, p.name}
	for _, name := range []string{"rate", "lost", "cpuA", "cpuB", "fresh50", "fresh99", "miss"} {
		cells = append(cells, withRange(s[name]))
	}
	hits := 0.0
	for _, hit := range s["hit"] {
		hits += hit
	}
	return append(cells, fmt.Sprint(hits, " of ", len(s["hit"])))
}

// withRange formats the median, and how far the rounds were from each other.
func withRange(rounds []float64) string {
	text, lowest, highest := bench.PlotNumber(harness.Median(rounds)), slices.Min(rounds), slices.Max(rounds)
	if lowest == highest {
		return text
	}
	return fmt.Sprintf("%s [%s … %s]", text, bench.PlotNumber(lowest), bench.PlotNumber(highest))
}

func (j *mixedJob) round(pg pairing) (harness.Figures, error) {
	began, f := time.Now(), harness.Figures{}
	for _, part := range []struct {
		more    map[string][]string
		measure func(*pair, harness.Figures) error
	}{
		{map[string][]string{"b": pg.b.counting()}, j.throughput},
		{nil, j.latency},
		// B sends no puts, so that A has to ask for what B holds.
		{map[string][]string{"a": {tcpAttribute + "AllowGet=true", tcpAttribute + "PutOnlyMode=false"}, "b": {tcpAttribute + "AllowPut=false"}}, miss},
	} {
		p, err := newPair(j.run, pg.a, full, 4096)
		if err != nil {
			return nil, err
		}
		p.reader, p.more = pg.b, part.more
		err = p.startB()
		if err == nil {
			err = p.startA()
		}
		if err == nil {
			_, err = p.a.Ask(2*ordinary, "seed 0 0 1") // puts nothing, and waits for Lateral's link
		}
		if err == nil {
			err = part.measure(p, f)
		}
		p.end()
		if err != nil {
			return nil, fmt.Errorf("%s, %s: %w", pg.generation.name, pg.name, err)
		}
	}
	log.Printf("%s, %s: %.1f s", pg.generation.name, pg.name, time.Since(began).Seconds())
	return f, nil
}

// counting returns the line that gives a Java node the memory of java/src/peers/Counting*.java, which counts arrivals.
func (e *engine) counting() []string {
	if !e.java {
		return nil
	}
	return []string{"jcs.default.cacheattributes.MemoryCacheName=peers.Counting" + strings.TrimPrefix(e.short, "jcs")}
}

// send has A put a burst, and returns how many puts have arrived at B, and the time until the last of them.
func (j *mixedJob) send(p *pair, run string, puts int) (arrived int64, took time.Duration, err error) {
	const longest = 3 * time.Minute
	if _, err := p.b.Ask(ordinary, "reset %s", run); err != nil {
		return 0, 0, err
	}
	question := p.b.Tell("arrived %d %d %d", puts, j.quiet.Milliseconds(), longest.Milliseconds())
	wrote, err := p.a.Ask(longest, "burst %s %d %d %d", run, puts, j.keys, j.size)
	if err != nil {
		return 0, 0, err
	}
	began := time.Now().Add(-time.Duration(wrote[0])) // what A has prepared is not timed
	got, err := p.b.Numbers(question, longest+ordinary)
	if err != nil {
		return 0, 0, err
	}
	return got[0], time.Since(began) - time.Duration(got[1]), nil
}

// warmUp lets a JVM compile what it has seen run.
func (j *mixedJob) warmUp(p *pair) error {
	arrived, _, err := j.send(p, "warm", min(j.puts, 50_000))
	if err == nil && arrived == 0 {
		return p.a.Explain(errors.New("nothing that A put arrived at B"))
	}
	return err
}

func (j *mixedJob) throughput(p *pair, f harness.Figures) error {
	if err := j.warmUp(p); err != nil {
		return err
	}
	cpuA, cpuB := harness.CPU(p.a.PID), harness.CPU(p.b.PID)
	arrived, took, err := j.send(p, "main", j.puts)
	if err != nil {
		return err
	}
	f["cpuA"] = harness.Micros(harness.CPU(p.a.PID)-cpuA) / float64(j.puts)
	f["cpuB"] = harness.Micros(harness.CPU(p.b.PID)-cpuB) / float64(max(arrived, 1))
	f["rate"], f["lost"] = float64(arrived)/took.Seconds(), float64(max(int64(j.puts)-arrived, 0))
	if f["lost"] > 0 {
		f["rate"] = 0 // the time is mostly pauses between retries
		log.Printf("%.0f puts never arrived; A logged %q, B %q", f["lost"], trouble(p.a.Log), trouble(p.b.Log))
	}
	return nil
}

func (j *mixedJob) latency(p *pair, f harness.Figures) error {
	if err := p.linked(); err != nil {
		return err
	}
	return p.latency(settings{Samples: j.samples}, f)
}

// miss times a get that finds nothing at A or B, and notes whether the next get of a key at B is answered.
// A hit comes first and loads A's classes, except in JCS 2.2.1, which closes a connection on which it has answered.
func miss(p *pair, f harness.Figures) error {
	for _, key := range []string{"held", "warm"} {
		if _, err := p.b.Ask(ordinary, "has %s", key); err != nil {
			return err
		}
	}
	if p.e.root != jcs2.root {
		hit, err := p.a.Ask(ordinary, "one warm")
		if err != nil || hit[1] != 1 {
			return errors.Join(errors.New("what B holds was not found"), err)
		}
	}
	none, err := p.a.Ask(ordinary, "one nothing")
	if err != nil {
		return err
	}
	if none[1] != 0 {
		return errors.New("a key was found that was never put")
	}
	hit, err := p.a.Ask(ordinary, "one held")
	if err != nil {
		return err
	}
	f["miss"], f["hit"] = float64(none[0])/1e6, float64(hit[1])
	return nil
}

var troubled = regexp.MustCompile(`(?m)^(SEVERE: Disabling|Exception in thread).*|^.*level=ERROR.*`)

// trouble returns the first line of a log that says why puts were lost.
func trouble(path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	return string(troubled.Find(text))
}

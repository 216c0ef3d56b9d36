// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"time"

	"lateral/benchmarks/internal/harness"
)

// A notificationsJob measures what notify-keyspace-events costs while no client subscribes. The
// difference is smaller than the drift of a machine's speed, so each round measures the same
// processes with the setting off and on, and the result is the median of the rounds' ratios.
type notificationsJob struct {
	bench
	rounds, clients int
	duration        time.Duration

	ratios []float64 // one for each product
}

func (j *notificationsJob) Flags(flags *flag.FlagSet) {
	j.productFlags(flags, "valkey9")
	harness.Count(flags, &j.rounds, "rounds", 21, "pairs of measurements, whose median counts; one more warms up")
	harness.Count(flags, &j.clients, "clients", 8, "writing clients, each with a pipeline of 16")
	flags.DurationVar(&j.duration, "time", 200*time.Millisecond, "length of each measurement")
}

func (j *notificationsJob) Measure(r *harness.Run) error {
	if err := j.open(r); err != nil {
		return err
	}
	defer confineClients()()
	fmt.Printf("µs of CPU on all hosts for a pipelined write; medians of %d rounds of %v\n", j.rounds, j.duration)
	harness.PrintHead("system", "notifications off", "`KEA` without a subscriber", "ratio")
	for _, p := range j.products() {
		if err := j.compare(p); err != nil {
			return err
		}
	}
	return nil
}

// compare prints the row of one product.
func (j *notificationsJob) compare(p product) error {
	started, err := j.start(p, layout{hosts: 2})
	if err != nil {
		return err
	}
	defer started.stop()
	s := &subject{system: started, writers: dialMany(started.lastEntry(), j.clients)}
	defer closeAll(s.writers)
	if err := s.seed(); err != nil {
		return s.explain(err)
	}
	samples, err := harness.Interleave([]string{"", "KEA"}, 1, j.rounds, func(events string) (harness.Figures, error) {
		s.writers[0].do("DEL list") // so that the data has the same size in every round
		if err := errors.Join(s.notify(events), s.settle()); err != nil {
			return nil, s.explain(err)
		}
		return s.drive(s.writers, j.duration, func(c *client) int {
			return s.write(c, featureWrites[rand.N(len(featureWrites))], bare)
		})
	})
	if err != nil {
		return err
	}
	off, on := samples[0], samples[1]
	var ratios []float64
	for round, cost := range on["cpu"] {
		ratios = append(ratios, cost/off["cpu"][round])
	}
	ratio := harness.Median(ratios)
	j.ratios = append(j.ratios, ratio)
	harness.PrintRow(s.name, figure(off.Median("cpu")), figure(on.Median("cpu")), harness.Fixed(ratio, 2))
	return nil
}

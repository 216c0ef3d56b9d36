// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"flag"
	"time"

	"lateral/benchmarks/internal/harness"
)

// A recoveryJob kills B, and starts it on the same port a second later. It measures the time from that start until B
// has a key that A puts every 10 ms. JCS 3.2.1 "repairs" a lost peer with the same dead socket, and never gets there.
type recoveryJob struct {
	systems []string
	rounds  int
	giveUp  time.Duration
}

func (j *recoveryJob) Flags(flags *flag.FlagSet) {
	harness.Choice(flags, &j.systems, "only", []string{"jcs13", "jcs3", "lateral"}, "the systems")
	harness.Count(flags, &j.rounds, "rounds", 3, "interleaved rounds")
	flags.DurationVar(&j.giveUp, "giveup", time.Minute, `after this time the result is "never"`)
}

func (j *recoveryJob) Measure(r *harness.Run) error {
	es := enginesOf(j.systems)
	return withEngines(r, es, func() error {
		harness.PrintMachine()
		samples, err := harness.Interleave(es, 0, j.rounds, func(e *engine) (harness.Figures, error) { return j.round(r, e) })
		if err != nil {
			return err
		}
		harness.PrintHead("seconds after the new start", "B is ready", "puts arrive")
		for i, e := range es {
			harness.PrintRow(e.name, withRange(samples[i]["ready"]), withRange(samples[i]["follows"]))
		}
		return nil
	})
}

func (j *recoveryJob) round(r *harness.Run, e *engine) (harness.Figures, error) {
	p, err := openPair(r, e, full, 1024)
	if err != nil {
		return nil, err
	}
	defer p.end()
	p.b.Kill()
	if _, err := p.a.Ask(ordinary, "write A 1 100 1000 100 1 0"); err != nil { // for a second, in which A notices the loss
		return nil, err
	}
	began := time.Now()
	if err := p.startB(); err != nil {
		return nil, err
	}
	f := harness.Figures{"ready": time.Since(began).Seconds(), "follows": never}
	follows, err := p.follows(j.giveUp, 10*time.Millisecond)
	if follows {
		f["follows"] = time.Since(began).Seconds()
	}
	return f, err
}

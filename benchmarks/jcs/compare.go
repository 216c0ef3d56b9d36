// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"time"

	"lateral/benchmarks/internal/harness"
)

// A compareJob measures the tables of docs/jcs/benchmarks.md: Lateral beside JCS 1.3 and 3.2.1, Hazelcast's
// ReplicatedMap and near cache, Infinispan replicated and in invalidation mode, and redis-server with client-side
// caching. Beside speed and memory it counts what is lost, stale or different after a partition under load, a kill -9
// and an invalidation. Each system is a pair of drivers.
//
//	go run ./benchmarks/jcs compare                    all of it, within a quarter of an hour; writes the page
//	go run ./benchmarks/jcs compare -smoke             tiny counts, tells only that it works; writes nothing
//	go run ./benchmarks/jcs compare -parts split,fail  some parts; only prints
//	go run ./benchmarks/jcs compare -brief -only jcs13,ispn-replicated,lateral
//
// It needs java, mvn and redis-server. Without root and iptables the partition is left out.
type compareJob struct {
	systems, parts              []string
	smoke, brief                bool
	asJSON, update, write, page bool
	given                       settings // by flags; a zero leaves the default
}

// compareParts are in the order in which they run. The first round comes before all others, and further ones take the
// time that is left.
var compareParts = []string{"hold", "fail", "split", "rounds"}

func (j *compareJob) Flags(flags *flag.FlagSet) {
	harness.Choice(flags, &j.systems, "only", shorts(engines), "the systems")
	harness.Choice(flags, &j.parts, "parts", compareParts, "memory and joining, a kill -9, a partition, speed")
	flags.BoolVar(&j.smoke, "smoke", false, "tiny counts: only whether it works")
	flags.BoolVar(&j.brief, "brief", false, "only freshness, reads and memory, in one table")
	flags.BoolVar(&j.asJSON, "json", false, "print the report as JSON, not as text")
	flags.BoolVar(&j.update, "update", false, "replace the figures that this run measures in the stored results and the page")
	flags.BoolVar(&j.write, "write", false, "write results, plots and tables even if it is not the whole run")
	flags.BoolVar(&j.page, "page", false, "measure nothing: write page and plots anew from benchmarks/results/compare.json")
	flags.IntVar(&j.given.Rounds, "rounds", 0, "rounds at most (default 3)")
	flags.DurationVar(&j.given.Within, "within", 0, "time for everything (default 13m)")
	flags.IntVar(&j.given.Hold, "hold", 0, "elements of the memory and join runs (default 1000000)")
	flags.DurationVar(&j.given.Partition, "partition", 0, "length of the partition (default 1m)")
}

// settings are what a run is made of; smoke has another set.
type settings struct {
	Rounds    int           // at most
	Within    time.Duration // no further round is begun that would not end by then
	Fill      time.Duration // of a throughput run …
	FillPuts  int           // … and its most puts
	Keys      int           // different ones of throughput and gets
	Samples   int           // puts of the latency run, 500 per second
	Gets      time.Duration
	Hold      int           // elements of the memory and join runs
	HoldQuiet time.Duration // B is given up on when nothing more came for so long
	Partition time.Duration
	Heal      time.Duration // given up after this
	SplitKeys int
	Failover  time.Duration // of writing before the kill

	smoke, brief bool
}

var (
	full = settings{Rounds: 3, Within: 13 * time.Minute, Fill: 1500 * time.Millisecond, FillPuts: 100_000, Keys: 10_000, Samples: 800, Gets: 700 * time.Millisecond,
		Hold: 1_000_000, HoldQuiet: 3 * time.Second, Partition: time.Minute, Heal: time.Minute, SplitKeys: 200, Failover: 2 * time.Second}
	tiny = settings{smoke: true, Rounds: 1, Within: 15 * time.Minute, Fill: 50 * time.Millisecond, FillPuts: 500, Keys: 64, Samples: 10, Gets: 20 * time.Millisecond,
		Hold: 500, HoldQuiet: 10 * time.Second, Partition: time.Second, Heal: time.Minute, SplitKeys: 10, Failover: 50 * time.Millisecond}
)

func (j *compareJob) settings() settings {
	s := full
	if j.smoke {
		s = tiny
	}
	s.brief = j.brief
	s.Rounds, s.Hold = cmp.Or(j.given.Rounds, s.Rounds), cmp.Or(j.given.Hold, s.Hold)
	s.Within, s.Partition = cmp.Or(j.given.Within, s.Within), cmp.Or(j.given.Partition, s.Partition)
	return s
}

func (j *compareJob) Measure(r *harness.Run) error {
	switch {
	case min(j.given.Rounds, j.given.Hold) < 0 || min(j.given.Within, j.given.Partition) < 0:
		return errors.New("-rounds, -hold, -within and -partition must be positive")
	case j.page:
		return again(nil)
	case len(r.Step) > 0 && r.Step[0] == "split":
		return splitInside(r, engineOf(r.Step[1]), j.settings())
	case j.brief && len(j.parts) == len(compareParts):
		j.parts = []string{"hold", "rounds"}
	}
	es := enginesOf(j.systems)
	return withEngines(r, es, func() error {
		building, err := time.ParseDuration(r.Step[1])
		if err != nil {
			return err
		}
		return j.publish(runParts(r, es, j.parts, j.settings(), time.Now().Add(-building)))
	})
}

// publish prints the report, and writes it into the page if it is a whole one.
func (j *compareJob) publish(r *report) error {
	switch {
	case j.asJSON:
		enc := json.NewEncoder(os.Stdout)
		enc.SetIndent("", "  ")
		if err := enc.Encode(r); err != nil {
			return err
		}
	case j.brief:
		fmt.Print(r.summary())
	default:
		fmt.Print(r.text())
	}
	whole := len(j.parts) == len(compareParts) && len(j.systems) == len(engines)
	switch {
	case j.smoke:
		return nil
	case j.update:
		return again(r)
	case j.brief || (!whole && !j.write):
		return nil
	}
	root, err := harness.Root()
	if err != nil {
		return err
	}
	return r.writeFiles(root)
}

// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"runtime/metrics"
	"sync"
	"testing"
	"time"

	"lateral/internal/testutil/mutant"
)

var clobberFlag = flag.Bool("clobber", false, "collect garbage often, and overwrite freed memory; a seed then no longer determines its run")

// orders tells a child test process which simulations to run, and how.
type orders struct {
	From, Step, Count uint64
	Until             time.Time // the deadline; zero means none
	Stop              bool      // stop at the first failing schedule
	Traces            bool      // report successful runs too
	Logs              bool      // print what the nodes log
	Flavour           string    // if set, run only this kind of scenario
	Weights           weights   // if not nil, seeds are skipped so that each flavour gets this share of the time
	Without           string    // the rule to disable in a mutant binary
	Saved             *Plan     // if not nil, rerun this plan; the seed varies only goroutine order and client requests
	Listed            []*Plan   // if not nil, run these plans with their own seeds; From and Step index the list
}

func (o *orders) plan(seed uint64) *Plan {
	if o.Listed != nil {
		return o.Listed[seed]
	}
	if o.Saved == nil {
		return Make(seed)
	}
	p := *o.Saved
	p.Seed = seed
	return &p
}

// flavour returns the kind of scenario that a seed selects, without generating the scenario's steps.
func (o *orders) flavour(seed uint64) string {
	if o.Listed != nil || o.Saved != nil {
		return o.plan(seed).Flavour
	}
	m, _ := newMaker(seed)
	return m.p.Flavour
}

// A report is one JSON line of a child process's output.
type report struct {
	Starts  uint64         `json:",omitempty"` // the seed of the next run, so that the parent can name it if the child crashes
	Clean   map[string]int `json:",omitempty"` // runs without a violation since the last report, by kind of scenario
	Ran     int            `json:",omitempty"` // since the last report
	Ops     int            `json:",omitempty"`
	Faults  map[string]int `json:",omitempty"`
	Slowest time.Duration  `json:",omitempty"` // the longest time that a cluster took to converge
	Seed    uint64         `json:",omitempty"` // this and the following fields describe a single run
	Flavour string         `json:",omitempty"`
	Trace   uint64         `json:",omitempty"`
	Broken  []string       `json:",omitempty"`
	Plan    string         `json:",omitempty"`
	History []string       `json:",omitempty"`
}

func reportOf(p *Plan, r Result) report {
	return report{Seed: p.Seed, Flavour: p.Flavour, Trace: r.Trace, Broken: r.Broken, Plan: p.String(), History: r.History}
}

// childEnv is the environment variable that makes TestChild run the simulations requested on standard
// input.
const childEnv = "LAB_TEST_CHILD"

// The number of schedules between garbage collections and between summary reports. Counts are used instead of times,
// so that a child behaves the same on fast and slow machines.
const (
	collectEvery = 16
	reportEvery  = 64
)

// TestChild is the entry point of a child process. It runs schedules sequentially on one core and prints one report
// per line.
func TestChild(t *testing.T) {
	if os.Getenv(childEnv) == "" {
		t.Skip("it is run by the others")
	}
	var o orders
	if err := json.NewDecoder(os.Stdin).Decode(&o); err != nil {
		t.Fatal(err)
	}
	for _, flavour := range []string{"everything", "disks", orderedFlavour, powerFlavour, defaultFlavour, survivalFlavour, tierFlavour, arbiterFlavour} {
		Run(t, plansOf(flavour, 1)[0], nil) // trigger one-time initialization before the real runs
	}
	out := json.NewEncoder(os.Stdout)
	sum := report{Faults: map[string]int{}, Clean: map[string]int{}}
	tell := func() {
		out.Encode(sum)
		sum = report{Faults: map[string]int{}, Clean: map[string]int{}}
	}
	spent := map[string]time.Duration{}
	for i := range o.Count {
		seed := o.From + i*o.Step
		wanted := cmp.Or(o.Flavour, o.Weights.furthestBehind(spent))
		if o.Listed == nil && o.Saved == nil {
			seed = seedFor(wanted, seed)
		}
		if wanted != "" && o.flavour(seed) != wanted {
			continue
		}
		p := o.plan(seed)
		out.Encode(report{Starts: p.Seed})
		awaitIdle()
		began := time.Now()
		r := Run(t, p, logWriter(o.Logs))
		spent[p.Flavour] += time.Since(began)
		if len(r.Broken) == 0 {
			sum.Clean[p.Flavour]++
		}
		sum.Ran++
		sum.Ops += r.Ops
		sum.Slowest = max(sum.Slowest, r.Settled)
		for k, n := range p.Faults() {
			sum.Faults[k] += n
		}
		for _, event := range r.Events {
			sum.Faults[event]++
		}
		if len(r.Broken) > 0 || o.Traces {
			out.Encode(reportOf(p, r))
		}
		if len(r.Broken) > 0 && o.Stop || !o.Until.IsZero() && time.Now().After(o.Until) {
			break
		}
		if sum.Ran%collectEvery == 0 {
			runtime.GC()
		}
		if sum.Ran == reportEvery {
			tell()
		}
	}
	tell()
}

// awaitIdle yields until no other goroutine is runnable. Otherwise the garbage collector's sweeper and
// finalizers could change the goroutine order of the next simulation.
func awaitIdle() {
	runnable := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	for {
		runtime.Gosched()
		metrics.Read(runnable)
		if runnable[0].Value.Uint64() == 0 {
			return
		}
	}
}

// child runs schedules in a separate process and passes each report to take.
func child(ctx context.Context, binary string, o orders, take func(report)) error {
	b, _ := json.Marshal(o)
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	disks, err := os.MkdirTemp("/dev/shm", "lateral-sim-") // prefer tmpfs, because a disk cache syncs every batch
	if err != nil {
		disks, err = os.MkdirTemp("", "lateral-sim-")
	}
	if err != nil {
		return err
	}
	defer os.RemoveAll(disks) // a killed child process cannot remove its own files
	cmd := exec.CommandContext(ctx, binary, "-test.run", "^TestChild$")
	// Disable automatic garbage collection, which would reorder goroutines. TestChild collects between
	// simulations.
	gogc, godebug := "off", "adaptivestackstart=1,tlsmlkem=0"
	if *clobberFlag {
		gogc, godebug = "25", godebug+",clobberfree=1"
	}
	cmd.Env = append(os.Environ(), childEnv+"=1", mutant.Env+"="+o.Without,
		"GOMAXPROCS=1", "GOGC="+gogc, "GOMEMLIMIT=off", "GODEBUG="+godebug, "TMPDIR="+disks)
	pipe, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	cmd.Stdin, cmd.Stderr = bytes.NewReader(b), os.Stderr
	if err := cmd.Start(); err != nil {
		return err
	}
	said, lastSeed := "", uint64(0)
	lines := bufio.NewScanner(pipe)
	lines.Buffer(nil, 64<<20)
	for lines.Scan() {
		var r report
		if json.Unmarshal(lines.Bytes(), &r) == nil {
			lastSeed = cmp.Or(r.Starts, lastSeed)
			take(r)
		} else if len(said) < 4000 {
			said += lines.Text() + "\n"
		}
	}
	if err := cmd.Wait(); err != nil && ctx.Err() == nil {
		return fmt.Errorf("at seed %d: %w: %s", lastSeed, err, said)
	}
	return nil
}

// children runs the requested simulations in up to one child process per core, and passes each report to
// take.
func children(t testing.TB, binary string, o orders, take func(report)) {
	var g sync.WaitGroup
	var mu sync.Mutex
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	cores := min(uint64(runtime.NumCPU()), o.Count)
	for i := range cores {
		mine := o
		mine.From, mine.Step, mine.Count = o.From+i, cores, (o.Count-i+cores-1)/cores
		g.Go(func() {
			err := child(ctx, binary, mine, func(r report) {
				mu.Lock()
				defer mu.Unlock()
				take(r)
				if len(r.Broken) > 0 && o.Stop {
					stop()
				}
			})
			if err != nil {
				t.Errorf("the process of every %dth schedule from %d on: %v", cores, mine.From, err)
			}
		})
	}
	g.Wait()
}

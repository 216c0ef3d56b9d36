// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"errors"
	"fmt"
	"log"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral/benchmarks/internal/harness"
)

// An outcome is the figures of a phase. It is zero if that has failed.
type outcome struct {
	took, longestWait, cpu time.Duration
	grown                  int64 // resident bytes
}

// compareLarge gives a tenth of the keys to all products. Of the servers, only the one that has written and
// copied those faster gets all keys, which saves minutes.
func (j *clusterJob) compareLarge() error {
	if !slices.ContainsFunc(phases, func(p phase) bool { return j.chosen(p.name) }) {
		return nil
	}
	rival, err := j.fastestServer()
	if err != nil {
		return err
	}
	var small map[string]outcome
	var smallErr error
	if j.chosen(growth) {
		small, smallErr = j.runPhases(j.lateral, j.keys/10, func(string) bool { return false })
	}
	ours, ourErr := j.runPhases(j.lateral, j.keys, j.chosen)
	theirs, theirErr := j.runPhases(rival, j.keys, j.chosen)
	row := func(title, unit, rival string, ours, theirs float64) {
		j.report(result{title: title, unit: unit, rival: rival, ours: ours, theirs: theirs, ratio: ours / theirs, failed: ours == 0 || theirs == 0})
	}
	for _, p := range phases {
		if j.chosen(p.name) {
			row("longest wait: "+p.title, "ms", rival.name, harness.Micros(ours[p.name].longestWait)/1000, harness.Micros(theirs[p.name].longestWait)/1000)
		}
	}
	if j.chosen(fill) {
		row("full sync of an empty host", "s", rival.name, ours[fill].took.Seconds(), theirs[fill].took.Seconds())
	}
	if j.chosen(growth) {
		n, many, few := float64(j.keys), figure(float64(j.keys)), "at "+figure(float64(j.keys/10))
		perKey, bytesPerKey := harness.Micros(ours[growth].took)/n, float64(ours[growth].grown)/n
		row("writing "+many+" keys", "s", rival.name, ours[growth].took.Seconds(), theirs[growth].took.Seconds())
		row("resident memory per key", "B", rival.name, bytesPerKey, float64(theirs[growth].grown)/n)
		row("time per key at "+many, "µs", few, perKey, harness.Micros(small[growth].took)/(n/10))
		row("memory per key at "+many, "B", few, bytesPerKey, float64(small[growth].grown)/(n/10))
	}
	return errors.Join(smallErr, ourErr, theirErr)
}

func (j *clusterJob) fastestServer() (product, error) {
	fastest, least := j.servers[0], time.Duration(math.MaxInt64)
	if len(j.servers) == 1 {
		return fastest, nil
	}
	for _, p := range j.servers {
		outcomes, err := j.runPhases(p, j.keys/10, func(name string) bool { return name == fill })
		if err != nil {
			return p, err
		}
		if took := outcomes[growth].took + outcomes[fill].took; took < least {
			fastest, least = p, took
		}
	}
	return fastest, nil
}

// runPhases runs growth, and then the chosen phases even if one of them fails.
func (j *clusterJob) runPhases(p product, keys int, chosen func(string) bool) (map[string]outcome, error) {
	s, err := j.start(p, layout{hosts: 2})
	if err != nil {
		return nil, err
	}
	defer s.stop()
	d := &dataSet{system: s, keys: keys, outcomes: map[string]outcome{}}
	if err := d.measure(phases[0]); err != nil {
		return nil, s.explain(err)
	}
	var errs []error
	for _, ph := range phases[1:] {
		if !chosen(ph.name) {
			continue
		}
		if err := d.measure(ph); err != nil {
			errs = append(errs, s.explain(fmt.Errorf("%s: %w", ph.name, err)))
		}
	}
	return d.outcomes, errors.Join(errs...)
}

func (d *dataSet) measure(p phase) error {
	if p.prepare != nil {
		if err := p.prepare(d); err != nil {
			return err
		}
	}
	addrs := d.entries()
	if p.name == fill {
		addrs = addrs[:1]
	}
	var o outcome
	alarms := d.countAlarms()
	cpu, resident, began := d.cpu(), d.resident(), time.Now()
	wait, err := paced(addrs, 5*time.Millisecond, session, func() error {
		if err := p.run(d); err != nil {
			return err
		}
		o.took = time.Since(began)
		// Clients may still stall while the files that the phase has removed are being freed.
		err := d.await("the freeing of removed files", func() bool { return !d.holdsRemovedFiles() })
		return errors.Join(err, d.settle())
	})
	if err != nil {
		return err
	}
	o.longestWait, o.cpu, o.grown = wait, d.cpu()-cpu, d.resident()-resident
	d.outcomes[p.name] = o
	log.Printf("  %s, %s keys, %s: %.1f s, %.1f s of CPU, longest wait %d ms, then %d MiB resident",
		d.name, figure(float64(d.keys)), p.name, o.took.Seconds(), o.cpu.Seconds(), wait.Milliseconds(), d.resident()>>20)
	// An alarm fails the run, but the figures above stay in the table.
	if p.name == snapshot || p.name == backup {
		return d.checkAlarmsSince(alarms)
	}
	return nil
}

// session reads and writes a key. The keys vary, so that a lock on a part of the table is met too.
func session(c *client, turn int) {
	const sessions = 1000
	name := fmt.Sprint("session:", c.id, ":", turn%sessions)
	c.send("GET", name).send("SET", name, value(turn), "EX", "86400")
	if r := c.reply(); !r.Null() && len(r.Text) != valueSize {
		c.fail("a session is %q", r.Text)
	}
	c.expect("+OK")
}

// paced has a client at each address repeat a step while an action runs, and returns the longest step.
func paced(addrs []string, interval time.Duration, step func(c *client, turn int), action func() error) (time.Duration, error) {
	var ended atomic.Bool
	var running sync.WaitGroup
	longest, errs := make([]time.Duration, len(addrs)), make([]error, len(addrs))
	for i, addr := range addrs {
		c := dial(addr)
		c.id = i
		running.Go(func() {
			defer c.close()
			tick := time.NewTicker(interval)
			for turn := 0; ; turn++ {
				began := time.Now()
				step(c, turn)
				longest[i], errs[i] = max(longest[i], time.Since(began)), c.err
				if c.err != nil || ended.Load() {
					return
				}
				<-tick.C
			}
		})
	}
	err := action()
	ended.Store(true)
	running.Wait()
	return slices.Max(longest), errors.Join(append(errs, err)...)
}

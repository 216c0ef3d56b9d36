// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package failover

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"lateral/benchmarks/internal/harness"
	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
)

const (
	quotaPeriod = 100 * time.Millisecond
	adaptation  = 5 * time.Second      // time from the start of a slowdown until it is measured
	briskPace   = 5 * time.Millisecond // pause between timed writes
	// lossAllowance is the most that packet loss may add to the 99th percentile of write latency. Writes that wait
	// for a TCP retransmission timeout exceed it.
	lossAllowance = 30 * time.Millisecond
)

// A slowdown is a fault that slows hosts down without triggering a timeout.
type slowdown struct {
	name      string
	starved   func(*site) []*process.Host // the hosts that run for only a tenth of the time
	loss      int                         // packet loss between all hosts, in percent
	atPrimary bool                        // the application runs on the primary instead of the third host
	moves     bool                        // Lateral is expected to change a host's role
}

func noHosts(*site) []*process.Host { return nil }

var slowdowns = []slowdown{
	{name: "1 % packet loss, application at the primary", starved: noHosts, loss: 1, atPrimary: true},
	{name: "1 % packet loss", starved: noHosts, loss: 1},
	{name: "another host runs a tenth of the time", starved: func(s *site) []*process.Host { return []*process.Host{s.replica} }, moves: true},
	{name: "the primary runs a tenth of the time", starved: func(s *site) []*process.Host { return []*process.Host{s.primary} }, moves: true},
	{name: "all hosts run a tenth of the time", starved: func(s *site) []*process.Host { return s.Hosts }},
}

// TestFailoverOfSlowHosts measures write latency in a three-host cluster, before a slowdown and from 5
// s after its start. The runs are sequential, because they would slow each other down.
func TestFailoverOfSlowHosts(t *testing.T) {
	lab.Long(t)
	rows := [][]string{{"fault", "three hosts", "Sentinel, 5 s"}}
	for i, d := range slowdowns {
		choose := func(t *testing.T) {
			t.Log(d.name)
			if i > 0 {
				lab.OnlyExhaustive(t, "needs the machine for itself for 20 seconds")
			}
		}
		row := []string{d.name, "–", "–"}
		t.Run(fmt.Sprint("Lateral/", i), func(t *testing.T) {
			choose(t)
			r := measureSlowdown(lateralSite(process.Start(t, process.Options{Hosts: 3})), d)
			row[1] = r.String()
			if r.moved != d.moves || r.flapped {
				t.Errorf("roles changed within %v: %v, and later: %v; want %v and false", adaptation, r.moved, r.flapped, d.moves)
			}
			if d.loss > 0 && r.slowed.percentile(99) > r.usual.percentile(99)+lossAllowance {
				t.Error("packet loss added more than lossAllowance to p99; mean / p99 in ms:", r)
			}
		})
		t.Run(fmt.Sprint("Sentinel/", i), func(t *testing.T) {
			choose(t)
			row[2] = measureSlowdown(startSentinel(t, 5*time.Second), d).String()
		})
		rows = append(rows, row)
	}
	fmt.Print("\n", harness.Table(rows))
}

type slowdownResult struct {
	usual, slowed  waits
	moved, flapped bool // whether a role changed during, and after, the adaptation time
}

func (r slowdownResult) String() string {
	text := fmt.Sprint(r.usual, " → ", r.slowed)
	if r.flapped {
		text += ", **roles change**"
	}
	return text
}

func measureSlowdown(s *site, d slowdown) (r slowdownResult) {
	app := &application{site: s, host: s.Hosts[2]}
	if d.atPrimary {
		app.host = s.primary
	}
	r.usual = app.timeWrites(3 * time.Second)
	before := s.roles()

	ctx, stop := context.WithCancel(s.T.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	for _, h := range d.starved(s) {
		if h.Proc != nil { // in the Redis setup, the third host runs only a Sentinel
			running.Go(func() { starve(ctx, h.Proc) })
		}
		time.Sleep(quotaPeriod / 3)
	}
	if d.loss > 0 {
		s.losePackets(d.loss)
	}
	app.timeWrites(adaptation)
	adapted := s.roles()
	r.slowed = app.timeWrites(10 * time.Second)
	r.moved, r.flapped = adapted != before, s.roles() != adapted
	return r
}

func (s *site) losePackets(percent int) {
	for _, from := range s.Hosts {
		for _, to := range s.Others(from) {
			s.Lose(from.Host, to.Host, percent)
		}
	}
}

// starve imitates a CPU quota of 10% by pausing the process repeatedly until ctx is cancelled.
func starve(ctx context.Context, p *lab.Proc) {
	for ctx.Err() == nil {
		p.Signal(syscall.SIGSTOP)
		time.Sleep(quotaPeriod * 9 / 10)
		p.Signal(syscall.SIGCONT)
		time.Sleep(quotaPeriod / 10)
	}
}

// waits is a sorted list of write latencies.
type waits []time.Duration

func (w waits) percentile(p int) time.Duration { return w[len(w)*p/100] }

// String formats the mean and the 99th percentile in milliseconds.
func (w waits) String() string {
	var sum time.Duration
	for _, wait := range w {
		sum += wait
	}
	return fmt.Sprintf("%.1f / %.1f", 1000*sum.Seconds()/float64(len(w)), 1000*w.percentile(99).Seconds())
}

func (a *application) timeWrites(lasts time.Duration) (w waits) {
	for end := time.Now().Add(lasts); time.Now().Before(end); time.Sleep(briskPace) {
		began := time.Now()
		if a.try("INCR orders") == "" {
			a.T.Errorf("a write on %s has failed after %v", a.host.Name, time.Since(began))
		}
		w = append(w, time.Since(began))
	}
	slices.Sort(w)
	return w
}

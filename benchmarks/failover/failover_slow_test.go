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
	adaptation  = 5 * time.Second      // from the beginning of a slowdown to that of its measurement
	briskPace   = 5 * time.Millisecond // of the writes that are timed
	// lossAllowance is what lost packets may add to the 99th percentile. Without probes the primary's writes exceed that.
	lossAllowance = 30 * time.Millisecond
)

// A slowdown is a fault that no timeout notices.
type slowdown struct {
	name      string
	starved   func(*site) []*process.Host // they run for a tenth of the time
	loss      int                         // percent of the packets on every way
	atPrimary bool                        // the application runs there, and not on the third host
	moves     bool                        // Lateral is to change a role
}

func noHosts(*site) []*process.Host { return nil }

var slowdowns = []slowdown{
	{name: "1 % packet loss, application at the primary", starved: noHosts, loss: 1, atPrimary: true},
	{name: "1 % packet loss", starved: noHosts, loss: 1},
	{name: "another host runs a tenth of the time", starved: func(s *site) []*process.Host { return []*process.Host{s.replica} }, moves: true},
	{name: "the primary runs a tenth of the time", starved: func(s *site) []*process.Host { return []*process.Host{s.primary} }, moves: true},
	{name: "all hosts run a tenth of the time", starved: func(s *site) []*process.Host { return s.Hosts }},
}

// TestFailoverOfSlowHosts times the writes on the third of three hosts, before a slowdown and from 5 s after its
// beginning. The runs take turns, since they would delay each other.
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
				t.Errorf("a role has changed within %v: %v; later: %v", adaptation, r.moved, r.flapped)
			}
			if d.loss > 0 && r.slowed.percentile(99) > r.usual.percentile(99)+lossAllowance {
				t.Error("lost packets wait for the timer of TCP:", r)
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
	moved, flapped bool // a role has changed during the adaptation, and after it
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
		if h.Proc != nil { // the third host of Redis has only a Sentinel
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

// starve imitates a CPU quota until ctx ends.
func starve(ctx context.Context, p *lab.Proc) {
	for ctx.Err() == nil {
		p.Signal(syscall.SIGSTOP)
		time.Sleep(quotaPeriod * 9 / 10)
		p.Signal(syscall.SIGCONT)
		time.Sleep(quotaPeriod / 10)
	}
}

// waits are those for the answers to writes, sorted.
type waits []time.Duration

func (w waits) percentile(p int) time.Duration { return w[len(w)*p/100] }

// String has the mean and the 99th percentile, in ms.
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

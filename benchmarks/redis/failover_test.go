// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lateral/benchmarks/internal/harness"
	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
)

const (
	blip   = 10 * time.Second
	outage = 45 * time.Second // longer than any of the systems waits for a primary

	pace         = 50 * time.Millisecond // of each application's writes
	dialTimeout  = 250 * time.Millisecond
	replyTimeout = time.Second
)

type fault struct {
	name  string
	lasts time.Duration
	begin func(*site)
	end   func(*site) // after the network has been healed; may be nil
}

func launchPrimary(s *site)  { s.launch(s.primary) }
func launchFollower(s *site) { s.launch(s.follower) }

var faults = []fault{
	{"`kill -9` of both, for 1 s", time.Second, func(s *site) { s.primary.Kill(); s.follower.Kill() }, func(s *site) { launchPrimary(s); launchFollower(s) }},
	{"primary stopped for 45 s", outage, func(s *site) { s.primary.Stop() }, launchPrimary},
	{"`kill -9` of the primary, for 45 s", outage, func(s *site) { s.primary.Kill() }, launchPrimary},
	{"primary's host dead for 45 s", outage, func(s *site) { s.primary.PowerOff() }, launchPrimary},
	{"other host dead for 45 s", outage, func(s *site) { s.follower.PowerOff() }, launchFollower},
	{"primary paused for 10 s", blip, func(s *site) { s.primary.Pause() }, func(s *site) { s.primary.Resume() }},
	{"primary's firewall rejects for 10 s", blip, func(s *site) { s.Reject(s.primary) }, nil},
	{"other host cut off for 10 s", blip, func(s *site) { s.Isolate(s.follower) }, nil},
	{"primary cut off for 10 s", blip, func(s *site) { s.Isolate(s.primary) }, nil},
	{"primary cut off for 45 s", outage, func(s *site) { s.Isolate(s.primary) }, nil},
}

// TestFailover measures, for each fault, the answered writes that are lost and the seconds without service: of Lateral
// on two hosts and with a witness, and of Redis with Sentinel on three. The faults of a system run at once, each on a
// network of its own.
func TestFailover(t *testing.T) {
	lab.Long(t)
	chosen := lab.Count(faults[:1], faults)
	rows := [][]string{{"fault"}}
	for _, f := range chosen {
		rows = append(rows, []string{f.name})
	}
	for _, kind := range sites {
		rows[0] = append(rows[0], kind.name)
		var running sync.WaitGroup
		for i, f := range chosen {
			running.Go(func() {
				cell := "–"
				t.Run(fmt.Sprint(kind.name, "/", i), func(t *testing.T) { cell = measureFault(kind.start(t), f) })
				rows[1+i] = append(rows[1+i], cell)
			})
		}
		running.Wait()
	}
	fmt.Print("\n", harness.Table(rows))
}

// measureFault returns the seconds without service on the primary's host and on the other, and the lost writes.
func measureFault(s *site, f fault) string {
	apps := []*application{{site: s, host: s.primary}, {site: s, host: s.follower}}
	ctx, stop := context.WithCancel(s.T.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	for _, a := range apps {
		running.Go(func() { a.run(ctx) })
	}
	awaitWrites(apps)
	f.begin(s)
	time.Sleep(f.lasts)
	s.Heal()
	if f.end != nil {
		f.end(s)
	}
	awaitWrites(apps)
	s.settle()
	awaitWrites(apps)
	stop()
	running.Wait()
	cell := fmt.Sprintf("%.1f / %.1f", apps[0].unserved.Seconds(), apps[1].unserved.Seconds())
	if lost := apps[0].lost() + apps[1].lost(); lost > 0 {
		cell += fmt.Sprintf(", **%d lost**", lost)
	}
	return cell
}

func awaitWrites(apps []*application) {
	for _, a := range apps {
		goal := a.count.Load() + 20
		lab.Eventually(a.T, lab.Patience, func() error {
			if a.count.Load() < goal {
				return fmt.Errorf("the application on %s is not served", a.host.Name)
			}
			return nil
		})
	}
}

// An application adds numbers to a set of its own. It connects anew after an error or a timeout.
type application struct {
	*site
	host  *process.Host
	conn  *respconn.Conn
	count atomic.Int64 // of answered

	answered []string
	unserved time.Duration // the sum of the waits for an answer that were longer than pace
}

func (a *application) run(ctx context.Context) {
	last := time.Now()
	for n := 0; ctx.Err() == nil; n++ {
		time.Sleep(pace)
		if a.try(fmt.Sprint("SADD ", a.host.Name, " ", n)) != "#1" {
			continue
		}
		if wait := time.Since(last) - pace; wait > pace {
			a.unserved += wait
		}
		last, a.answered = time.Now(), append(a.answered, strconv.Itoa(n))
		a.count.Add(1)
	}
}

// try returns the reply to a request, or "".
func (a *application) try(request string) string {
	if a.conn == nil {
		ctx, cancel := context.WithTimeout(a.T.Context(), dialTimeout)
		defer cancel()
		conn, err := a.dial(ctx, a.host)
		if err != nil {
			return ""
		}
		a.conn = respconn.New(a.T, conn)
	}
	a.conn.SetDeadline(time.Now().Add(replyTimeout))
	reply := a.conn.Try(request)
	if reply == "" || reply[0] == '-' {
		a.conn.Close()
		a.conn = nil
		return ""
	}
	return reply
}

func (a *application) lost() int {
	reply := a.try("SMISMEMBER " + a.host.Name + " " + strings.Join(a.answered, " "))
	if reply == "" {
		a.T.Fatalf("the set of %s cannot be read", a.host.Name)
	}
	return strings.Count(reply, "#0")
}

// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package failover

import (
	"context"
	"fmt"
	"slices"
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
	outage = 45 * time.Second // longer than the failover timeout of every system

	pace         = 50 * time.Millisecond // pause between each application's writes
	dialTimeout  = 250 * time.Millisecond
	replyTimeout = time.Second
)

type fault struct {
	name  string
	lasts time.Duration
	// pair and witnessed are the Lateral hosts that must keep accepting writes during the fault,
	// according to docs/guide/guarantees.md. pair applies without a witness, and witnessed with one.
	pair, witnessed survivors
	begin           func(*site)
	end             func(*site) // after the network has been healed; may be nil
}

// survivors are the hosts that take writes during a fault, named by their roles before it.
type survivors struct{ primary, replica bool }

var (
	neither    = survivors{}
	thePrimary = survivors{primary: true}
	theReplica = survivors{replica: true}
)

// stopsOnlyServer reports whether the fault stops the primary's server, but leaves its machine able to
// reach the other host.
func (f fault) stopsOnlyServer() bool {
	return slices.Contains([]string{primaryStopped, primaryKilled, primaryPaused}, f.name)
}

const (
	primaryStopped = "primary stopped for 45 s"
	primaryKilled  = "`kill -9` of the primary, for 45 s"
	primaryPaused  = "primary paused for 10 s"
)

func launchPrimary(s *site) { s.launch(s.primary) }
func launchReplica(s *site) { s.launch(s.replica) }

var faults = []fault{
	{"`kill -9` of both, for 1 s", time.Second, neither, neither,
		func(s *site) { s.primary.Kill(); s.replica.Kill() }, func(s *site) { launchPrimary(s); launchReplica(s) }},
	{primaryStopped, outage, theReplica, theReplica, func(s *site) { s.primary.Stop() }, launchPrimary},
	{primaryKilled, outage, theReplica, theReplica, func(s *site) { s.primary.Kill() }, launchPrimary},
	{"primary's host dead for 45 s", outage, neither, theReplica, func(s *site) { s.primary.PowerOff() }, launchPrimary},
	{"other host dead for 45 s", outage, thePrimary, thePrimary, func(s *site) { s.replica.PowerOff() }, launchReplica},
	{primaryPaused, blip, neither, theReplica, func(s *site) { s.primary.Pause() }, func(s *site) { s.primary.Resume() }},
	{"primary's firewall rejects for 10 s", blip, thePrimary, theReplica, func(s *site) { s.Reject(s.primary) }, nil},
	{"other host cut off for 10 s", blip, thePrimary, thePrimary, func(s *site) { s.Isolate(s.replica) }, nil},
	{"primary cut off for 10 s", blip, thePrimary, theReplica, func(s *site) { s.Isolate(s.primary) }, nil},
	{"primary cut off for 45 s", outage, thePrimary, theReplica, func(s *site) { s.Isolate(s.primary) }, nil},
}

// TestFailover measures lost acknowledged writes and downtime for each fault. It covers Lateral on two
// hosts, without a witness and with either kind, and Redis with Sentinel on three hosts. The faults of one system
// run concurrently, each in its own network.
//
// Lateral must lose no acknowledged write, and must keep serving wherever the manual promises it. With a SQL
// witness, a surviving host must serve again within 3 seconds, plus any time for which the machine stalled. The other downtimes
// are only printed; TestFailoverPauses and TestOneOrder in test/faults check them.
func TestFailover(t *testing.T) {
	lab.Long(t)
	rows := [][]string{{"fault"}}
	for _, f := range faults {
		rows = append(rows, []string{f.name})
	}
	for column, kind := range sites {
		rows[0] = append(rows[0], kind.name)
		var running sync.WaitGroup
		for i, f := range faults {
			running.Go(func() {
				cell := "–"
				// Subtests are numbered, because the name of a test becomes part of socket paths, which must be short.
				t.Run(fmt.Sprint(column, "/", i), func(t *testing.T) { cell = kind.runFault(t, f).String() })
				rows[1+i] = append(rows[1+i], cell)
			})
		}
		running.Wait()
	}
	fmt.Print("\n", harness.Table(rows))
}

// runFault starts a site and measures one fault. For Lateral, it also checks that no write was lost.
func (k siteKind) runFault(t *testing.T, f fault) faultResult {
	t.Logf("%s: %s", k.name, f.name)
	if k.promised == nil {
		if f.lasts >= blip {
			lab.OnlyExhaustive(t, "only measures Sentinel")
		}
		return measureFault(k.start(t), f, neither)
	}
	r := measureFault(k.start(t), f, k.promised(f))
	if r.primary.lost+r.replica.lost > 0 {
		t.Errorf("lost %d writes that the primary acknowledged and %d that the replica acknowledged, want none", r.primary.lost, r.replica.lost)
	}
	return r
}

// An impact is the downtime and data loss that a fault caused for the application on one host.
type impact struct {
	unserved time.Duration
	lost     int // acknowledged writes that were lost
}

type faultResult struct{ primary, replica impact }

func (r faultResult) String() string {
	cell := fmt.Sprintf("%.1f / %.1f", r.primary.unserved.Seconds(), r.replica.unserved.Seconds())
	if lost := r.primary.lost + r.replica.lost; lost > 0 {
		cell += fmt.Sprintf(", **%d lost**", lost)
	}
	return cell
}

// measureFault injects a fault while both applications write. The fault lasts for f.lasts, and at
// least until the hosts in mustServe acknowledge writes. The test fails if they never do.
func measureFault(s *site, f fault, mustServe survivors) faultResult {
	atPrimary := &application{site: s, host: s.primary}
	atReplica := &application{site: s, host: s.replica}
	ctx, stop := context.WithCancel(s.T.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	var stalls lab.StallMeter
	running.Go(func() { stalls.Run(ctx) })
	running.Go(func() { atPrimary.run(ctx, &stalls) })
	running.Go(func() { atReplica.run(ctx, &stalls) })
	awaitWrites(atPrimary, atReplica)
	f.begin(s)
	over := time.After(f.lasts)
	if mustServe.primary || (s.clientsMove && f.stopsOnlyServer()) {
		awaitWrites(atPrimary)
	}
	if mustServe.replica {
		awaitWrites(atReplica)
	}
	<-over
	s.Heal()
	if f.end != nil {
		f.end(s)
	}
	awaitWrites(atPrimary, atReplica)
	s.settle()
	awaitWrites(atPrimary, atReplica)
	stop()
	running.Wait()
	for a, survives := range map[*application]bool{atPrimary: mustServe.primary, atReplica: mustServe.replica} {
		if survives && s.maxWait > 0 && a.longestWait > s.maxWait {
			s.T.Errorf("the application on %s waited for %v, not counting stalls of the machine; want at most %v", a.host.Name, a.longestWait, s.maxWait)
		}
	}
	return faultResult{impact{atPrimary.unserved, atPrimary.lost()}, impact{atReplica.unserved, atReplica.lost()}}
}

func awaitWrites(apps ...*application) {
	for _, a := range apps {
		goal := a.count.Load() + 20
		lab.Eventually(a.T, lab.MaxWait, func() error {
			if a.count.Load() < goal {
				return fmt.Errorf("the application on %s is not served", a.host.Name)
			}
			return nil
		})
	}
}

// An application adds numbers to its own Redis set. It reconnects after an error or a timeout.
type application struct {
	*site
	host  *process.Host
	conn  *respconn.Conn
	count atomic.Int64 // number of acknowledged writes

	answered     []string
	unserved     time.Duration // total of the delays between acknowledgements that exceeded pace
	longestPause time.Duration // the longest of those delays
	longestWait  time.Duration // the longest of those delays, less the time for which the machine stalled
}

func (a *application) run(ctx context.Context, stalls *lab.StallMeter) {
	last, lastStalls := time.Now(), stalls.Total()
	for n := 0; ctx.Err() == nil; n++ {
		time.Sleep(pace)
		if a.try(fmt.Sprint("SADD ", a.host.Name, " ", n)) != "#1" {
			continue
		}
		if wait := time.Since(last) - pace; wait > pace {
			a.unserved, a.longestPause = a.unserved+wait, max(a.longestPause, wait)
			a.longestWait = max(a.longestWait, wait-(stalls.Total()-lastStalls))
		}
		last, lastStalls, a.answered = time.Now(), stalls.Total(), append(a.answered, strconv.Itoa(n))
		a.count.Add(1)
	}
}

// try sends a request, connecting first if necessary. It returns the reply, or "" after a network error or an error
// reply.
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

// lost counts the acknowledged writes that are missing from the set. It retries its query, which can
// time out on a busy machine.
func (a *application) lost() int {
	var reply string
	lab.Eventually(a.T, lab.MaxWait, func() error {
		reply = a.try("SMISMEMBER " + a.host.Name + " " + strings.Join(a.answered, " "))
		if reply == "" {
			return fmt.Errorf("the set of %s cannot be read", a.host.Name)
		}
		return nil
	})
	return len(a.answered) - strings.Count(reply, "#1")
}

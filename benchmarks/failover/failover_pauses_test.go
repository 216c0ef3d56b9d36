// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package failover

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"lateral/benchmarks/internal/harness"
	"lateral/internal/base/cache"
	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
)

// maxPause is the longest wait that the guide promises on a surviving host.
const maxPause = 800 * time.Millisecond

// A loss is a way in which one machine disappears.
type loss struct {
	name              string
	ofPrimary, ofLink bool
}

var losses = []loss{
	{"primary's host dead", true, false},
	{"other host dead", false, false},
	{"primary cut off", true, true},
	{"other host cut off", false, true},
}

// TestFailoverPauses repeats the loss of one machine, and measures the longest pause on the surviving host. Each cell has
// the median and the maximum. In at least 19 of 20 runs, the pause must be within maxPause, not counting the time for which
// the machine stalled.
func TestFailoverPauses(t *testing.T) {
	lab.Long(t)
	kinds := []siteKind{sites[0], sites[1], sites[3], {name: "three hosts", start: func(t *testing.T) *site {
		return lateralSite(process.Start(t, process.Options{Hosts: 3}))
	}}}
	rows := [][]string{{"pause, s"}}
	for _, l := range losses {
		rows = append(rows, append([]string{l.name}, slices.Repeat([]string{"–"}, len(kinds))...))
	}
	var running sync.WaitGroup
	for column, kind := range kinds {
		rows[0] = append(rows[0], kind.name)
		running.Go(func() {
			t.Run(fmt.Sprint(column), func(t *testing.T) {
				s := kind.start(t)
				for i, l := range losses {
					// Two hosts without a witness do not fail over if the primary is lost.
					if column > 0 || !l.ofPrimary {
						rows[1+i][1+column] = measurePauses(s, l, lab.Count(2, 20))
					}
				}
			})
		})
	}
	running.Wait()
	fmt.Print("\n", harness.Table(rows))
}

func measurePauses(s *site, l loss, runs int) (cell string) {
	var pauses []time.Duration
	late := 0
	for range runs {
		a := undergo(s, l)
		pauses = append(pauses, a.longestPause)
		if a.longestWait > maxPause {
			late++
		}
	}
	slices.Sort(pauses)
	s.T.Logf("%s: %v", l.name, pauses)
	if late > runs/20 {
		s.T.Errorf("%s: %d of %d pauses exceeded %v", l.name, late, runs, maxPause)
	}
	return fmt.Sprintf("%.2f, %.2f", pauses[runs/2].Seconds(), pauses[runs-1].Seconds())
}

// undergo loses one machine while an application writes on another, and then brings the machine back.
func undergo(s *site, l loss) *application {
	primary := s.AwaitPrimaryOf(s.Copies()...)
	replicas := slices.DeleteFunc(s.Copies(), func(h *process.Host) bool { return h == primary })
	lost, survivor := replicas[0], primary
	if l.ofPrimary {
		lost, survivor = survivor, lost
	}
	s.awaitFailover()
	a := &application{site: s, host: survivor}
	a.try("DEL " + survivor.Name)
	ctx, stop := context.WithCancel(s.T.Context())
	var running sync.WaitGroup
	var stalls lab.StallMeter
	running.Go(func() { stalls.Run(ctx) })
	running.Go(func() { a.run(ctx, &stalls) })
	awaitWrites(a)
	if l.ofLink {
		s.Isolate(lost)
	} else {
		lost.PowerOff()
	}
	awaitWrites(a)
	stop()
	running.Wait()
	if n := a.lost(); n > 0 {
		s.T.Errorf("%s: %d acknowledged writes were lost", l.name, n)
	}
	a.conn.Close()
	s.Heal()
	if !l.ofLink {
		s.launch(lost)
		lost.AwaitStarted()
	}
	return a
}

// awaitFailover waits until all hosts are in sync, and a SQL witness, if there is one, could decide a failover.
func (s *site) awaitFailover() {
	lab.Eventually(s.T, lab.MaxWait, func() error {
		for _, h := range s.Copies() {
			st := h.Replication()
			behind := slices.ContainsFunc(st.Hosts, func(h cache.HostStatus) bool { return h.State != cache.HostCurrent || !h.Votes })
			if len(st.Hosts) == 0 || behind || (st.SQLWitness != nil && !st.SQLWitness.Ready) {
				return fmt.Errorf("%s is not ready for a failover: %+v", h.Name, st)
			}
		}
		return nil
	})
}

// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestOnlyAnUndetectableRestoreDelaysAHost checks that the simulated server keeps a host away after
// a restore only if that host has lost no commit of its own, and only until the other host writes.
func TestOnlyAnUndetectableRestoreDelaysAHost(t *testing.T) {
	for lost, wantDelay := range map[int]bool{0: false, 1: true, 2: false} {
		synctest.Test(t, func(t *testing.T) {
			s := newSQLServer(1)
			winner := &sqlClient{s, &incarnation{host: 1, out: new(outlet)}}
			loser := &sqlClient{s, &incarnation{host: 2, out: new(outlet)}}
			write := func(c *sqlClient, value string) bool {
				time.Sleep(time.Second)
				row, _ := c.Read(t.Context())
				// Like a real row, the value names its server.
				swapped, _ := c.Swap(t.Context(), row, value+` on "`+row.Server+`"`)
				return swapped
			}
			write(winner, "first check")
			write(loser, "last check")
			write(winner, "claim")
			s.do(func() { s.restore(lost) })
			if delayed := !write(loser, "claim at once"); delayed != wantDelay {
				t.Errorf("after the loss of %d commits, delayed = %t, want %t", lost, delayed, wantDelay)
			}
			if !write(winner, "next check") || !write(loser, "later claim") {
				t.Errorf("after the loss of %d commits and the winner's next check, a write has failed", lost)
			}
		})
	}
}

// TestSQLFaultsExcuseOnlyDecisions checks for how long an outage of the SQL server lets both hosts wait.
func TestSQLFaultsExcuseOnlyDecisions(t *testing.T) {
	const s = time.Second
	partition, exit := trouble{at: 20 * s, pause: pauseForSilence}, trouble{at: 20 * s, pause: pauseForExit}
	for name, test := range map[string]struct {
		fault  trouble
		outage sqlOutage
		want   time.Duration
	}{
		"before the partition":   {partition, sqlOutage{period{s, 19 * s}, true}, 0},
		"after the decision":     {partition, sqlOutage{period{23 * s, 40 * s}, true}, 0},
		"during the decision":    {partition, sqlOutage{period{21 * s, 40 * s}, false}, 40 * s},
		"with an invalid token":  {partition, sqlOutage{period{21 * s, 40 * s}, true}, never},
		"during a process's end": {exit, sqlOutage{period{s, 40 * s}, true}, 0},
	} {
		var c cluster
		c.arbiter.outages = []*sqlOutage{&test.outage}
		if got := c.undecidedUntil(&episode{calm: 60 * s}, &test.fault); got != test.want {
			t.Errorf("outage %s: excused until %v, want %v", name, got, test.want)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/cluster/converge"
)

// Nodes stop keeping tombstones for an unreachable member after MaxAbsence. With strict regions they keep
// waiting, because the member may still remove elements.
func TestSilentMemberLapses(t *testing.T) {
	for _, strict := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			l, stop := loneLink()
			defer stop()
			if strict {
				l.m.SetLeases(strictLeases{})
			}
			l.m.frontier.Linked(9, true)
			l.m.frontier.Unlinked(9)
			countsAfter := func(d time.Duration) bool {
				l.m.c.Now = func() time.Time { return time.Now().Add(d) }
				l.m.reconcileSilences()
				set, _, _, _ := l.m.frontier.Set()
				return slices.ContainsFunc(set, func(m converge.Member) bool { return m.ID == 9 })
			}
			if !countsAfter(0) || !countsAfter(MaxAbsence) {
				t.Errorf("strict %v: the member stopped counting before MaxAbsence", strict)
			}
			if counts := countsAfter(MaxAbsence + time.Second); counts != strict {
				t.Errorf("strict %v: member counts after MaxAbsence = %v, want true only if strict", strict, counts)
			}
			if l.m.frontier.Ended(9) {
				t.Errorf("strict %v: the member is marked as exited, and could not reconnect", strict)
			}
		})
	}
}

type strictLeases struct{ noLeases }

func (strictLeases) Strict() bool { return true }

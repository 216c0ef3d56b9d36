// SPDX-License-Identifier: Apache-2.0

package watchdog

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestStuckLoopGoesOnAfterOnePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		delegated := 0
		w := &Watchdog{Period: time.Second, Delegate: func() { delegated++ }}
		for round := 1; round <= 2; round++ {
			began, disk := time.Now(), make(chan struct{})
			Run(func(resume func()) bool {
				shift := w.Begin(resume)
				if shift == nil { // this is the successor
					return false
				}
				<-disk
				return w.End(shift)
			})
			if took := time.Since(began); took != w.Period || delegated != round {
				t.Fatalf("round %d: the loop went on after %v, with %d delegations", round, took, delegated)
			}
			close(disk)
			time.Sleep(2 * idleTicks * w.Period) // the next round has to start the timer again
		}
	})
}

func TestPromptLoopKeepsItsGoroutineAndTheTimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &Watchdog{Period: time.Second}
		w.End(w.Begin(nil))
		first := w.timer
		for range 3 * idleTicks {
			time.Sleep(w.Period)
			synctest.Wait()
			relieved := w.End(w.Begin(nil))
			if relieved || w.timer != first {
				t.Fatalf("relieved: %v; a new timer: %v", relieved, w.timer != first)
			}
		}
		w.Close()
		if shift := w.Begin(nil); shift != nil {
			t.Error("a shift begins that nothing watches")
		}
	})
}

// SPDX-License-Identifier: Apache-2.0

package watchdog

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestStuckLoopResumesAfterOnePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		delegated := 0
		w := &Watchdog{Period: time.Second, Delegate: func() { delegated++ }}
		for round := 1; round <= 2; round++ {
			began, disk := time.Now(), make(chan struct{})
			Run(func(resume func()) bool {
				shift := w.Begin(resume)
				if shift == nil { // this goroutine has taken over from the stuck one
					return false
				}
				<-disk
				return w.End(shift)
			})
			if took := time.Since(began); took != w.Period || delegated != round {
				t.Fatalf("round %d: the loop resumed after %v with %d delegations, want one period and one delegation per round", round, took, delegated)
			}
			close(disk)
			time.Sleep(2 * idleTicks * w.Period) // let the idle timer stop, so that the next round must restart it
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
				t.Fatalf("relieved: %v; a new timer: %v; want neither", relieved, w.timer != first)
			}
		}
		w.Close()
		if shift := w.Begin(nil); shift != nil {
			t.Error("Begin after Close returned a shift, want nil")
		}
	})
}

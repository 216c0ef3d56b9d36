// SPDX-License-Identifier: Apache-2.0

package sleep

import (
	"context"
	"sync/atomic"
	"time"
)

// This file keeps long background work from delaying requests.
//
// The kernel lets a busy thread keep its core for several milliseconds, even if a thread that serves
// a client is waiting for that core. It then interrupts the busy thread at an arbitrary point, often
// while the thread holds a lock. Work that yields frequently, between its locks, avoids both delays.

// minBurst is the shortest time between two yields. It keeps the cost of the system calls below one percent.
const minBurst = 100 * time.Microsecond

// A yieldSchedule decides when to yield. All background work of the process shares one schedule.
type yieldSchedule struct {
	next atomic.Int64 // the earliest time for the next yield
}

var (
	yields yieldSchedule
	start  = time.Now()
)

func elapsed() time.Duration { return time.Since(start) }

// Yield lets the threads that are waiting for this core run first, in any process. It returns at once
// if there are none. Long work should call it every few dozen microseconds, and hold no lock that a
// request needs.
func Yield() { yields.yieldIfDue(elapsed, yieldCore) }

// yieldIfDue calls yield, unless the work has to catch up. On a saturated machine, each yield costs
// a whole time slice. The work then continues for as long as it has waited, so that yielding at most
// doubles its duration.
func (s *yieldSchedule) yieldIfDue(now func() time.Duration, yield func()) {
	before := now()
	if int64(before) < s.next.Load() {
		return
	}
	yield()
	after := now()
	s.next.Store(int64(after + max(after-before, minBurst)))
}

// Work that is not urgent sleeps for restTime after each restAfter of work.
const restAfter, restTime = 400 * time.Microsecond, time.Millisecond

// Resting returns a function that work which is not urgent calls between its steps, in place of Yield.
// The work then uses less than a third of a core. Its goroutine also releases its processor, on which
// Go's scheduler can then poll the network. The rests stop when ctx ends, or limit after the first call.
func Resting(ctx context.Context, limit time.Duration) (pause func()) {
	var began, resumed time.Time
	return func() {
		switch now := time.Now(); {
		case began.IsZero():
			began, resumed = now, now
		case now.Sub(resumed) < restAfter, now.Sub(began) >= limit:
			Yield()
		default:
			For(ctx, restTime)
			resumed = time.Now()
		}
	}
}

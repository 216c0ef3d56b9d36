// SPDX-License-Identifier: Apache-2.0

package sleep

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// Work yields often while yields are cheap, and keeps half of the time on a saturated machine.
func TestYieldsCostAtMostHalfOfTheTime(t *testing.T) {
	const step, steps = 10 * time.Microsecond, 10_000
	for _, c := range []struct {
		cost       time.Duration // of one yield
		wantYields int
	}{
		{0, 1000},
		{50 * time.Microsecond, 1000},
		{4 * time.Millisecond, 25},
	} {
		var s yieldSchedule
		var now time.Duration
		yields := 0
		for range steps {
			s.yieldIfDue(func() time.Duration { return now }, func() { yields, now = yields+1, now+c.cost })
			now += step
		}
		if yields != c.wantYields || now > 2*steps*step {
			t.Errorf("with yields of %v: %d yields in %v, want %d in at most %v", c.cost, yields, now, c.wantYields, 2*steps*step)
		}
	}
}

func TestRestsEndWithTheContextOrTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cancelled, cancel := context.WithCancel(t.Context())
		cancel()
		for name, c := range map[string]struct {
			ctx       context.Context
			limit     time.Duration
			wantRests time.Duration
		}{
			"unhurried": {t.Context(), time.Hour, 10},
			"limited":   {t.Context(), 3 * (restAfter + restTime), 3},
			"cancelled": {cancelled, time.Hour, 0},
		} {
			pause := Resting(c.ctx, c.limit)
			pause()
			var rested time.Duration
			for range 40 {
				time.Sleep(restAfter / 4) // a step of the work, in virtual time
				began := time.Now()
				pause()
				rested += time.Since(began)
			}
			if want := c.wantRests * restTime; rested != want {
				t.Errorf("%s: the work rested for %v, want %v", name, rested, want)
			}
		}
	})
}

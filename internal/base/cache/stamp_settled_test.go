// SPDX-License-Identifier: Apache-2.0

package cache_test

import (
	"sync"
	"sync/atomic"
	"testing"

	"lateral/internal/base/cache"
)

// Clock.Settled stays below the timestamps of unfinished writes, and never moves backwards.
func TestSettled(t *testing.T) {
	c := &cache.Clock{Node: 7}
	if got := c.Settled(5); got != cache.StampAt(5, 0).Time {
		t.Errorf("Settled without writers = %x, want the current time", got)
	}
	turn := c.Begin()
	s := c.Next(5)
	first := c.Settled(9)
	if first >= s.Time {
		t.Errorf("write %v is unfinished, but Settled = %x, want an earlier time", s, first)
	}
	later := c.Begin() // begins after the call to Settled, so it must not hold back the next call
	c.End(turn)
	if got := c.Settled(9); got < s.Time || got >= c.Next(9).Time {
		t.Errorf("write %v is finished, but Settled = %x, want a time between it and the next stamp", s, got)
	}
	c.End(later)
	if a, b := c.Settled(2), c.Settled(2); b < a || c.Next(0).Time <= b {
		t.Error("after the clock was set back, Settled decreased or Next returned a settled stamp")
	}
}

// With concurrent writers, every write with a timestamp up to Clock.Settled has already been logged.
func TestSettledIsLogged(t *testing.T) {
	c := &cache.Clock{Node: 7}
	var logged [4]atomic.Uint64 // the last stamp that each writer has logged
	var taken [4]atomic.Uint64  // the last stamp that each writer has taken from the clock
	stop := make(chan struct{})
	var writers sync.WaitGroup
	for w := range logged {
		writers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				turn := c.Begin()
				s := c.Next(1)
				taken[w].Store(s.Time)
				logged[w].Store(s.Time)
				c.End(turn)
			}
		})
	}
	for range 50_000 {
		settled := c.Settled(1)
		for w := range logged {
			// A timestamp that a writer has taken but not logged yet must be later than the settled time.
			if l, s := logged[w].Load(), taken[w].Load(); s <= settled && s > l && logged[w].Load() < s {
				t.Fatalf("%x is settled, writer %d has not logged %x", settled, w, s)
			}
		}
	}
	close(stop)
	writers.Wait()
}

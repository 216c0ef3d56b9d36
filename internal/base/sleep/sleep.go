// SPDX-License-Identifier: Apache-2.0

// Package sleep provides sleeps that a context can cancel, and a way to wake goroutines that wait
// for work.
package sleep

import (
	"context"
	"time"
)

// For returns after d, or when ctx ends.
func For(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

// A Backoff yields the pauses of a retry loop, which double from First up to Limit. A backoff library would add a
// module to every program that embeds Lateral.
type Backoff struct {
	First, Limit time.Duration
	last         time.Duration // 0 before the first pause
}

// Next returns the length of the next pause.
func (b *Backoff) Next() time.Duration {
	b.last = min(max(2*b.last, b.First), b.Limit)
	return b.last
}

// Reset makes the next pause the first again.
func (b *Backoff) Reset() { b.last = 0 }

// Every calls f after each interval, until ctx ends.
func Every(ctx context.Context, interval time.Duration, f func()) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			f()
		}
	}
}

// Wake signals a channel with a buffer of one, and never blocks. If a signal is already pending,
// the receiver has yet to look for work, so a second signal is not needed.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Until waits until Wake is called on the channel, ctx is done, or the timeout has passed.
func Until(ctx context.Context, wake <-chan struct{}, timeout time.Duration) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-wake:
	case <-timer.C:
	}
}

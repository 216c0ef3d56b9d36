// SPDX-License-Identifier: Apache-2.0

package eventloop

import (
	"testing"
	"time"
)

// writeRate classifies writes as frequent, and therefore worth batching, only at a high rate per second.
func TestPace(t *testing.T) {
	for _, c := range []struct {
		writes   int
		step     time.Duration
		frequent bool
	}{
		{1, 50 * time.Microsecond, false}, // one client that waits for each answer
		{1, time.Second, false},
		{1000, time.Second, false},
		{4, 100 * time.Microsecond, true},
		{100, 2 * time.Millisecond, true},
		{60, 2 * time.Millisecond, false},
		{1 << 20, time.Hour, false},
	} {
		var p writeRate
		now := time.Unix(1_800_000_000, 0)
		p.note(now, 0)
		for range 100 {
			now = now.Add(c.step)
			p.note(now, c.writes)
		}
		if p.frequent != c.frequent {
			t.Errorf("%d writes every %v: frequent = %t, want %t", c.writes, c.step, p.frequent, c.frequent)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package store

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestLargeBufferIsDroppedAfterBurst(t *testing.T) {
	const small, large = 100, 1000
	synctest.Test(t, func(t *testing.T) {
		var trimmer BufferTrimmer[byte]
		for _, c := range []struct {
			name             string
			after            time.Duration
			used, room, want int
		}{
			{"a small buffer", time.Hour, 1, small, small},
			{"a burst", time.Hour, large / 2, large, large},
			{"a pause in it", oversizedKeptFor, 1, large, large},
			{"its end", time.Millisecond, 1, large, 0},
		} {
			trimmer.neededAt = trimmer.neededAt.Add(-c.after)
			got := trimmer.Reuse(make([]byte, c.used, c.room), small)
			if len(got) != 0 || cap(got) != c.want {
				t.Errorf("%s: Reuse returned length %d and capacity %d, want 0 and %d", c.name, len(got), cap(got), c.want)
			}
		}
	})
}

// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/testutil/memfs"
)

// A power failure loses at most the last second of writes, whenever they were made.
func TestWriteIsSyncedWithinASecond(t *testing.T) {
	for seed := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			g := open(t, memfs.New())
			time.Sleep(time.Minute + time.Duration(seed)*130*time.Millisecond)
			g.write(0)
			time.Sleep(time.Second)
			g.powerFail(rand.New(rand.NewPCG(seed, 0)))

			restarted := open(t, g.disk)
			defer restarted.abandon()
			if restarted.last != g.last {
				t.Errorf("seed %d: writes after the power failure = %d, want %d", seed, restarted.last, g.last)
			}
		})
	}
}

// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/memnet"
)

// The log is trimmed once every peer has read it. It grows while a peer is disconnected, so that
// the peer misses no change.
func TestTrim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a, b := newStation(t, n, 1, 1, bigLog), newStation(t, n, 2, 2)
		a.knows(b)
		a.run()
		b.run()
		settled(t, time.Second, a, b)
		total := 0
		write := func(mib int) {
			for range mib << 10 {
				a.put(a.state, fmt.Sprint("k", total), strings.Repeat("v", 1000))
				if total++; total%100 == 0 {
					time.Sleep(time.Millisecond)
				}
			}
		}
		arrived := func() {
			until(t, 5*time.Second, "all there", func() bool { return len(b.state.OpsFromLog()) == total })
		}
		write(3)
		arrived()
		time.Sleep(2 * trimEvery)
		if st := a.c.Log.Status(); st.Bytes > 1<<20 || st.First == 1 {
			t.Errorf("log after all peers have caught up = %+v, want it trimmed to 1 MiB", st)
		}
		n.Partition(at(1), at(2))
		write(2)
		time.Sleep(10 * time.Second)
		if st := a.c.Log.Status(); st.Bytes < 2<<20 {
			t.Errorf("log with a disconnected peer = %+v, want at least 2 MiB", st)
		}
		n.HealAll()
		arrived()
		if c := a.countersOf(); c["gaps"] != 0 || b.user.Gaps != 0 {
			t.Errorf("gaps: %d, emptied %d times; want neither", c["gaps"], b.user.Gaps)
		}
		time.Sleep(2 * trimEvery)
		if st := a.c.Log.Status(); st.Bytes > 1<<20 {
			t.Errorf("the peer is back, and the log holds %+v, want at most 1 MiB", st)
		}
		a.close()
		b.close()
	})
}

// TestTrimAlone: when the log has dropped changes that no peer has, the time of the first of
// them is still known.
func TestTrimAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newStation(t, memnet.New(), 1, 1, bigLog)
		a.run()
		time.Sleep(time.Minute)
		first := a.put(a.state, "k", "v")
		for i := range 3 << 10 {
			a.put(a.state, fmt.Sprint("k", i), strings.Repeat("v", 1000))
			time.Sleep(time.Millisecond)
		}
		time.Sleep(2 * trimEvery)
		if st := a.c.Log.Status(); st.Bytes > 1<<20 || st.First == 1 {
			t.Errorf("without readers the log holds %+v, want it trimmed to 1 MiB", st)
		}
		if acked := a.absence().Acked; acked >= first.Time || acked < cache.StampAt(first.UnixMilli()-1000, 0).Time {
			t.Errorf("Acked = %d, want just before the first unsent change at %d", acked, first.Time)
		}
		a.close()
	})
}

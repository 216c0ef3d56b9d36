// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/memnet"
)

// The latency histogram never underestimates a percentile, and overestimates it by at most a
// quarter.
func TestLatencyHistogram(t *testing.T) {
	for d := time.Microsecond; d < time.Minute; d += d/7 + 1 {
		us := d.Truncate(time.Microsecond)
		if up := bucketUpperBound(bucketOf(us)); up <= us || up > us+us/4+time.Microsecond {
			t.Errorf("the bucket of %v ends at %v, want up to a quarter more", us, up)
		}
	}
	var s latencyHistogram
	for i := 1; i <= 1000; i++ {
		s.add(time.Duration(i) * time.Millisecond)
	}
	st := s.status()
	for _, c := range []struct{ got, want time.Duration }{{st.P50, 500 * time.Millisecond}, {st.P90, 900 * time.Millisecond}, {st.P99, 990 * time.Millisecond}} {
		if c.got < c.want || c.got > c.want+c.want/4 {
			t.Errorf("percentile = %v, want about %v", c.got, c.want)
		}
	}
	if st.Max != time.Second || st.Count != 1000 {
		t.Errorf("status = %+v, want 1000 samples and a maximum of 1s", st)
	}
	times := s.cumulative()
	for i, bound := range cache.TravelBounds {
		if want := min(uint64((bound-1)/time.Millisecond), 1000); times.Under[i] != want {
			t.Errorf("%d under %v, want %d", times.Under[i], bound, want)
		}
	}
	if times.Count != 1000 || times.Sum != 500500*time.Millisecond {
		t.Errorf("cumulative = %+v, want 1000 samples that sum to 500.5s", times)
	}
	s.add(time.Hour)
	s.add(-time.Second)
	if st := s.status(); st.Max != time.Hour || st.P99 > time.Second*5/4 {
		t.Errorf("status with outliers = %+v, want a maximum of 1h and P99 near 1s", st)
	}
}

// Replication latency is sampled ten times per second, from the log to the acknowledgement. After
// an idle minute, the recent statistics hold only heartbeats, while the totals keep all samples.
func TestReplicationLatencyIsSampled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a, b := two(t, n)
		n.SetDelay(at(1), at(2), 30*time.Millisecond)
		n.SetDelay(at(2), at(1), 10*time.Millisecond)
		for i := range 1000 {
			a.put(a.state, fmt.Sprint("k", i), "v")
			time.Sleep(5 * time.Millisecond)
		}
		synctest.Wait()
		travel := func() (min, all uint64) {
			st := a.Status().Links[0].Travel
			for _, s := range []struct {
				of       string
				p50, p99 time.Duration
				count    uint64
			}{{"minute", st.Minute.P50, st.Minute.P99, st.Minute.Count}, {"all", st.All.P50, st.All.P99, st.All.Count}} {
				if s.p50 < 40*time.Millisecond || s.p99 > 55*time.Millisecond {
					t.Errorf("%s: latency = %+v, want 40 to 55ms", s.of, st)
				}
			}
			return st.Minute.Count, st.All.Count
		}
		if minute, all := travel(); minute < 40 || minute > 60 || all != minute {
			t.Errorf("%d samples in the last minute and %d in total, want both the same and 40 to 60", minute, all)
		}
		time.Sleep(90 * time.Second)
		if minute, all := travel(); minute < 45 || minute > 65 || all < 120 {
			t.Errorf("%d samples in the last minute and %d in total, want 45 to 65 and at least 120", minute, all)
		}
		a.close()
		b.close()
	})
}

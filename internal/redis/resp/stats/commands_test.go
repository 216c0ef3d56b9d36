// SPDX-License-Identifier: Apache-2.0

package stats

import (
	"testing"
	"time"
)

func TestBucketsAreNarrow(t *testing.T) {
	for d := time.Duration(0); d < 2*time.Minute; d += d/50 + 1 {
		bucket := bucketOf(d)
		bound := upperBound(bucket)
		if bound < d || bound > d+d/8 || bucketOf(bound) != bucket {
			t.Fatalf("%v is in bucket %d, which ends at %v", d, bucket, bound)
		}
	}
	if got := bucketOf(24 * time.Hour); got != len(durationBuckets{})-1 {
		t.Errorf("24h is in bucket %d, want the last bucket", got)
	}
}

func TestPercentiles(t *testing.T) {
	var st commandStats
	st.observe(990*time.Microsecond, 990)
	st.observe(10*time.Second, 10)
	h := new(histogram)
	h.add(&st)
	if p99, p999 := h.percentile(99), h.percentile(99.9); p99 != 1023 || p999.Truncate(time.Second) != time.Second {
		t.Errorf("p99 = %v, p99.9 = %v; want 1023ns and about 1s", p99, p999)
	}
	if got := h.cumulative(); len(got) != 2 || got[0] != [2]int64{1, 990} || got[1] != [2]int64{1073741, 1000} {
		t.Errorf("cumulative histogram = %v, want [[1 990] [1073741 1000]]", got)
	}
}

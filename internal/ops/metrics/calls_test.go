// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"lateral/internal/base/cache"
)

// Every get and put over HTTP is timed, even if it fails. Other operations are not timed.
func TestCalls(t *testing.T) {
	c := NewCalls()
	do := c.Do("http", func(_ context.Context, c cache.Command) (cache.Reply, error) {
		if c.Op == cache.Update {
			return cache.Reply{}, errors.New("no")
		}
		return cache.Reply{Found: true}, nil
	})
	for _, op := range []cache.Op{cache.Get, cache.Put, cache.PutIfAbsent, cache.Update, cache.Remove, cache.Take} {
		if rep, err := do(t.Context(), cache.Command{Op: op, Region: "User"}); (err != nil) != (op == cache.Update) || rep.Found == (op == cache.Update) {
			t.Errorf("%s = %v, %v; want the wrapped function's result", op, rep, err)
		}
	}
	got := gather(t, c)
	for name, want := range map[string]uint64{`lateral_get_duration_seconds{front="http",region="User"}`: 1, `lateral_put_duration_seconds{front="http",region="User"}`: 3} {
		if n := got[name].GetHistogram().GetSampleCount(); n != want {
			t.Errorf("%s: %d timed, want %d", name, n, want)
		}
	}
	if len(got) != 2 {
		t.Errorf("got %d histograms, want one for get and one for put: %v", len(got), got)
	}
}

// The number of histograms is bounded. Configured regions always get their own, and regions that
// clients create get theirs up to a limit. Calls for further or nonexistent regions count as "other".
func TestCallsBounded(t *testing.T) {
	c := NewCalls("User", "SessionCache")
	do := c.Do("http", func(_ context.Context, c cache.Command) (cache.Reply, error) {
		if c.Region == "no" {
			return cache.Reply{}, fmt.Errorf("%w: no", cache.ErrNoRegion)
		}
		return cache.Reply{}, nil
	})
	get := func(region string) { do(t.Context(), cache.Command{Op: cache.Get, Region: region}) }
	get("no")
	for i := range 10 * maxTimed {
		get(fmt.Sprintf("region-%04d", i))
	}
	get("User")
	get("User")
	c.Front("resp", "SessionCache").Get.End(time.Now())
	c.Front("resp", "\xff").Put.End(time.Now())
	got := gather(t, c)
	count := func(labels string) uint64 {
		return got["lateral_get_duration_seconds{"+labels+"}"].GetHistogram().GetSampleCount()
	}
	for labels, want := range map[string]uint64{`front="http",region="User"`: 2, `front="resp",region="SessionCache"`: 1, `front="http",region="region-0000"`: 1,
		`front="http",region="other"`: 9*maxTimed + 2, `front="http",region="no"`: 0} {
		if n := count(labels); n != want {
			t.Errorf("%s: %d timed, want %d", labels, n, want)
		}
	}
	if n, most := len(got), 2*(maxTimed+3); n > most { // the extra 3 are User for http, and SessionCache and other for resp
		t.Errorf("%d histograms, want %d at most", n, most)
	}
}

// BenchmarkEvery measures the cost of timing every get.
func BenchmarkEvery(b *testing.B) {
	f := NewCalls().Front("resp", "User")
	b.ReportAllocs()
	b.RunParallel(func(p *testing.PB) {
		for p.Next() {
			f.Get.End(time.Now())
		}
	})
}

// BenchmarkDo measures the cost of timing for a call over HTTP.
func BenchmarkDo(b *testing.B) {
	do := NewCalls("User").Do("http", func(context.Context, cache.Command) (cache.Reply, error) { return cache.Reply{}, nil })
	b.ReportAllocs()
	b.RunParallel(func(p *testing.PB) {
		for p.Next() {
			do(b.Context(), cache.Command{Op: cache.Get, Region: "User"})
		}
	})
}

// SPDX-License-Identifier: Apache-2.0

package service

import (
	"fmt"
	"log/slog"
	"math"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/ops/sysinfo"
)

const mib = 1 << 20

var ram = sysinfo.MemoryBound{Source: sysinfo.SourceRAM, Bytes: 8000 * mib, Shared: true}

func TestDefaultMemoryLimit(t *testing.T) {
	own := func(n int64) sysinfo.MemoryBound { return sysinfo.MemoryBound{Source: "own", Bytes: n * mib} }
	slice := func(n int64) sysinfo.MemoryBound {
		return sysinfo.MemoryBound{Source: "slice", Bytes: n * mib, Shared: true}
	}
	rlimit := func(n, reserved int64) sysinfo.MemoryBound {
		return sysinfo.MemoryBound{Source: "rlimit", Bytes: n * mib, Reserved: reserved * mib}
	}
	for _, c := range []struct {
		bounds memoryBounds
		want   string
	}{
		{nil, "0 no memory limit is known on this system"},
		{memoryBounds{ram}, "4000 half of the RAM"},
		{memoryBounds{ram, own(512)}, "512 own"},
		{memoryBounds{ram, own(7000)}, "7000 own"},
		{memoryBounds{ram, own(9000)}, "4000 half of the RAM"},
		{memoryBounds{ram, slice(7000)}, "4000 half of the RAM"},
		{memoryBounds{ram, own(600), slice(500)}, "500 slice"},
		{memoryBounds{ram, rlimit(512, 40)}, "512 rlimit"},
		{memoryBounds{ram, rlimit(2000, 1200)}, "1000 rlimit"},
		{memoryBounds{ram, own(20)}, "32 own"},
	} {
		limit, from, err := c.bounds.choose("", &ccf.Config{})
		if got := fmt.Sprint(limit/mib, " ", from); got != c.want || err != nil {
			t.Errorf("%v: %s, %v, want %s", c.bounds, got, err, c.want)
		}
	}
}

func TestChosenMemoryLimit(t *testing.T) {
	file := &ccf.Config{MaxMemory: new(int64(64 * mib))}
	for flag, want := range map[string]string{
		"": "67108864", "0": "0", "512M": "536870912", "512mb": "536870912", "512Mi": "536870912", "1.5 GiB": "1610612736",
		"536870912": "536870912", "25%": "2097152000",
		"512": "at least 32M", "31M": "at least 32M", "-1": "not a size", "1,5G": "not a size", "0.1%": "too small",
		"101%": "not a percentage", "NaN%": "not a percentage",
	} {
		limit, _, err := memoryBounds{ram}.choose(flag, file)
		if (err == nil && fmt.Sprint(limit) != want) || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: %d, %v, want %s", flag, limit, err, want)
		}
	}
}

func TestRedisSizes(t *testing.T) {
	for text, want := range map[string]int64{"100m": 100e6, "100MB": 100 * mib, "1G": 1e9, "1gb": 1 << 30, "50000k": 50e6, "0": 0, "0mb": 0} {
		if got, err := (memoryLimit{}).Parse(text); got != want || err != nil {
			t.Errorf("Parse(%s) = %d, %v; want %d", text, got, err, want)
		}
	}
}

func FuzzMemorySizes(f *testing.F) {
	for _, text := range []string{"1gb", "50%", "infm", "1e30g", "0.00001k", "0.5"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, parse := range []func(string) (int64, error){memoryLimit{}.Parse, memoryBounds{ram}.parseFlag} {
			if n, err := parse(text); err == nil && n != 0 && n < ccf.MinMemory {
				t.Errorf("%q is %d, want 0 or at least MinMemory", text, n)
			}
		}
	})
}

func TestHeapPlan(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	machine := memoryBounds{{Source: sysinfo.SourceRAM, Bytes: 8192 * mib, Shared: true}}
	container := append(memoryBounds{{Bytes: 512 * mib}}, machine...)
	ulimit := append(memoryBounds{{Bytes: 1000 * mib, Reserved: 100 * mib}}, machine...)
	for name, c := range map[string]struct {
		bounds      memoryBounds
		limit, free int64
		want        [3]int64 // data, usual and ceiling, in MiB
	}{
		"small":                       {machine, 64, 8000, [3]int64{36, 56, 426}},
		"large":                       {machine, 1024, 8000, [3]int64{842, 1024, 3246}},
		"the default":                 {machine, 4096, 8000, [3]int64{3422, 4096, 5910}},
		"the machine is busy":         {machine, 1024, 500, [3]int64{842, 1024, 1139}},
		"a container":                 {container, 512, 8000, [3]int64{369, 440, 489}},
		"a container with room":       {container, 256, 8000, [3]int64{197, 256, 489}},
		"more than the container has": {container, 4096, 8000, [3]int64{412, 440, 489}},
		"a resource limit":            {ulimit, 1000, 8000, [3]int64{570, 729, 810}},
	} {
		p := c.bounds.plan(c.limit*mib, c.free*mib, math.MaxInt64)
		if got := [3]int64{p.data / mib, p.usual / mib, p.ceiling / mib}; got != c.want {
			t.Errorf("%s: %v MiB, want %v", name, got, c.want)
		}
	}
}

func TestSoftLimitFollowsTheLiveHeap(t *testing.T) {
	p := heapPlan{limit: 640 * mib, usual: 632 * mib, ceiling: 1280 * mib}
	for _, c := range []struct{ live, expected, want int64 }{{500, 0, 632}, {632, 0, 672}, {832, 0, 981}, {500, 332, 981}, {5000, 0, 1298}} {
		if got := p.softLimit(heapState{live: c.live * mib}, c.expected*mib) / mib; got != c.want {
			t.Errorf("%+v: softLimit = %d MiB, want %d", c, got, c.want)
		}
	}
}

func TestGarbageYieldsToASmallLimit(t *testing.T) {
	for name, c := range map[string]struct{ limit, mappable, live, gaps, largest, want int64 }{
		"a young process":           {64, 0, 41, 2, 0, 58},
		"an old process":            {64, 0, 45, 6, 0, 63},
		"no room is left":           {64, 0, 51, 4, 0, 68},
		"under a resource limit":    {64, 4000, 51, 4, 0, 68},
		"far beyond the limit":      {64, 0, 106, 6, 0, 162},
		"a large command":           {64, 0, 45, 6, 3, 82},
		"a limit that is too small": {32, 0, 50, 2, 0, 87},
	} {
		p := memoryBounds{ram}.plan(c.limit*mib, ram.Bytes, math.MaxInt64)
		p.mappable = c.mappable * mib
		h := heapState{live: c.live * mib, tables: 9 * mib, gaps: c.gaps * mib, refill: mib}
		if got := p.runtimeLimit(h, c.largest*mib) / mib; got != c.want {
			t.Errorf("%s: %d MiB, want %d", name, got, c.want)
		}
	}
}

// The limit rises with a heap that stays large, but not with one large measurement.
func TestRuntimeLimitFollowsTheLastingNeed(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	p := memoryBounds{ram}.plan(64*mib, ram.Bytes, math.MaxInt64)
	last := heapState{live: 45 * mib, tables: 9 * mib, gaps: 4 * mib}
	for collection, want := range []int64{61, 61, 61, 61, 68} {
		h := heapState{live: 51 * mib, tables: 9 * mib, gaps: 4 * mib}
		h.follow(last)
		h.refill = mib
		if got := p.runtimeLimit(h, 0) / mib; got != want {
			t.Errorf("limit after collection %d = %d MiB, want %d", collection, got, want)
		}
		last = h
	}
}

func TestOnlyATightHeapEvictsEarly(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	for _, c := range []struct{ limit, data, live, gaps, want int64 }{
		{64, 36, 41, 3, 0}, {64, 36, 45, 5, 3}, {64, 32, 41, 5, 3}, {64, 36, 52, 9, 4}, {1024, 800, 815, 40, 0}, {32, 18, 30, 9, 0},
	} {
		p := memoryBounds{ram}.plan(c.limit*mib, ram.Bytes, math.MaxInt64)
		h := heapState{live: c.live * mib, tables: 7 * mib, gaps: c.gaps * mib}
		if got := p.earlyEviction(h, c.data*mib) / mib; got != c.want {
			t.Errorf("%+v: earlyEviction = %d MiB, want %d", c, got, c.want)
		}
	}
}

func TestLargeObjectsFillNoGaps(t *testing.T) {
	var last heapState
	last.follow(last)
	large := make([]byte, 64*mib)
	h := heapState{gaps: 64 * mib, allocated: 64 * mib}
	h.follow(last)
	runtime.KeepAlive(&large)
	if got := h.lastingGaps(); got < 32*mib {
		t.Errorf("lasting gaps = %d MiB, want about 64", got/mib)
	}
}

func TestOnlyATightLimitCollectsEarly(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	for _, c := range []struct{ limit, live, largest, want int64 }{
		{64, 20, 0, 30}, {64, 20, 2, 320}, {64, 200, 0, 100}, {32, 20, 0, 320}, {80, 20, 0, 320}, {0, 20, 0, 320}, {0, 0, 0, 800},
	} {
		p := memoryBounds{ram}.plan(c.limit*mib, ram.Bytes, math.MaxInt64)
		if got := p.gcPercent(c.live*mib, c.largest*mib); int64(got) != c.want {
			t.Errorf("%+v: gcPercent = %d %%, want %d", c, got, c.want)
		}
	}
}

func TestOnlyATightBoundTakesMemoryFromKeys(t *testing.T) {
	for _, c := range []struct{ most, lasting, headroom, overhead int64 }{{640, 20, 108, 0}, {640, 100, 40, 10}, {1280, 100, 640, 0}} {
		p := heapPlan{limit: 640 * mib, data: 500 * mib, ceiling: c.most * mib}
		if headroom, overhead := p.headroom(c.lasting * mib); headroom/mib != c.headroom || overhead/mib != c.overhead {
			t.Errorf("%+v: %d MiB for work, and %d MiB less for keys", c, headroom/mib, overhead/mib)
		}
	}
}

func TestIdleProcessReturnsMemory(t *testing.T) {
	var c idleCollector
	var collections int64
	expect := func(what string, used int64, swollen bool, want ...int) {
		var got []int
		collections++
		for tick := range 10 {
			due := c.tick(collections, used, swollen)
			if due {
				got, collections = append(got, tick), collections+1
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: it collects at the ticks %v, want %v", what, got, want)
		}
	}
	expect("ordinary", 100*mib, false)
	expect("after a large command", 100*mib, true, 1, 2, 4, 8)
	expect("after a flush", 0, false, 0)
}

func TestDataLimit(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	bounds := memoryBounds{ram, {Bytes: 3000 * mib, Reserved: 100 * mib}}
	for limit, want := range map[int64]int64{0: 0, 32: 18, 128: 89, 1024: 842, 2000: 1140} {
		if got := bounds.dataLimit(limit*mib) / mib; got != want {
			t.Errorf("of %d MiB: %d, want %d", limit, got, want)
		}
	}
}

func TestBusyPollUnderQuota(t *testing.T) {
	for quota, want := range map[float64]time.Duration{0: defaultBusyPoll, 0.5: 0, 1.5: 0, 2: defaultBusyPoll} {
		byDefault, _ := busyPollTime(nil, quota)
		forced, _ := busyPollTime(new(time.Millisecond), quota)
		if byDefault != want || forced != time.Millisecond {
			t.Errorf("with %v CPUs: %v by default, %v with the flag; want %v and 1ms", quota, byDefault, forced, want)
		}
	}
}

// Full memory is logged once, although the state keeps flapping at the limit.
func TestMemoryLog(t *testing.T) {
	var out strings.Builder
	var l memoryLog
	log, now := slog.New(slog.NewTextHandler(&out, nil)), time.Now()
	m := cache.MemoryStatus{Limit: 100 * mib, Data: 60 * mib, Regions: []cache.RegionMemory{{Region: "Pages", Data: 60 * mib}}}
	pass := func(seconds int, want string, change func()) {
		t.Helper()
		out.Reset()
		for range seconds {
			now = now.Add(time.Second)
			change()
			l.update(log, now, &m)
		}
		if got := out.String(); !strings.Contains(got, want) || strings.Count(got, "\n") != min(len(want), 1) {
			t.Errorf("want one line with %q:\n%s", want, got)
		}
	}
	pass(5, "", func() {})
	pass(200, `largest="Pages 60.0 MiB"`, func() { m.Full = !m.Full })
	pass(5, "sessions are evicted", func() { m.SessionEvictions++ })
	pass(5, "writes are refused", func() { m.Refusals++ })
	pass(50, "", func() {})
	pass(50, "no longer full", func() {})
}

func TestCollectorNearResourceLimit(t *testing.T) {
	for live, want := range map[int64]int{100 * mib: 60, 200 * mib: 20, 500 * mib: 3} {
		if got := new(addressSpace).gcPercent(&heapPlan{mappable: 400 * mib}, live); got != want {
			t.Errorf("with %d MiB live: %d %%, want %d", live/mib, got, want)
		}
	}
	if got := new(addressSpace).gcPercent(new(heapPlan), 100*mib); got < new(heapPlan).gcPercent(0, 0) {
		t.Errorf("without a limit: %d %%", got)
	}
}

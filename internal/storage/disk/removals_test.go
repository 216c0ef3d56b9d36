// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

// Tombstones have their own count and size limits, so they never evict elements. After reopening,
// Restore reports up to which time tombstones were dropped.
func TestRemovalsEvictNothing(t *testing.T) {
	t.Parallel()
	c := config(t)
	c.ByStamp, c.unsynced, c.MaxElements, c.MaxBytes = true, true, 100, 10_000
	d := Open(c)
	if d.limits.tombstones < c.MaxElements || d.limits.tombstoneBytes < 1<<20 {
		t.Errorf("limits = %+v, want at least MaxElements tombstones and 1 MiB for them", d.limits)
	}
	d.limits.tombstones, d.limits.tombstoneBytes = 200, 100_000
	for i := range 100 {
		d.Note(putOf(fmt.Sprint("k", i), "v", i))
	}
	d.write()
	for i := range 1000 {
		d.Note(removeOf(cache.Remove, fmt.Sprint("r", i), 1000+i))
		if i%300 == 0 {
			d.write()
		}
	}
	d.write()
	if st := d.Status(); st.Elements != 100 || st.Tombstones != 200 || st.Evicted != 0 {
		t.Errorf("status = %+v, want 100 elements, 200 tombstones and no evictions", st)
	}
	d.Note(putOf("late", "v", 0)) // no newer than any stored element
	d.Note(removeOf(cache.Remove, "late", 999))
	d.write()
	long := strings.Repeat("x", 1000)
	for i := range 150 {
		d.Note(removeOf(cache.Remove, fmt.Sprint(long, i), 100_000+i))
	}
	d.Note(putOf("new", "v", 200_000))
	d.write()
	st := d.Status()
	if st.Elements != 100 || st.Evicted != 1 || st.Tombstones > 100 || st.Tombstones < 40 || st.Bytes > 110_000 {
		t.Errorf("status = %+v, want 100 elements, one eviction, 40 to 100 tombstones and at most 110000 bytes", st)
	}
	expectValue(t, d, "k0", "")
	expectValue(t, d, "k1", "v")
	d.Close()
	d = Open(c)
	defer d.Close()
	if again := d.Status(); again.Elements != 100 || again.Tombstones != st.Tombstones || again.Harmed > 0 {
		t.Errorf("status after reopening = %+v, want no damage and the counts of %+v", again, st)
	}
	live, dead, oldest := 0, 0, cache.Stamp{}
	l := d.Restore(120, func(e cache.Element) {
		if e.State == cache.Live {
			live++
			return
		}
		if dead++; dead == 1 {
			oldest = e.Stamp
		}
	})
	if live != 100 || dead != 20 || l.Forgot == 0 || l.Forgot >= oldest.Time || l.Latest != at(200_000).Time {
		t.Errorf("Restore = %d elements, %d tombstones from %v, %+v; want 100, 20, Forgot before the first tombstone and Latest at the last put", live, dead, oldest, l)
	}
}

// Exceeding the limit on range tombstones drops the oldest of them, and evicts no elements.
func TestFloorsEvictNothing(t *testing.T) {
	lab.Heavy(t)
	t.Parallel()
	c := config(t)
	c.ByStamp, c.unsynced = true, true
	d := Open(c)
	d.Note(putOf("k", "v", 1))
	d.Note(putOf("p5:x", "v", 1))
	for i := range maxFloors + 10 {
		d.Note(removeOf(cache.Remove, fmt.Sprint("p", i, ":"), 10+i))
		if i == maxFloors/2 {
			d.write()
		}
	}
	expectValue(t, d, "k", "v")
	expectValue(t, d, "p5:x", "")
	d.write()
	d.Close()
	d = Open(c)
	defer d.Close()
	expectValue(t, d, "k", "v")
	expectValue(t, d, "p5:x", "")
	if l := d.Restore(-1, func(cache.Element) {}); len(d.floors) > maxFloors || l.Forgot < at(10).Time || l.Forgot > at(10+maxFloors/8).Time {
		t.Errorf("%d range tombstones, Restore = %+v; want at most maxFloors, with only the oldest forgotten", len(d.floors), l)
	}
	if st := d.Status(); st.Wiped != 0 || st.Harmed != 0 {
		t.Errorf("status = %+v, want no wipe and no damage", st)
	}
}

// Elements and tombstones stay within their limits in any arrival order. The newest of each are kept,
// and the counts are unchanged after reopening.
func TestBounds(t *testing.T) {
	lab.Slow(t)
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		c := config(t)
		c.unsynced, c.ByStamp, c.MaxElements = true, true, rapid.IntRange(0, 10).Draw(rt, "elements")
		most := rapid.IntRange(0, 10).Draw(rt, "tombstones")
		open := func() *Disk {
			d := Open(c)
			d.limits.tombstones = most
			return d
		}
		d := open()
		newest := map[bool]int{}
		for i := range rapid.IntRange(1, 80).Draw(rt, "steps") {
			ms := i + rapid.IntRange(0, 40).Draw(rt, "late")
			key := fmt.Sprint("k", i) // each key is written once
			live := rapid.Bool().Draw(rt, "live")
			if newest[live] = max(newest[live], ms); live {
				d.Note(putOf(key, "v", ms))
			} else {
				d.Note(removeOf(cache.Remove, key, ms))
			}
			switch rapid.IntRange(0, 9).Draw(rt, "then") {
			case 0, 1, 2:
				d.write()
			case 3:
				d.Close()
				d = open()
			}
		}
		d.write()
		st := d.Status()
		if st.Elements > c.MaxElements || st.Tombstones > most || st.Harmed > 0 || !st.Works {
			rt.Fatalf("status = %+v, want a working disk with at most %d elements and %d tombstones", st, c.MaxElements, most)
		}
		found := map[bool]int{}
		d.Restore(-1, func(e cache.Element) {
			live := e.State == cache.Live
			found[live] = max(found[live], int(e.Stamp.UnixMilli()-t0))
		})
		if c.MaxElements > 0 && found[true] != newest[true] || most > 0 && found[false] != newest[false] {
			rt.Errorf("newest stamps by liveness: want %v, got %v", newest, found)
		}
		d.Close()
		d = open()
		if again := d.Status(); again.Elements != st.Elements || again.Tombstones != st.Tombstones || again.Harmed > 0 {
			rt.Errorf("status after reopening = %+v, want no damage and the counts of %+v", again, st)
		}
		d.Close()
	})
}

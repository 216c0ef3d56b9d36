// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

// A full queue drops and counts values, but keeps removals. A key that was removed or overwritten
// never returns its older value.
func TestQueueIsFull(t *testing.T) {
	t.Parallel()
	c := config(t)
	c.MaxQueued, c.unsynced = 10, true
	d := Open(c) // without Run, nothing drains the queue
	for i := range 100 {
		d.Note(putOf(fmt.Sprint("k", i), "v", i))
	}
	if st := d.Status(); st.Lost != 90 || st.Queued != 10 {
		t.Errorf("status = %+v, want 90 lost and 10 queued", st)
	}
	expectValue(t, d, "k9", "v")
	expectValue(t, d, "k10", "")
	d.write()
	for i := range 10 {
		d.Note(putOf(fmt.Sprint("other", i), "v", 200))
	}
	d.Note(putOf("k1", "newer", 201)) // dropped, but still invalidates the version on disk
	d.Note(removeOf(cache.Remove, "k2", 202))
	expectValue(t, d, "k1", "")
	expectValue(t, d, "k2", "")
	expectValue(t, d, "k3", "v")
	d.write()
	expectValue(t, d, "k1", "")
	expectValue(t, d, "k2", "")
	expectValue(t, d, "k3", "v")
	big := strings.Repeat("x", maxQueued/4)
	for i := range 5 {
		d.Note(putOf(fmt.Sprint("big", i), big, 300))
	}
	if st := d.Status(); st.Queued > 5 || st.Lost < 92 {
		t.Errorf("status = %+v, want at most 5 queued and at least 92 lost", st)
	}
	d.Close()
}

// If range removals overflow the queue, the disk discards all older elements. Removals of single
// missing keys do not have that effect.
func TestTooManyRemovals(t *testing.T) {
	lab.Heavy(t)
	t.Parallel()
	for _, byStamp := range []bool{false, true} {
		c := config(t)
		c.MaxQueued, c.unsynced, c.ByStamp = 10, true, byStamp
		d := Open(c)
		for i := range 10 {
			d.Note(putOf(fmt.Sprint("k", i), "v", i))
		}
		d.write()
		for i := range maxExtraQueued + 20 { // remove keys that do not exist
			d.Note(removeOf(cache.Remove, fmt.Sprint("r", i), 20+i))
		}
		expectValue(t, d, "k1", "v")
		d.write()
		expectValue(t, d, "k1", "v")
		if st := d.Status(); st.Wiped != 0 {
			t.Errorf("ByStamp=%v: removals of missing keys wiped the disk: %+v", byStamp, st)
		}
		op := func(i int) (cache.Op, string) { return cache.Remove, fmt.Sprint("r", i, ":") }
		for i := range maxExtraQueued + 20 {
			o, key := op(i)
			d.Note(removeOf(o, key, 100+i))
		}
		expectValue(t, d, "k1", "")
		d.Note(putOf("after", "v", 1_000_000))
		expectValue(t, d, "after", "v")
		d.write()
		expectValue(t, d, "after", "v")
		expectValue(t, d, "k1", "")
		if st := d.Status(); st.Wiped == 0 || !st.Works {
			t.Errorf("ByStamp=%v: status = %+v, want a wiped, working disk", byStamp, st)
		}
		d.Close()
		d = Open(c)
		expectValue(t, d, "k1", "")
		expectValue(t, d, "after", "v")
		d.Close()
	}
}

// Expired elements are not served and are deleted. Tombstones are deleted after the retention time.
func TestTTLs(t *testing.T) {
	t.Parallel()
	c := config(t)
	var mu sync.Mutex
	now := int64(t0)
	c.Now = func() time.Time { mu.Lock(); defer mu.Unlock(); return time.UnixMilli(now) }
	c.ByStamp, c.unsynced, c.Retention = true, true, time.Hour
	d := Open(c)
	defer func() { d.Close() }()
	short := cache.Attributes{Spool: true, Lateral: true, MaxLife: time.Minute, MaxIdle: -1}
	ch := putOf("short", "v", 0)
	ch.Element.Attr = &short
	d.Note(ch)
	d.Note(putOf("long", "v", 0))
	d.Note(removeOf(cache.Remove, "gone", 0))
	d.Note(removeOf(cache.RemoveGroup, "g", 0))
	expectValue(t, d, "short", "v")
	d.write()
	pass := func(d time.Duration) { mu.Lock(); now += d.Milliseconds(); mu.Unlock() }
	pass(2 * time.Minute)
	expectValue(t, d, "short", "")
	expectValue(t, d, "long", "v")
	d.expire("")
	d.write()
	if st := d.Status(); st.Elements != 1 || st.Tombstones != 1 {
		t.Errorf("status after the TTL = %+v, want one element and one tombstone", st)
	}
	pass(time.Hour)
	expectValue(t, d, "long", "v")
	pass(2 * time.Minute)
	d.expire("")
	d.write()
	if st := d.Status(); st.Elements != 1 || st.Tombstones != 0 {
		t.Errorf("status after the retention time = %+v, want one element and no tombstones", st)
	}
	d.Close()
	d = Open(c)
	d.Restore(-1, func(e cache.Element) {
		if e.Key != "long" {
			t.Errorf("Restore returned %q, want only the key long", e.Key)
		}
	})
	if len(d.floors) > 0 || d.Status().Harmed > 0 {
		t.Errorf("range tombstones %v, status %+v; want none and no damage", d.floors, d.Status())
	}
}

// The Trust setting decides whether the data of a previous run is used. Opening a file that is already in
// use never clears it, whatever the settings.
func TestTrust(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			trust Trust
			alone bool
			keeps bool
		}{{TrustAll, false, true}, {TrustAll, true, true}, {TrustAlone, true, true}, {TrustAlone, false, false}, {TrustNone, true, false}} {
			cfg := config(t)
			cfg.Trust = c.trust
			d, stop := start(t, cfg)
			d.Note(putOf("k", "v", 1))
			d.SetAlone(false)
			d.SetAlone(c.alone)
			flush(t, d)
			stop()
			d, stop = start(t, cfg)
			expectValue(t, d, "k", map[bool]string{true: "v"}[c.keeps])
			restored := 0
			l := d.Restore(-1, func(cache.Element) { restored++ })
			if (l.Latest != 0) != c.keeps || (l.Until != 0) != c.keeps || (restored == 1) != c.keeps {
				t.Errorf("Restore returned %[2]d elements and %+[3]v, want the outcome of case %+[1]v", c, restored, l)
			}
			stop()
		}
		cfg := config(t)
		a, stop := start(t, cfg)
		b, _ := start(t, cfg) // another process would get the same result
		if a, b := a.Status(), b.Status(); !a.Works || b.Works || !strings.Contains(b.Why, "another process has the file open") || b.Cause != "locked" {
			t.Errorf("want the first disk working and the second locked, got:\n%+v\n%+v", a, b)
		}
		for _, c := range []Config{cfg, {Trust: TrustNone}, {Clear: true}, {Trust: TrustAlone}} { // no setting may clear a locked file
			c.Dir, c.Region, c.Now, c.Log, c.MaxElements, c.MaxQueued = cfg.Dir, cfg.Region, cfg.Now, cfg.Log, -1, 10
			a.Note(putOf("k", "mine", 5))
			flush(t, a)
			other := Open(c)
			other.reopen()
			other.Close()
			a.Note(putOf("k2", "mine", 6))
			flush(t, a)
		}
		stop()
		a, _ = start(t, cfg)
		expectValue(t, a, "k", "mine")
		expectValue(t, a, "k2", "mine")
	})
}

// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
)

// A put is stored even if a RemoveAll in the same batch has just emptied the bbolt buckets.
func TestWriteAfterRemovalOfEverything(t *testing.T) {
	t.Parallel()
	for _, byStamp := range []bool{false, true} {
		c := config(t)
		c.ByStamp, c.unsynced = byStamp, true
		d := Open(c)
		for i := range 500 {
			d.Note(putOf(fmt.Sprint("old", i), strings.Repeat("x", 100), i))
		}
		d.write()
		d.Note(removeOf(cache.RemoveAll, "", 600))
		d.Note(putOf("new", "v", 601))
		d.Close()
		d = Open(c)
		expectValue(t, d, "old7", "")
		expectValue(t, d, "new", "v")
		d.Close()
	}
}

// Deleting an expired record must not delete the same version with an extended TTL, which is being
// evicted from memory to disk at the same time.
func TestExpiredRecordSparesItsProlongedVersion(t *testing.T) {
	t.Parallel()
	short := cache.DefaultAttributes
	short.Eternal, short.MaxLife = false, time.Second
	long := short
	long.MaxLife, long.LifeFrom = 10*time.Hour, at(500).Time
	for _, evictedFirst := range []bool{false, true} {
		c := config(t)
		c.unsynced = true
		d := Open(c)
		put := putOf("k", "v", 1)
		put.Element.Attr = &short
		d.Note(put)
		d.write()
		put.Element.Attr = &long
		if evictedFirst {
			d.Note(put)
		}
		d.expire("")
		if !evictedFirst {
			d.Note(put)
		}
		expectValue(t, d, "k", "v")
		d.write()
		expectValue(t, d, "k", "v")
		d.Close()
	}
}

func TestStallEndsWithTheNextBatch(t *testing.T) {
	t.Parallel()
	c := config(t)
	c.unsynced = true
	d := Open(c)
	defer d.Close()
	d.Tick(time.Hour)
	d.Note(putOf("k", "v", 1))
	d.Tick(stallTime - time.Second)
	if why := d.Stalled(); why != "" {
		t.Errorf("stalled too early: %s", why)
	}
	d.Tick(time.Second)
	if st := d.Status(); st.Works || !strings.Contains(st.Why, "no progress for 30s") {
		t.Errorf("status = %+v, want a failure with 'no progress for 30s'", st)
	}
	d.write()
	if st := d.Status(); !st.Works {
		t.Errorf("status after writing a batch = %+v, want a working disk", st)
	}
}

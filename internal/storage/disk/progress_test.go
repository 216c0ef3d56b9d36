// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/cache"
)

// One batch empties all leaves of both trees, and then writes.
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
		holds(t, d, "old7", "")
		holds(t, d, "new", "v")
		d.Close()
	}
}

// Memory has prolonged a version, and evicts it while the record with the former TTL is deleted.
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
		holds(t, d, "k", "v")
		d.write()
		holds(t, d, "k", "v")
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
		t.Errorf("%+v", st)
	}
	d.write()
	if st := d.Status(); !st.Works {
		t.Errorf("%+v", st)
	}
}

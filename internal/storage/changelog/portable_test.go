// SPDX-License-Identifier: Apache-2.0

package changelog

import (
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
)

// A portable record includes its writer's node ID, so it can be copied between logs. Copying one
// with a new region number must give the same bytes as encoding the change again, whichever
// optional fields it has.
func TestAppendOrCopy(t *testing.T) {
	const writer = 7
	own, other := cache.StampAt(1000, writer), cache.StampAt(900, 8)
	regions := []uint64{0, 127, 128, 1 << 20} // their numbers take one to three bytes
	attrs := []*cache.Attributes{nil, {MaxLife: time.Hour, Tags: "tag"}, {LifeFrom: own.Time}, {LifeFrom: own.Time, Written: other}}
	for _, attr := range attrs {
		for _, replaced := range []cache.Stamp{{}, other, cache.StampAt(900, writer)} {
			for size := range 130 { // crosses the size at which the length prefix needs a second byte
				c := &cache.Change{Op: cache.Put, Replaced: replaced,
					Element: cache.Element{Key: "k", Value: cache.Value{Bytes: strings.Repeat("v", size)}, Attr: attr, Stamp: own}}
				for i, from := range regions {
					record, to := string(AppendHead(nil, c, from, NoOwner)), regions[(i+size)%len(regions)]
					got, want := AppendOrCopy([]byte("before"), c, record, to, writer), Append([]byte("before"), c, to, NoOwner)
					if string(got) != string(want) || !IsPortable(record) {
						t.Fatalf("%+v from region %d to %d:\n%x, want\n%x", c, from, to, got, want)
					}
				}
			}
		}
	}
}

func TestRecordWithoutItsWriterIsNotPortable(t *testing.T) {
	c := &cache.Change{Op: cache.Remove, Element: cache.Element{Key: "k", Stamp: cache.StampAt(1000, 7)}}
	for owner, want := range map[cache.NodeID]bool{7: false, 8: true, NoOwner: true} {
		record := string(AppendOrCopy(nil, c, "", 3, owner))
		if record != string(Append(nil, c, 3, owner)) || IsPortable(record) != want {
			t.Errorf("owner %d: record %x, portable %v; want the result of Append, portable %v", owner, record, IsPortable(record), want)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package region

import (
	"testing"

	"lateral/cache"
	"lateral/internal/storage/store"
)

type followerOrder struct{ store.Order }

func (followerOrder) Role() store.Role { return store.Follower }

func TestFollowerKeepsNoPartOfACollection(t *testing.T) {
	for name, x := range map[string]struct {
		evicts, onDisk, laterPart bool
		want                      string
	}{
		"in memory":             {want: "x y"},
		"on a disk":             {evicts: true, onDisk: true, want: "x y"},
		"evicted":               {evicts: true},
		"evicted between parts": {evicts: true, laterPart: true},
	} {
		primary := open(t, Replicate, Settings{MaxObjects: -1})
		follower := open(t, Replicate, Settings{MaxObjects: 1, Ordered: true, Order: followerOrder{}})
		follower.disk.serves = x.onDisk
		primary.editSet("x")
		primary.now++
		if x.evicts {
			primary.put("other", "v")
		}
		primary.now++
		primary.editSet("y")
		log := primary.peers.changes
		if x.laterPart { // it has the stamp of the first, and replaces nothing
			log[len(log)-1] = log[0]
		}
		for _, c := range log {
			e := c.Element
			err := follower.Follow(primary.now, &cache.Command{Op: c.Op, Origin: cache.FromLateral, Key: e.Key, Value: e.Value, Attr: e.Attr, Stamp: e.Stamp, Replaced: c.Replaced})
			if err != nil {
				t.Fatal(err)
			}
		}
		if got := follower.members(); got != x.want || follower.DroppedPartial() != (x.want == "") {
			t.Errorf("%s: the follower has %q, want %q; dropped: %v", name, got, x.want, follower.DroppedPartial())
		}
	}
}

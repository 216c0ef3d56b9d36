// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/base/fields"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
)

// A removal that won against a later write has two stamps. An old peer supports only one, and is
// sent the removal's original stamp.
func TestRemovalToOldPeer(t *testing.T) {
	removed, won := cache.StampAt(5, 1), cache.StampAt(9, 2)
	c := cache.Change{Op: cache.Remove, Element: cache.Element{Key: "k", Attr: &cache.Attributes{Written: removed}, Stamp: won, State: cache.Tombstone}}
	for version, want := range map[int]cache.Stamp{collectionVersion - 1: removed, collectionVersion: won} {
		l := &Link{peerHello: hello{Version: version}}
		got, _, _, err := changelog.Decode(string(l.AppendRecord(nil, &c)), 0, nil)
		if err != nil || got.Element.Stamp != want || got.Element.Written() != removed {
			t.Errorf("version %d is sent a removal at %s, written at %s, %v; want %s", version, got.Element.Stamp, got.Element.Written(), err, want)
		}
	}
}

func TestCollectionsToOldPeer(t *testing.T) {
	old, floor, written := &Link{peerHello: hello{Version: collectionVersion - 1}}, cache.StampAt(5, 1), cache.StampAt(9, 1)
	sent := func(kind collection.Kind) cache.Change {
		base := collection.Empty(kind).Cut(floor)
		e := base.Edit()
		e.Set("name", "")
		c := cache.Change{Op: cache.Put, Element: cache.Element{Key: "k", Attr: &cache.DefaultAttributes, Stamp: written, Value: e.Commit(base, written, 0).Collect().Value()}}
		got, _, _, err := changelog.Decode(string(old.AppendRecord(nil, &c)), 0, nil)
		if err != nil {
			t.Fatal(err)
		}
		return got
	}
	if e := sent(collection.Hash).Element; e.Value.Form != cache.FormHash || fields.Count(e.Value.Bytes) != 1 || !written.Before(e.Stamp) {
		t.Errorf("a hash is sent as %+v, want FormHash with one field and a later stamp", e)
	}
	if c := sent(collection.Set); c.Op != cache.Remove || c.Element.Stamp != floor {
		t.Errorf("a set is sent as %+v, want a removal at the set's floor", c)
	}
}

// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"testing"
	"testing/synctest"
	"time"

	"lateral/cache"
	"lateral/fields"
	"lateral/internal/changelog"
	"lateral/internal/store/collection"
	"lateral/internal/testutil/memnet"
)

// A peer older than collectionVersion cannot read a record with a lifetime apart from the value, or
// with Attributes.Written: its answers come without them.
func TestAnswerToOldPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a, b := two(t, n)
		now := time.Now().UnixMilli()
		attr := cache.Attributes{Lateral: true, MaxLife: time.Minute, MaxIdle: -1, LifeFrom: cache.StampAt(now+1000, 1).Time, Written: cache.StampAt(now-1, 2)}
		a.state.mu.Lock()
		a.state.keepLocked(cache.Element{Key: "k", Attr: &attr, Stamp: cache.StampAt(now, 1), Accessed: now})
		a.state.mu.Unlock()
		for host, version := range map[int]int{3: collectionVersion - 1, 4: collectionVersion} {
			want := attr
			if version < collectionVersion {
				want.MaxLife, want.LifeFrom, want.Written = 61*time.Second, 0, cache.Stamp{}
			}
			c, in := greet(t, n, host, a, func(h *hello) { h.Version = version })
			c.Write(fr(frameGet, uint64(1), "State", "k"))
			got, _, _, err := changelog.Decode(string(nextReply(t, in)), 0, nil)
			if err != nil || *got.Element.Attr != want {
				t.Errorf("version %d is answered %+v, %v; want %+v", version, got.Element.Attr, err, want)
			}
			c.Close()
		}
		a.close()
		b.close()
	})
}

// A removal that won against a later write has two versions. An old peer, which supports only
// one, is sent the first.
func TestRemovalToOldPeer(t *testing.T) {
	removed, won := cache.StampAt(5, 1), cache.StampAt(9, 2)
	c := cache.Change{Op: cache.Remove, Element: cache.Element{Key: "k", Attr: &cache.Attributes{Written: removed}, Stamp: won, State: cache.Tombstone}}
	for version, want := range map[int]cache.Stamp{collectionVersion - 1: removed, collectionVersion: won} {
		l := &Link{peerHello: hello{Version: version}}
		got, _, _, err := changelog.Decode(string(l.record(nil, &c)), 0, nil)
		if err != nil || got.Element.Stamp != want || got.Element.Written() != removed {
			t.Errorf("version %d is sent a removal at %s, written at %s, %v; want %s", version, got.Element.Stamp, got.Element.Written(), err, want)
		}
	}
}

// nextReply reads frames up to the answer to a get, and returns its record.
func nextReply(t *testing.T, in *input) []byte {
	t.Helper()
	for {
		ft, p, err := readFrame(in, nil)
		if err != nil {
			t.Fatal(err)
		}
		if ft == frameReply {
			return p[8:]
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
		got, _, _, err := changelog.Decode(string(old.record(nil, &c)), 0, nil)
		if err != nil {
			t.Fatal(err)
		}
		return got
	}
	if e := sent(collection.Hash).Element; e.Value.Form != cache.FormHash || fields.Count(e.Value.Bytes) != 1 || !written.Before(e.Stamp) {
		t.Errorf("a hash is sent as %+v", e)
	}
	if c := sent(collection.Set); c.Op != cache.Remove || c.Element.Stamp != floor {
		t.Errorf("a set is sent as %+v", c)
	}
}

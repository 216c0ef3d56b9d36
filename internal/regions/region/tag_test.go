// SPDX-License-Identifier: Apache-2.0

package region

import (
	"testing"

	"lateral/internal/base/cache"
)

func (g *rig) putTagged(key, value string, tags ...string) cache.Reply {
	g.t.Helper()
	return g.do(cache.Command{Op: cache.Put, Key: key, Value: text(value), Attr: tagged(cache.DefaultAttributes, tags...)})
}

func TestRemoveTag(t *testing.T) {
	inEach(t, func(t *testing.T, g *rig) {
		g.putTagged("a", "v", "x")
		g.putTagged("b", "v", "y", "x")
		g.putTagged(cache.GroupKey("g", "1"), "v", "x")
		g.putTagged("c", "v", "xx", "y")
		g.put("d", "v")
		g.putTagged("e", "v", "x")
		g.put("e", "v") // overwriting e drops its tag
		if e, ok := g.Get(g.now, "b"); !ok || e.Attr.Tags != "x\x00y" {
			t.Errorf("Get = %+v, want the tags x and y, sorted", e)
		}
		g.peers.take()
		g.disk.take()
		g.remote.take()
		for i, want := range []int{3, 0} { // the second removal finds nothing
			rep := g.do(cache.Command{Op: cache.RemoveTag, Key: "x"})
			if rep.Count != want || rep.Found != (want > 0) {
				t.Errorf("removal %d = %+v, want %d keys removed", i, rep, want)
			}
			g.wantSent(g.unlessLocal("remove-tag x"), "remove-tag x", "remove-tag x")
			g.left("c d e")
			g.mustAudit()
		}
		g.putTagged("a", "new", "x")
		g.see("a", "new")
		if e, _ := g.Get(g.now, "a"); e.Attr.Tags != "x" {
			t.Errorf("Get = %+v, want the tag x", e)
		}
	})
}

// The removal of a tag blocks older versions with that tag, whether they come from the disk, a
// peer's log or a sync. Each version is matched by its own tags.
func TestTagsResurrectNothing(t *testing.T) {
	g := open(t, Replicate, Settings{MaxObjects: -1})
	arrive := func(o cache.Origin, key string, s cache.Stamp, tags ...string) {
		g.do(cache.Command{Op: cache.Put, Origin: o, Key: key, Value: text("v"), Stamp: s, Attr: tagged(cache.DefaultAttributes, tags...)})
		g.mustAudit()
	}
	g.do(cache.Command{Op: cache.Merge, Origin: cache.FromSync, Key: cache.FloorKey(cache.RemoveTag, "x"), State: cache.Floor, Stamp: at(10, 5)})
	group := cache.GroupKey("g", "1")
	for _, key := range []string{"k", "p:k", group} {
		arrive(cache.FromDisk, key, at(9, 2), "x")
		if e, shared := g.Lookup(key); shared || !e.Stamp.IsZero() {
			t.Errorf("a disk brought %q back: %+v", key, e)
		}
		arrive(cache.FromLateral, key, at(9, 9), "x")
		arrive(cache.FromSync, key, at(10, 4), "w", "x", "y")
		arrive(cache.FromLateral, key, at(10, 5), "x") // a write with the same stamp as the removal is blocked too
		if e, shared := g.Lookup(key); !shared || e.State != cache.Tombstone || e.Stamp != at(10, 5) || e.Value.Bytes != "" {
			t.Errorf("Lookup(%q) = %+v, %v, want a shared tombstone at the floor's stamp", key, e, shared)
		}
		arrive(cache.FromLateral, key, at(10, 6), "x")
		g.see(key, "v")
	}
	arrive(cache.FromLateral, "other", at(9, 1), "xx", "y")
	g.see("other", "v")
	arrive(cache.FromLateral, "none", at(9, 1))
	g.see("none", "v")
	// The removal does not cover a newer version that lacks the tag.
	arrive(cache.FromLateral, "was", at(8, 1), "x")
	g.see("was", "")
	arrive(cache.FromLateral, "was", at(9, 1))
	g.see("was", "v")
}

// A local-only value and the replicated version that it hides have separate tags.
func TestTagsOfLocalOnlyValues(t *testing.T) {
	for _, c := range []struct {
		peers, hides []string
		see          string
		state        cache.State
	}{
		{nil, nil, "own", cache.Forgotten},
		{nil, []string{"x"}, "", cache.Forgotten}, // peers still hold the shared version
		{[]string{"x"}, nil, "", cache.Tombstone},
		{[]string{"x"}, []string{"x"}, "", cache.Tombstone},
	} {
		g := open(t, Replicate, Settings{MaxObjects: -1})
		s := g.putTagged("k", "v", c.peers...).Stamp
		g.now++
		g.do(cache.Command{Op: cache.Put, Origin: cache.LocalOnly, Key: "k", Value: text("own"), Attr: tagged(cache.DefaultAttributes, c.hides...)})
		g.now++
		g.do(cache.Command{Op: cache.RemoveTag, Key: "x"})
		g.see("k", c.see)
		if e, shared := g.Merge().Shared("k"); !shared || e.State != c.state || e.Stamp != s {
			t.Errorf("shared tags %q, local tags %q: Shared = %+v, %v, want state %v at %v", c.peers, c.hides, e, shared, c.state, s)
		}
		g.mustAudit()
		g.now++
		g.arrives("k", "newer", at(g.now-base, 2))
		g.see("k", "newer")
		g.mustAudit()
	}
	// A local-only value over a tombstone does not inherit the removed version's tags.
	g := open(t, Replicate, Settings{MaxObjects: -1})
	g.putTagged("k", "v", "x")
	g.do(cache.Command{Op: cache.RemoveTag, Key: "x"})
	g.do(cache.Command{Op: cache.Put, Origin: cache.LocalOnly, Key: "k", Value: text("own")})
	g.now++
	g.do(cache.Command{Op: cache.RemoveTag, Key: "x"})
	g.see("k", "own")
	g.do(cache.Command{Op: cache.Put, Origin: cache.LocalOnly, Key: "k", Value: text("own"), Attr: tagged(cache.DefaultAttributes, "x")})
	g.now++
	g.do(cache.Command{Op: cache.RemoveTag, Key: "x"})
	g.see("k", "")
	if e, shared := g.Merge().Shared("k"); !shared || e.State != cache.Tombstone {
		t.Errorf("Shared = %+v %v, want a tombstone", e, shared)
	}
	g.mustAudit()
}

// A watcher gets one event for the removal of a tag.
func TestWatchTag(t *testing.T) {
	g := open(t, Invalidate, Settings{MaxObjects: -1})
	g.putTagged("k", "v", "x")
	w := g.watchers.Watch(9)
	defer w.Close()
	g.do(cache.Command{Op: cache.RemoveTag, Key: "x"})
	if got, err := w.Next(t.Context()); err != nil || len(got) != 1 || got[0].Kind != cache.Removed || got[0].Op != cache.RemoveTag || got[0].Element.Key != "x" || !got[0].Found {
		t.Errorf("Next = %+v, %v, want one RemoveTag event for x", got, err)
	}
}

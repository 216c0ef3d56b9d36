// SPDX-License-Identifier: Apache-2.0

package region

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/fields"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/collection"
)

func replicas(t *testing.T, s Settings) (a, b *rig) {
	s.MaxObjects, s.Join = cmp.Or(s.MaxObjects, -1), fields.Merge
	a, b = open(t, Replicate, s), open(t, Replicate, s)
	b.clock.Node = 2
	return a, b
}

// editSet applies space-separated changes to the set "s". For example, "x -y" adds x and removes y.
func (g *rig) editSet(changes string) {
	e := g.set().Edit()
	for name := range strings.FieldsSeq(changes) {
		if gone, ok := strings.CutPrefix(name, "-"); ok {
			e.Remove(gone)
		} else {
			e.Set(name, "")
		}
	}
	g.do(cache.Command{Op: cache.Put, Key: "s", Value: e.Value()})
}

func (g *rig) set() *collection.Collection {
	e, _ := g.Get(g.now, "s")
	c, _ := e.Value.Held.(*collection.Collection)
	return cmp.Or(c, collection.Empty(collection.Set))
}

func (g *rig) expireSet(d time.Duration) {
	g.do(cache.Command{Op: cache.Expire, Key: "s", Attr: &cache.Attributes{MaxLife: d}})
}

// exchangeLogs applies what each replica has logged to the other.
func exchangeLogs(a, b *rig) {
	for from, to := range map[*rig]*rig{a: b, b: a} {
		for _, c := range from.peers.changes {
			e := c.Element
			to.do(cache.Command{Op: c.Op, Origin: cache.FromLateral, Key: e.Key, Value: e.Value, Attr: e.Attr, Stamp: e.Stamp, Replaced: c.Replaced})
		}
		from.peers.changes = nil
	}
}

// Concurrent changes of a set converge. Both replicas start with {x}, and b's clock is a
// millisecond ahead.
func TestConcurrentChangesOfASet(t *testing.T) {
	for name, c := range map[string]struct {
		do   func(a, b *rig)
		want string
	}{
		"emptying takes no other member":                    {func(a, b *rig) { a.editSet("y"); b.editSet("-x") }, "y"},
		"a removal of the key spares later members":         {func(a, b *rig) { a.remove("s"); b.editSet("y") }, "y"},
		"and so does clearing":                              {func(a, b *rig) { a.do(cache.Command{Op: cache.RemoveAll}); b.editSet("y") }, "y"},
		"a lifetime covers members added elsewhere":         {func(a, b *rig) { a.expireSet(time.Second); b.editSet("y") }, ""},
		"a lifetime ends with the last member":              {func(a, b *rig) { a.expireSet(time.Second); a.editSet("-x"); a.editSet("y") }, "y"},
		"a set that expired at the writer is not continued": {func(a, b *rig) { a.expireSet(time.Second); a.now += 1500; a.editSet("y") }, "y"},
		"a string outlasts a removal of members":            {func(a, b *rig) { a.put("s", "text"); b.editSet("-x") }, "text"},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := replicas(t, Settings{})
			a.editSet("x")
			exchangeLogs(a, b)
			a.now, b.now = base+1, base+2
			c.do(a, b)
			if exchangeLogs(a, b); a.digest.Load() != b.digest.Load() {
				t.Error("the digests differ")
			}
			for _, g := range []*rig{a, b} {
				g.now = base + 5000
				e, _ := g.Get(g.now, "s")
				got := e.Value.Bytes
				for m := range g.set().All() {
					got += m.Name
				}
				if got != c.want {
					t.Errorf("node %d has %q, want %q", g.clock.Node, got, c.want)
				}
			}
		})
	}
}

func TestChangeOfAnEvictedCollectionAsksForASync(t *testing.T) {
	a, b := replicas(t, Settings{MaxObjects: 1})
	a.editSet("x")
	if exchangeLogs(a, b); b.Merge().ResyncDue() {
		t.Error("ResyncDue = true after receiving a new collection, want false")
	}
	b.put("other", "v")
	a.now++
	a.editSet("y")
	if exchangeLogs(a, b); !b.Merge().ResyncDue() || a.digest.Load() == b.digest.Load() {
		t.Error("a delta to an evicted set must request a sync and leave the digests different")
	}
}

func TestCollectionsCountTowardsBytes(t *testing.T) {
	var stable uint64
	g, _ := replicas(t, Settings{Peers: merge.Peers{Stable: func() uint64 { return stable }}})
	large := strings.Repeat("m", 1000)
	g.editSet("x " + large)
	g.editSet("-" + large)
	if n := g.Status().Bytes; n < 1000 {
		t.Errorf("%d bytes with a tombstone of 1000, want at least 1000", n)
	}
	stable = g.clock.Reached(g.now)
	if g.Shrink(g.now); g.Status().Bytes > 100 || g.Merge().Forgot() == 0 {
		t.Errorf("%d bytes after the purge, forgot up to %d; want at most 100 bytes and a non-zero time", g.Status().Bytes, g.Merge().Forgot())
	}
	if g.editSet("-x"); g.Status().Bytes != 0 || g.Len() != 0 {
		t.Errorf("status after removing the last member = %+v, want no keys and no bytes", g.Status())
	}
}

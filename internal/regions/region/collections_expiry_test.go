// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
)

// syncTo merges all of g's replicated entries into the other replica, including tombstones.
func (g *rig) syncTo(to *rig) {
	for _, e := range g.shares() {
		to.do(cache.Command{Op: cache.Merge, Origin: cache.FromSync, Key: e.Key, Value: e.Value.Encoded(),
			Attr: e.Attr, Stamp: e.Stamp, State: e.State})
	}
}

func (g *rig) members() string {
	var names []string
	for m := range g.set().All() {
		names = append(names, m.Name)
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

// A TTL extension on one replica keeps a set alive even if it has expired on the other. Both start
// with {x y} and a TTL of 3 s, and the set expires on replica a during a partition.
func TestProlongedCollectionOutlivesExpiry(t *testing.T) {
	prolong := func(g *rig) { g.do(cache.Command{Op: cache.Expire, Key: "s", Attr: lasting(time.Hour)}) }
	for name, c := range map[string]struct {
		do   func(a, b *rig)
		want string
	}{
		"prolonged":             {func(a, b *rig) { prolong(b) }, "x y"},
		"prolonged and changed": {func(a, b *rig) { prolong(b); b.editSet("z -y") }, "x z"},
		"changed and prolonged": {func(a, b *rig) { b.editSet("z"); prolong(b) }, "x y z"},
		"made persistent":       {func(a, b *rig) { b.do(cache.Command{Op: cache.Expire, Key: "s"}); b.editSet("z") }, "x y z"},
		"only changed":          {func(a, b *rig) { b.editSet("z") }, ""},
		"shortened later":       {func(a, b *rig) { prolong(b); a.now += 500; a.expireSet(time.Second) }, ""},
		"a removal holds":       {func(a, b *rig) { a.editSet("-x"); prolong(b); b.editSet("z") }, "z"},
	} {
		for _, path := range []string{"log", "sync from a", "sync from b"} {
			t.Run(name+", "+path, func(t *testing.T) {
				a, b := replicas(t, Settings{})
				a.editSet("x y")
				a.now++
				a.do(cache.Command{Op: cache.Expire, Key: "s", Attr: lasting(3 * time.Second)})
				exchangeLogs(a, b)
				a.now, b.now = base+100, base+200
				c.do(a, b)
				a.now, b.now = base+5000, base+5000
				a.see("s", "")
				switch path {
				case "log":
					exchangeLogs(a, b)
				case "sync from b":
					b.syncTo(a)
				}
				for range 2 {
					a.syncTo(b)
					b.syncTo(a)
				}
				if a.members() != c.want || b.members() != c.want {
					t.Errorf("the replicas have %q and %q, want %q", a.members(), b.members(), c.want)
				}
				if c.want != "" && a.digest.Load() != b.digest.Load() {
					t.Error("the digests differ")
				}
			})
		}
	}
}

// Replacing a large hash with a small one clears, on both replicas, a TTL that was set after the
// last write.
func TestReplacementVoidsTTL(t *testing.T) {
	a, b := replicas(t, Settings{})
	replace := func(fields int) {
		hash := collection.Replace(collection.Hash)
		for i := range fields {
			hash.Set(fmt.Sprint(i), "v")
		}
		a.do(cache.Command{Op: cache.Put, Key: "s", Value: hash.Value()})
	}
	replace(100)
	a.expireSet(time.Second)
	replace(1)
	exchangeLogs(a, b)
	for _, g := range []*rig{a, b} {
		if _, found := g.Get(base+5000, "s"); !found {
			t.Errorf("the replacement has expired on node %d, want no TTL", g.clock.Node)
		}
	}
}

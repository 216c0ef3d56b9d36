// SPDX-License-Identifier: Apache-2.0

package region

import (
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/storage/loads"
)

// Look lets a recorder act as a disk. If serves is set, it returns the last value put under key.
func (a *recorder) Look(key string) (e cache.Element, state cache.KnownState) {
	a.mu.Lock()
	defer a.mu.Unlock()
	state = cache.KnownAbsent
	for _, c := range a.changes {
		if a.serves && c.Op == cache.Put && c.Element.Key == key {
			e, state = c.Element, cache.KnownLive
			e.Value = e.Value.Encoded()
		}
	}
	return e, state
}

func TestPeerChangeMergesWithDiskCopy(t *testing.T) {
	a, b := replicas(t, Settings{MaxObjects: 1})
	b.disk.serves = true
	a.editSet("x y")
	exchangeLogs(a, b)
	b.now++
	b.put("other", "v")
	b.peers.take()
	a.now += 2
	a.editSet("z -y")
	exchangeLogs(a, b)
	if got := b.members(); got != "x z" || b.Merge().ResyncDue() {
		t.Errorf("the peer has %q, want x z without a resync", got)
	}
	b.mustAudit()
}

func TestPutIfAbsentFindsDiskCopy(t *testing.T) {
	for _, mode := range []Mode{Local, Replicate} {
		g := open(t, mode, swap(1))
		g.disk.serves = true
		g.put("k", "first")
		g.now++
		g.put("other", "v")
		rep := g.do(cache.Command{Op: cache.PutIfAbsent, Key: "k", Value: text("second")})
		if !rep.Found || rep.Element.Value.Bytes != "first" {
			t.Errorf("%s: PutIfAbsent = %+v, want the value from disk", mode, rep)
		}
		g.mustAudit()
	}
}

// If a key is evicted between a read and a dependent write, the write conflicts only if the key
// also changed.
func TestWriteOfAnEvictedKeyChecksGeneration(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(g *rig)
		conflict  bool
	}{
		"nothing":  {func(*rig) {}, false},
		"a put":    {func(g *rig) { g.put("k", "2") }, true},
		"a delete": {func(g *rig) { g.remove("k") }, true},
		"a flush":  {func(g *rig) { g.do(cache.Command{Op: cache.RemoveAll}) }, true},
		"a TTL":    {func(g *rig) { g.expireIn("k", second) }, true},
	} {
		for _, mode := range []Mode{Local, Replicate} {
			g := open(t, mode, swap(1))
			other := "other"
			for loads.StripeOf(g.mem.Hash(other)) == loads.StripeOf(g.mem.Hash("k")) {
				other += "+"
			}
			seen := g.put("k", "1").Stamp
			generation := g.Generation("k")
			c.meanwhile(g)
			g.now++
			g.put(other, "v")
			rep := g.do(cache.Command{Op: cache.Put, Key: "k", Value: text("3"), Seen: &seen, SeenGeneration: generation})
			if rep.Conflict != c.conflict {
				t.Errorf("%s, after %s: conflict = %t, want %t", mode, name, rep.Conflict, c.conflict)
			}
		}
	}
}

// A conflicting Expire of an evicted key must not report Found. The caller would use the element in
// the reply instead of reading the tiers again.
func TestConflictOfAnExpireFindsNoEvictedElement(t *testing.T) {
	for _, mode := range []Mode{Local, Replicate} {
		g := open(t, mode, swap(1))
		g.put("k", "1")
		read, _ := g.Get(g.now, "k")
		generation := g.Generation("k")
		g.expireIn("k", second)
		g.now++
		g.put("other", "v")
		rep := g.do(cache.Command{Op: cache.Expire, Key: "k", Attr: &cache.DefaultAttributes, Value: read.Value, Stamp: read.Stamp,
			Seen: &read.Stamp, SeenAttr: read.Attr, SeenGeneration: generation})
		if !rep.Conflict || rep.Found {
			t.Errorf("%s: Expire = %+v, want Conflict without Found", mode, rep)
		}
	}
}

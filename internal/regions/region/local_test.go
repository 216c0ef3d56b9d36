// SPDX-License-Identifier: Apache-2.0

package region

import (
	"testing"

	"lateral/internal/base/cache"
)

func (g *rig) putLocal(key, value string) {
	g.t.Helper()
	g.do(cache.Command{Op: cache.Put, Origin: cache.LocalOnly, Key: key, Value: text(value)})
}

func (g *rig) removeLocal(key string) cache.Reply {
	g.t.Helper()
	return g.do(cache.Command{Op: cache.Remove, Origin: cache.LocalOnly, Key: key})
}

func (g *rig) arrives(key, value string, s cache.Stamp) {
	g.t.Helper()
	g.do(cache.Command{Op: cache.Put, Origin: cache.FromLateral, Key: key, Value: text(value), Stamp: s})
}

func TestLocalOnly(t *testing.T) {
	inEach(t, func(t *testing.T, g *rig) {
		g.put("k", "1")
		g.wantSent(g.sent("k", "1"), "", "put k=1")
		digest, shares := g.digest.Load(), g.shares()["k"]
		g.putLocal("k", "2")
		g.see("k", "2")
		if rep := g.removeLocal("k"); !rep.Found {
			t.Errorf("local removal = %+v, want Found", rep)
		}
		g.see("k", "")
		g.removeLocal("k")
		g.wantSent("", "remove k, remove k", "")
		if g.digest.Load() != digest {
			t.Error("a local-only change modified the digest")
		}
		if e := g.shares()["k"]; e.Stamp != shares.Stamp {
			t.Errorf("Each offers %+v, want the original shared stamp", e)
		}
		g.left("")
		for _, c := range []cache.Command{{Op: cache.RemoveAll}, {Op: cache.RemoveGroup, Key: "g"}, {Op: cache.Remove, Key: "p:"}} {
			g.fillMany()
			digest, n := g.digest.Load(), len(g.shares())
			c.Origin = cache.LocalOnly
			if rep := g.do(c); rep.Count < 2 {
				t.Errorf("%s: %+v, want at least 2 keys removed", c.Op, rep)
			}
			if g.peers.take() != "" || g.digest.Load() != digest || len(g.shares()) != n {
				t.Errorf("%s was not local", c.Op)
			}
			g.mustAudit()
		}
	})
}

// In a replicated region, a local removal hides the element until a newer version arrives.
// Receiving the same version again does not restore it.
func TestLocalRemovalHidesSharedElement(t *testing.T) {
	g := open(t, Replicate, Settings{MaxObjects: -1})
	g.arrives("k", "1", at(5, 2))
	g.removeLocal("k")
	if e, shared := g.Lookup("k"); e.State != cache.Forgotten || !shared || e.Stamp != at(5, 2) || e.Value.Bytes != "" {
		t.Errorf("entry = %+v, want Forgotten with the shared stamp and no value", e)
	}
	g.arrives("k", "1", at(5, 2))
	g.arrives("k", "0", at(4, 9))
	g.see("k", "")
	// The element must stay hidden beyond the tombstone retention period, because peers still hold
	// it.
	g.now += 3 * DefaultRetention.Milliseconds()
	g.Shrink(g.now)
	g.arrives("k", "1", at(5, 2))
	g.see("k", "")
	g.arrives("k", "2", at(6, 2))
	g.see("k", "2")
	g.mustAudit()

	// Removing a key that was never shared leaves no entry.
	g.putLocal("own", "1")
	g.removeLocal("own")
	if _, ok := g.shares()["own"]; ok || g.Status().Tombstones != 0 {
		t.Errorf("status = %+v, want no shared entry or tombstone for the local key", g.Status())
	}
	// A local removal leaves an existing tombstone in place.
	g.remove("k")
	g.removeLocal("k")
	if e, _ := g.Lookup("k"); e.State != cache.Tombstone {
		t.Errorf("entry = %+v, want a tombstone", e)
	}
	// The marker of a local removal (state Forgotten) is dropped when the element's TTL expires.
	g.do(cache.Command{Op: cache.Put, Key: "m", Value: text("v"), Attr: &cache.Attributes{Lateral: true, MaxLife: 60e9}})
	g.removeLocal("m")
	g.now += 60_000
	g.Shrink(g.now)
	if _, ok := g.shares()["m"]; !ok {
		t.Error("the Forgotten entry was dropped before the TTL had passed")
	}
	g.now++
	g.Shrink(g.now)
	if _, ok := g.shares()["m"]; ok {
		t.Error("the Forgotten entry remains after the TTL")
	}
	g.mustAudit()
}

// A local-only value hides the key's replicated version, which stays in the digest. Any replicated
// version newer than the hidden one replaces the local value.
func TestLocalValueHides(t *testing.T) {
	g := open(t, Replicate, Settings{MaxObjects: -1})
	g.arrives("k", "1", at(5, 2))
	g.now += 100
	v := &struct{}{}
	g.do(cache.Command{Op: cache.Put, Origin: cache.LocalOnly, Key: "k", Value: cache.Value{Bytes: "own", Held: v}})
	e, ok := g.Get(g.now, "k")
	if !ok || e.Value.Held != v || e.Stamp.UnixMilli() != g.now {
		t.Errorf("Get = %+v, want the local value with a current stamp", e)
	}
	if e := g.shares()["k"]; e.Stamp != at(5, 2) || e.State != cache.Forgotten || e.Value.Bytes != "" {
		t.Errorf("Each offers %+v, want Forgotten with the shared stamp and no value", e)
	}
	g.arrives("k", "1", at(5, 2))
	g.see("k", "own")
	g.putLocal("k", "own2")
	g.mustAudit()
	g.arrives("k", "2", at(50, 2)) // older than the local put, but newer than the hidden version
	g.see("k", "2")
	g.mustAudit()

	// Open-Xchange removes a key and then puts it locally. Peers must still be offered the
	// tombstone.
	s := g.remove("k").Stamp
	g.putLocal("k", "own")
	if e := g.shares()["k"]; e.Stamp != s || e.State != cache.Tombstone {
		t.Errorf("Each offers %+v, want the tombstone", e)
	}
	later := g.settings.Retention.Milliseconds()*102/100 + 1000
	g.now += later
	g.Shrink(g.now)
	g.see("k", "own") // the tombstone has expired, but the local value remains
	if _, ok := g.shares()["k"]; ok {
		t.Error("a tombstone beyond the retention is still in the digest")
	}
	g.mustAudit()

	// A shared value replaces a value that exists only locally.
	g.putLocal("own", "1")
	g.arrives("own", "2", at(later+60, 2))
	g.see("own", "2")
	// A peer's RemoveAll deletes the local-only value if it is newer than the replicated version
	// that the value hides.
	g.putLocal("own", "3")
	g.do(cache.Command{Op: cache.RemoveAll, Origin: cache.FromLateral, Stamp: at(later+70, 2)})
	g.see("own", "")
	g.mustAudit()
	// When a local-only value expires, the replicated version that it hid does not reappear. Only
	// its stamp remains, with the state Forgotten.
	g.arrives("x", "1", at(later+80, 2))
	g.do(cache.Command{Op: cache.Put, Origin: cache.LocalOnly, Key: "x", Value: text("own"), Attr: &cache.Attributes{MaxLife: 1e9}})
	g.now += 1001
	g.see("x", "")
	if e, _ := g.Lookup("x"); e.State != cache.Forgotten || e.Stamp != at(later+80, 2) {
		t.Errorf("entry = %+v, want Forgotten with the shared stamp", e)
	}
	g.mustAudit()
}

// In a replicated region, an element with IsLateral=false is local-only.
func TestNotLateral(t *testing.T) {
	g := open(t, Replicate, Settings{MaxObjects: -1})
	keep := cache.DefaultAttributes
	keep.Lateral = false
	g.put("k", "1")
	digest := g.digest.Load()
	g.do(cache.Command{Op: cache.Put, Key: "k", Value: text("2"), Attr: &keep})
	g.see("k", "2")
	if g.peers.take() != "put k=1" || g.digest.Load() != digest {
		t.Error("a non-lateral value was sent to peers or changed the digest")
	}
	// An older version from this node's disk does not replace the local value.
	g.do(cache.Command{Op: cache.Put, Origin: cache.FromDisk, Key: "k", Value: text("0"), Attr: &keep, Stamp: at(0, 1)})
	g.see("k", "2")
	g.do(cache.Command{Op: cache.Put, Origin: cache.FromDisk, Key: "d", Value: text("0"), Attr: &keep, Stamp: at(0, 1)})
	if _, ok := g.shares()["d"]; ok {
		t.Error("a non-lateral element from disk is in the digest")
	}
	g.do(cache.Command{Op: cache.Put, Origin: cache.FromDisk, Key: "e", Value: text("0"), Stamp: at(0, 1)})
	if _, ok := g.shares()["e"]; !ok {
		t.Error("a lateral element from disk is missing from the digest")
	}
	g.mustAudit()
}

// SPDX-License-Identifier: Apache-2.0

package region

import (
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/storage/loads"
)

// A value read from the backing server is cached unless the key was invalidated during the read. An
// invalidation just before the read does not prevent caching, because the server reports every
// later change.
func TestFromRemote(t *testing.T) {
	for _, m := range []Mode{Local, Invalidate, Replicate} {
		g := open(t, m, swap(-1))
		fill := func(stamp int64, tk loads.Ticket) bool {
			t.Helper()
			ok, err := g.Fill(g.now, cache.Command{Origin: cache.FromRemote, Key: "k", Value: text("v"), Stamp: at(stamp, 2)}, 0, tk)
			if err != nil {
				t.Fatal(err)
			}
			return ok
		}
		g.Ticket("k")
		g.do(cache.Command{Op: cache.Remove, Origin: cache.FromRemote, Key: "k", Stamp: at(5, 3)}) // an invalidation from the backing server
		before := g.Ticket("k")
		if !fill(10, g.Ticket("k")) {
			t.Errorf("%s: not kept, though nothing was invalidated since it was asked for", m)
		}
		g.see("k", "v")
		g.wantSent("", "remove k", "") // the removal reaches only the disk
		g.do(cache.Command{Op: cache.Remove, Origin: cache.FromRemote, Key: "k", Stamp: at(20, 3)})
		if kept := fill(15, before); kept && m != Replicate {
			t.Errorf("%s: kept, though it was invalidated since it was asked for", m)
		}
		g.see("k", "")
	}
}

// A put with Remote=false marks the backing server's version as outdated. A peer's removal is
// passed on only as a notice (state Forgotten), because the peer deletes the key from the server
// itself.
func TestRemoteIsSuperseded(t *testing.T) {
	for _, m := range []Mode{Local, Invalidate, Replicate} {
		g := open(t, m, swap(-1))
		own := cache.DefaultAttributes
		own.Remote = false
		rep := g.do(cache.Command{Op: cache.Put, Key: "k", Value: text("1"), Attr: &own})
		if v := g.remote.void; len(v) != 1 || v[0].Key != "k" || v[0].Stamp != rep.Stamp {
			t.Errorf("%s: outdated in the remote tier: %v, want k at the put's stamp", m, v)
		}
		g.remote.void = nil
		g.put("k", "2")
		g.do(cache.Command{Op: cache.Put, Origin: cache.LocalOnly, Key: "k", Value: text("3"), Attr: &own})
		if v := g.remote.void; len(v) != 0 {
			t.Errorf("%s: outdated in the remote tier: %v, want nothing", m, v)
		}
		g.remote.take()
		g.do(cache.Command{Op: cache.Remove, Origin: cache.FromLateral, Key: "k", Stamp: at(1000, 2)})
		g.remote.mu.Lock()
		told := g.remote.changes
		g.remote.mu.Unlock()
		if len(told) != 1 || told[0].Op != cache.Remove || told[0].Element.State != cache.Forgotten || told[0].Element.Stamp != at(1000, 2) {
			t.Errorf("%s: the remote tier received %+v, want one Forgotten removal with the peer's stamp", m, told)
		}
	}
}

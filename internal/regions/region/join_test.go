// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"pgregory.net/rapid"

	"lateral/internal/base/cache"
	"lateral/internal/base/fields"
	"lateral/internal/regions/merge"
)

// A hashNode is a replicated region, with a record of the changes that it has sent to peers.
type hashNode struct {
	*Region
	outgoing recorder
	digest   sum
	read     []int // by sender: the number of changes delivered to this node
}

func hashNodes(t rapid.TB, n int) []*hashNode {
	var out []*hashNode
	for i := range n {
		h := &hashNode{read: make([]int, n)}
		r, err := New(Settings{Name: "s", MaxObjects: -1, Attr: cache.DefaultAttributes, Join: fields.Merge,
			Auxiliaries: []Binding{{Name: "LTCP", Kind: cache.Lateral, Aux: &h.outgoing, Filters: sendsValues}}},
			&cache.Clock{Node: cache.NodeID(i + 1)}, &h.digest)
		if err != nil {
			t.Fatal(err)
		}
		h.Region = r
		out = append(out, h)
	}
	return out
}

func (h *hashNode) view(t rapid.TB, now int64) string {
	e, ok := h.Get(now, "k")
	if !ok || e.Value.Form != cache.FormHash {
		return fmt.Sprint(ok, e.Value.Bytes)
	}
	f, err := fields.Decode(e.Value.Bytes, e.Stamp)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(maps.Collect(f.All()))
}

// write makes one change as a protocol server does: it reads the key, modifies the value, and
// writes it if the key is unchanged.
func (h *hashNode) write(t *rapid.T, now int64, what int) {
	c := cache.Command{Op: cache.Put, Key: "k"}
	e, ok := h.Get(now, "k")
	var f fields.Hash
	if ok && e.Value.Form == cache.FormHash {
		var err error
		if f, err = fields.Decode(e.Value.Bytes, e.Stamp); err != nil {
			t.Fatal(err)
		}
	}
	switch name := rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "field"); what {
	case 0:
		c.Op = cache.Remove
	case 1:
		c.Value.Bytes = fmt.Sprint(now)
	case 2:
		f.Remove(name, true)
		c.Value = f.Value()
	default:
		if _, err := f.Set(name, fmt.Sprint(now)); err != nil {
			t.Fatal(err)
		}
		c.Value = f.Value()
	}
	c.Seen = &e.Stamp
	if rep, err := h.Apply(now, c); err != nil || rep.Conflict {
		t.Fatalf("Apply = %v, conflict %v; want success", err, rep.Conflict)
	}
}

func (h *hashNode) deliver(t rapid.TB, now int64, from *hashNode, n int) {
	h.deliverSome(t, now, from, n, len(from.outgoing.changes))
}

func (h *hashNode) deliverSome(t rapid.TB, now int64, from *hashNode, n, most int) {
	told := from.outgoing.changes[h.read[n]:]
	for _, c := range told[:min(most, len(told))] {
		h.read[n]++
		e := c.Element
		if _, err := h.Apply(now, cache.Command{Op: c.Op, Origin: cache.FromLateral, Key: e.Key, Value: e.Value, Attr: e.Attr, Stamp: e.Stamp, Accessed: e.Accessed}); err != nil {
			t.Fatal(err)
		}
	}
}

// sync reconciles the key "k" between two nodes whose versions differ. The element with the newer
// stamp is merged into the other node. If the stamps are equal, each node merges the other's
// element.
func (h *hashNode) sync(t rapid.TB, now int64, o *hashNode) {
	a, ok := h.Lookup("k")
	b, ok2 := o.Lookup("k")
	if !ok && !ok2 || a.Version() == b.Version() {
		return
	}
	if !a.Stamp.Before(b.Stamp) {
		o.merge(t, now, a)
	}
	if !b.Stamp.Before(a.Stamp) {
		h.merge(t, now, b)
	}
}

func (h *hashNode) merge(t rapid.TB, now int64, e cache.Element) {
	t.Helper()
	h.do(t, now, cache.Command{Op: cache.Merge, Origin: cache.FromSync, Key: e.Key, Value: e.Value, Attr: e.Attr, Stamp: e.Stamp, State: e.State})
}

// Three nodes that write one key converge on the same fields and stamp, whatever the order of
// delivery.
func TestHashesConverge(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		ns, now := hashNodes(t, 3), base
		for range rapid.IntRange(1, 25).Draw(t, "steps") {
			now += int64(rapid.IntRange(0, 3).Draw(t, "ms"))
			i, j := rapid.IntRange(0, 2).Draw(t, "node"), rapid.IntRange(0, 2).Draw(t, "from")
			switch what := rapid.IntRange(0, 12).Draw(t, "what"); {
			case what < 7:
				ns[i].write(t, now, what)
			case i != j && what < 11:
				ns[i].deliver(t, now, ns[j], j)
			case i != j:
				ns[i].sync(t, now, ns[j])
			}
		}
		settleHashes(t, now, ns)
	})
}

// settleHashes delivers all changes, syncs the nodes, and checks that they are equal.
func settleHashes(t rapid.TB, now int64, ns []*hashNode) {
	t.Helper()
	for i, n := range ns {
		for j, from := range ns {
			if i != j {
				n.deliver(t, now, from, j)
			}
		}
	}
	// Merged state only grows, so a few rounds of pairwise syncs are enough for three nodes.
	for range 6 {
		ns[0].sync(t, now, ns[1])
		ns[1].sync(t, now, ns[2])
		ns[2].sync(t, now, ns[0])
	}
	for _, n := range ns[1:] {
		if a, b := ns[0].view(t, now), n.view(t, now); a != b || ns[0].digest.Load() != n.digest.Load() {
			t.Fatalf("the nodes differ: %s and %s, digests %x and %x", a, b, ns[0].digest.Load(), n.digest.Load())
		}
	}
}

// Concurrent writes to different fields of a hash are both kept.
func TestHashKeepsBothFields(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		ns := hashNodes(t, 2)
		for i, name := range []string{"x", "y"} {
			var f fields.Hash
			if _, err := f.Set(name, "1"); err != nil {
				t.Fatal(err)
			}
			if _, err := ns[i].Apply(base+int64(i), cache.Command{Op: cache.Put, Key: "k", Value: f.Value()}); err != nil {
				t.Fatal(err)
			}
		}
		ns[0].deliver(t, base+2, ns[1], 1)
		ns[1].deliver(t, base+2, ns[0], 0)
		for i, n := range ns {
			if got := n.view(t, base+2); got != "map[x:1 y:1]" {
				t.Fatalf("node %d: %s, want the fields x and y", i, got)
			}
		}
		if ns[0].digest.Load() != ns[1].digest.Load() {
			t.Fatal("the digests differ")
		}
	})
}

// During a partition, a hash expires on one node while the other node extends its TTL and writes to it. The expiry
// deletes the hash only if it would otherwise bring back a removed field, and the nodes then sync again.
func TestProlongedHashOutlivesExpiry(t *testing.T) {
	edit := func(t rapid.TB, n *hashNode, now int64, change func(*fields.Hash)) {
		e, found := n.Get(now, "k")
		var h fields.Hash
		if found {
			h, _ = fields.Decode(e.Value.Bytes, e.Stamp)
		}
		change(&h)
		n.do(t, now, cache.Command{Op: cache.Put, Key: "k", Value: h.Value(), Attr: e.Attr.WithLife(&e)})
	}
	rapid.Check(t, func(t *rapid.T) {
		ns := hashNodes(t, 2)
		a, b := ns[0], ns[1]
		first := fields.Hash{}
		first.Set("x", "1")
		first.Set("y", "1")
		a.do(t, base, cache.Command{Op: cache.Put, Key: "k", Value: first.Value()})
		a.do(t, base+1, cache.Command{Op: cache.Expire, Key: "k", Attr: lasting(3 * time.Second)})
		b.deliver(t, base+2, a, 0)

		removes, want := rapid.Bool().Draw(t, "removes a field"), "map[x:1 y:1 z:1]"
		if removes {
			edit(t, a, base+100, func(h *fields.Hash) { h.Remove("x", true) })
			want = "false"
		}
		b.do(t, base+200, cache.Command{Op: cache.Expire, Key: "k", Attr: lasting(time.Hour)})
		edit(t, b, base+300, func(h *fields.Hash) { h.Set("z", "1") })
		const healed = base + 5000
		a.Expire(healed, "k")

		if rapid.Bool().Draw(t, "the log reaches back") {
			a.deliver(t, healed, b, 1)
			b.deliver(t, healed, a, 0)
		}
		a.sync(t, healed, b)
		if a.Merge().ResyncDue() || b.Merge().ResyncDue() {
			a.sync(t, healed, b)
		}
		for i, n := range ns {
			if got := n.view(t, healed); got != want {
				t.Fatalf("hash on node %d = %s, want %s", i, got, want)
			}
		}
	})
}

// A field written within one round trip of a peer's removal of the hash is removed too. A later
// field write starts a new hash, and so does a put of a whole hash.
func TestFieldCrossesRemoval(t *testing.T) {
	const trip = 10 * time.Millisecond
	g := open(t, Replicate, Settings{MaxObjects: -1, Join: fields.Merge, Peers: merge.Peers{Unanswered: func(writer cache.NodeID) time.Duration {
		if writer != 2 {
			t.Errorf("asked for writer %v, want 2", writer)
		}
		return trip
	}}})
	var h fields.Hash
	if _, err := h.Set("seen", "now"); err != nil {
		t.Fatal(err)
	}
	write := func(seen *cache.Stamp) bool {
		g.do(cache.Command{Op: cache.Put, Key: "k", Value: h.Value(), Seen: seen})
		_, ok := g.Get(g.now, "k")
		return ok
	}
	g.pass(time.Second)
	gone := cache.Command{Op: cache.Remove, Origin: cache.FromLateral, Key: "k", Stamp: at(999, 2)}
	g.arrives("k", "v", at(1, 2))
	g.do(gone)
	g.pass(trip - time.Millisecond)
	if write(&cache.Stamp{}) {
		t.Error("one field is left of a hash that was removed at the same time")
	}
	if !write(nil) {
		t.Error("a whole hash is not kept")
	}
	g.remove("k")
	if !write(&cache.Stamp{}) {
		t.Error("a hash that begins after a removal on this node is not kept")
	}
	gone.Stamp = at(g.now-base+1, 2)
	g.do(gone)
	g.pass(trip)
	if !write(&cache.Stamp{}) {
		t.Error("a hash that begins later is not kept")
	}
	g.mustAudit()
}

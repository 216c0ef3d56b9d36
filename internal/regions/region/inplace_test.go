// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/fields"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
	"lateral/internal/testutil/lab"
)

// The in-place fast path for writes has the same observable results as the general write path.
func TestInPlaceAsPut(t *testing.T) {
	lab.Sequential(t)
	taken := 0
	for seed := range lab.Count[uint64](100, 600) {
		got, want := playWrites(t, seed, &taken), playWrites(t, seed, nil)
		for step := range got {
			if got[step] != want[step] {
				t.Fatalf("seed %d, step %d:\n%q, want\n%q", seed, step, got[step], want[step])
			}
		}
	}
	if taken < 50 {
		t.Errorf("%v writes were made in place, want at least 50", taken)
	}
}

// playWrites applies random writes and returns the observable state after each. It counts in-place
// writes in taken. If taken is nil, all writes use the general path.
func playWrites(t *testing.T, seed uint64, taken *int) (trace []string) {
	rnd, g := rand.New(rand.NewPCG(seed, 0)), &rig{t: t, now: base}
	s := Settings{Name: "test", MaxObjects: 3, MaxBytes: 500, Attr: cache.DefaultAttributes}
	s.Auxiliaries = []Binding{{Kind: cache.Lateral, Aux: &g.peers, Filters: sendsValues}}
	if seed%8 == 0 {
		s.MaxObjects, s.MaxBytes = -1, 0
	}
	g.Region, _ = New(s, &cache.Clock{Node: 2}, &g.digest)
	if taken == nil {
		g.log = nil
	}
	written := ""
	g.watchers.OnWrite(func(key string) { written += key })
	limited := *g.attrs.Default
	limited.Eternal, limited.MaxLife, limited.LifeFrom = false, 300*time.Millisecond, cache.StampAt(base, 0).Time
	attrs := []*cache.Attributes{nil, {Lateral: true, MaxLife: 30 * time.Millisecond}, {Lateral: true, MaxIdle: 20 * time.Millisecond}, {Eternal: true}, g.attrs.Kept, g.attrs.Kept, &limited}
	for step := range 80 {
		g.now += rnd.Int64N(8)
		c := cache.Command{Op: cache.Put, Key: fmt.Sprint(rnd.IntN(4)), Value: text(strings.Repeat("v", rnd.IntN(7)*rnd.IntN(90))), Attr: attrs[(int(seed)+step/20)%len(attrs)]}
		old, live := g.Peek(g.now, c.Key)
		before, known := old.Value.Encoded(), []cache.Stamp{old.Stamp, old.Stamp, {}}[rnd.IntN(3)]
		set, isSet := old.Value.Held.(*collection.Collection)
		if !isSet || !live {
			set = collection.Empty(collection.Set)
		}
		edit, isEdit := set.Edit(), seed%3 == 0 && rnd.IntN(10) > 0
		if isEdit {
			edit.Set(fmt.Sprint(rnd.IntN(4)), "")
			edit.Remove(fmt.Sprint(rnd.IntN(6)))
			c.Value = edit.Value()
		} else if live && rnd.IntN(3) == 0 { // an increment
			c.Value, c.Attr, c.Depends = text("7"), old.Attr, cache.Increments
			if *c.Attr == *g.attrs.Default {
				c.Attr = g.attrs.Kept
			}
		}
		kind := rnd.IntN(16)
		switch kind {
		case 0:
			c = cache.Command{Op: cache.Remove, Key: c.Key}
			if rnd.IntN(3) == 0 {
				c.Op = cache.RemoveAll
			}
		case 1:
			c.Origin = cache.LocalOnly
		case 2:
			c.Seen = &known
		case 3, 4, 5, 6, 7:
			c.Origin, c.Stamp, c.Replaced = cache.FromLateral, cache.StampAt(g.now-rnd.Int64N(30), cache.NodeID(1+2*rnd.IntN(2))), known
			if isEdit {
				c.Value = edit.Commit(set, c.Stamp, 0).Value()
			}
		}
		var rep cache.Reply
		if kind <= 9 || isEdit || c.Depends != cache.Independent {
			rep, _ = g.Apply(g.now, c)
		} else if g.PutBytes(g.now, c.Key, c.Value.Bytes, c.Attr, false) {
			*taken++
		} else {
			g.do(c)
		}
		if old.Value.Encoded().Bytes != before.Bytes {
			t.Fatalf("seed %d, step %d: a write modified a value that a reader still holds", seed, step)
		}
		rec, _, _ := g.lookup(c.Key)
		st := g.Status()
		trace = append(trace, fmt.Sprint(rep.Stamp, rep.Conflict, rec.Value.Encoded().Bytes, rec.Attr, rec.Version(), rec.Accessed, rec.Shared, rec.ShortensLife, g.digest.Load(), g.peers.take(), st, written))
	}
	g.mustAudit()
	return trace
}

func TestBytesAreReusedUntilAReaderKeepsThem(t *testing.T) {
	r, borrowed := benchRegion(t, Replicate, Settings{MaxObjects: -1}), ""
	if n := testing.AllocsPerRun(100, func() {
		r.PutBytes(base, "k", "first", nil, false)
		r.mem.Borrow(base, "k", func(string) {})
	}); n > 0 && !raceEnabled {
		t.Errorf("%v allocations per put and borrow, want 0", n)
	}
	for name, read := range map[string]func() string{
		"Read": func() string { s, _, _ := r.Read(base, "k"); return s },
		"Get":  func() string { e, _ := r.Get(base, "k"); return e.Value.Bytes },
		"Peek": func() string { e, _ := r.Peek(base, "k"); return e.Value.Bytes },
	} {
		for _, size := range []int{1, 6, 7, 8, 31, 32, 47, 48, store.MaxPrivate - 1, store.MaxPrivate + 1, 0} {
			old, next := strings.Repeat("a", size), strings.Repeat("b", size)
			r.PutBytes(base, "k", old, nil, false)
			kept := read()
			r.PutBytes(base, "k", next, nil, false)
			if r.mem.Borrow(base, "k", func(s string) { borrowed = strings.Clone(s) }); kept != old || borrowed != next {
				t.Errorf("%s of %d bytes has %.9q, the region %.9q; want the old and the new value", name, size, kept, borrowed)
			}
		}
	}
}

// A replica applies a collection's deltas after a RemoveAll, although the deltas do not record that
// removal.
func TestReplicaTakesDeltasAfterRemoveAll(t *testing.T) {
	g := &rig{t: t, now: base}
	g.Region, _ = New(Settings{Name: "test", MaxObjects: -1, Attr: cache.DefaultAttributes, Auxiliaries: []Binding{{Kind: cache.Lateral, Aux: &g.peers, Filters: sendsValues}}}, &cache.Clock{Node: 2}, &g.digest)
	g.do(cache.Command{Op: cache.RemoveAll})
	set, last := collection.Empty(collection.Set), cache.Stamp{}
	for i := range int64(3) {
		edit := set.Edit()
		edit.Set(fmt.Sprint(i), "")
		d := edit.Commit(set, at(1+i, 1), 0)
		g.do(cache.Command{Op: cache.Put, Origin: cache.FromLateral, Key: "s", Value: d.Value(), Attr: g.attrs.Kept, Stamp: at(1+i, 1), Replaced: last})
		set, last = set.Merge(d, 0), at(1+i, 1)
	}
	if held, _ := g.mem.Lookup("s"); held.Collection().Checksum() != set.Checksum() {
		t.Error("the replica's set differs from the writer's")
	}
}

// A received hash is merged even if it directly follows the local version, because a Go program may
// put a hash that it did not derive from that version.
func TestReplicaJoinsAHashThatFollowsItsOwn(t *testing.T) {
	for name, floor := range map[string]cache.Stamp{"other": at(0, 1), "first": {}} {
		g := &rig{t: t, now: base}
		g.Region, _ = New(Settings{Name: "test", MaxObjects: -1, Attr: cache.DefaultAttributes, Join: fields.Merge,
			Auxiliaries: []Binding{{Kind: cache.Lateral, Aux: &g.peers, Filters: sendsValues}}}, &cache.Clock{Node: 2}, &g.digest)
		older, newer := fields.FromVersions(at(0, 1), []fields.Version{{Name: "first"}}), fields.FromVersions(floor, []fields.Version{{Name: name}})
		g.do(cache.Command{Op: cache.Put, Origin: cache.FromLateral, Key: "h", Value: older.Value(), Stamp: at(1, 1)})
		g.do(cache.Command{Op: cache.Put, Origin: cache.FromLateral, Key: "h", Value: newer.Value(), Stamp: at(2, 1), Replaced: at(1, 1)})
		e, _ := g.Get(base, "h")
		h, _ := fields.Decode(e.Value.Bytes, e.Stamp)
		if floor, all := h.Versions(); floor != at(0, 1) || all[0].Name != "first" || all[len(all)-1].Name != name {
			t.Errorf("after a write of %s: floor %v, fields %v; want the original floor and the fields of both writes", name, floor, all)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"lateral/cache"
	"lateral/fields"
)

func at(time int) cache.Stamp { return cache.Stamp{Time: uint64(time), Node: 1} }

func apply(c *Collection, s cache.Stamp, f func(e *Edit)) (*Collection, *Delta) {
	e := c.Edit()
	f(e)
	d := e.Commit(c, s, 0)
	return c.Merge(d, s.Time), d
}

func purged(c *Collection, stable uint64, keep int) *Collection {
	c = c.Fork()
	c.Purge(stable, keep)
	return c
}

func contents(c *Collection) map[string]string {
	all := map[string]string{}
	for m := range c.All() {
		all[m.Name] = m.Value
	}
	return all
}

func balanced(n *node) bool {
	if n == nil {
		return true
	}
	for i, c := range n.children {
		if c.size != c.node.size || n.items[i] != c.node.items[0] || len(c.node.items) < minItems || !balanced(c.node) {
			return false
		}
	}
	return len(n.items) < maxItems && n.size == cmp.Or(sizeOf(n.children), len(n.items))
}

// The tree grows to three levels and shrinks to nothing, in place between snapshots.
func TestTreeAgainstASlice(t *testing.T) {
	rnd, o := rand.New(rand.NewPCG(3, 4)), newOwner()
	var root, snapshot *node
	var model, snapped []*Member
	key := func(name string) uint64 { return prefix(name[:2]) } // with many ties
	for step := 0; step < 4000 || root != nil; step++ {
		m := newMember(strconv.Itoa(1000+rnd.IntN(9000)), "", at(step))
		i, found := slices.BinarySearchFunc(model, m.Name, func(m *Member, name string) int { return cmp.Compare(m.Name, name) })
		if (root.find(key(m.Name), m.Name) != nil) != found || root.search(func(it item) bool { return it.member.Name >= m.Name }) != i {
			t.Fatalf("step %d: %s is not sought at rank %d", step, m.Name, i)
		}
		switch {
		case step >= 4000 && step%4 != 0:
			i = rnd.IntN(len(model))
			name := root.at(i).member.Name
			o.remove(&root, key(name), name)
			model = slices.Delete(model, i, i+1)
		case found:
			if o.put(&root, key(m.Name), m) != model[i] {
				t.Fatalf("step %d: another member was replaced", step)
			}
			model[i] = m
		default:
			if o.remove(&root, key(m.Name), m.Name) != nil || o.put(&root, key(m.Name), m) != nil {
				t.Fatalf("step %d: an absent member was found", step)
			}
			model = slices.Insert(model, i, m)
		}
		if step%50 != 0 {
			continue
		}
		back := slices.Collect((&Collection{byName: root}).Range(i/2, i, true))
		slices.Reverse(back)
		if !balanced(root) || !slices.Equal(slices.Collect(root.all), model) || !slices.Equal(back, model[i/2:i]) {
			t.Fatalf("step %d: the tree differs from the slice", step)
		}
		if !slices.Equal(slices.Collect(snapshot.all), snapped) {
			t.Fatalf("step %d: a snapshot has changed", step)
		}
		snapshot, snapped, o = root, slices.Clone(model), newOwner()
	}
}

func TestSortedSetAgainstAMap(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	c, model := Empty(SortedSet), map[string]string{}
	for i := 1; i < 1000; i++ {
		old, before := c, maps.Clone(model)
		c, _ = apply(c, at(i), func(e *Edit) {
			for range 1 + rnd.IntN(20) {
				name := strconv.Itoa(rnd.IntN(150))
				if delete(model, name); rnd.IntN(200) < i%200 {
					e.Remove(name)
				} else {
					model[name] = Score(float64(rnd.IntN(40)-20) / 4)
					e.Set(name, model[name])
				}
			}
		})
		inOrder := slices.IsSortedFunc(slices.Collect(c.All()), func(a, b *Member) int {
			return cmp.Or(cmp.Compare(ParseScore(a.Value), ParseScore(b.Value)), cmp.Compare(a.Name, b.Name))
		})
		switch {
		case !maps.Equal(contents(c), model) || c.Len() != len(model) || !inOrder:
			t.Fatalf("step %d: %q, want %q", i, contents(c), model)
		case !maps.Equal(contents(old), before):
			t.Fatalf("step %d changed its predecessor", i)
		case !balanced(c.byName) || !balanced(c.byScore):
			t.Fatalf("step %d: out of balance", i)
		case len(c.Encode()) > c.Size():
			t.Fatalf("step %d: %d bytes, Size says %d", i, len(c.Encode()), c.Size())
		}
	}
}

func TestListAgainstASlice(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	c, model := Empty(List), []string{}
	for i := 1; i < 1500; i++ {
		rank := min([]int{0, 1, len(model), max(len(model)-1, 0), len(model) / 2}[rnd.IntN(5)], len(model))
		c, _ = apply(c, at(i), func(e *Edit) {
			if rank < len(model) && rnd.IntN(3) == 0 {
				e.Remove(c.At(rank).Name)
				model = slices.Delete(model, rank, rank+1)
				return
			}
			e.Insert(rank, strconv.Itoa(i))
			model = slices.Insert(model, rank, strconv.Itoa(i))
		})
		if !slices.EqualFunc(slices.Collect(c.All()), model, func(m *Member, v string) bool { return m.Value == v }) {
			t.Fatalf("step %d: not %v", i, model)
		}
	}
}

// Whatever the order, and however often and in whichever parts deltas arrive, the result is that
// of applying them in the order of their stamps.
func TestMergeInAnyOrder(t *testing.T) {
	for seed := range uint64(500) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		want, deltas := Empty(SortedSet), []*Delta{}
		for i := 1; i < 20; i++ {
			e := want.Edit()
			if rnd.IntN(10) == 0 {
				e = Replace(SortedSet)
			}
			e.Set(strconv.Itoa(rnd.IntN(6)), Score(float64(i)))
			e.Remove(strconv.Itoa(rnd.IntN(6)))
			deltas = append(deltas, e.Commit(want, at(i), 0))
			if want = want.Merge(deltas[len(deltas)-1], uint64(i)); rnd.IntN(5) == 0 {
				deltas = slices.AppendSeq(deltas, want.Whole().split(120))
			}
		}
		got := Empty(SortedSet)
		for _, i := range rnd.Perm(len(deltas)) {
			d, err := Decode(deltas[i].Encode())
			if err != nil {
				t.Fatal(err)
			}
			got = purged(got.Merge(d, 1), 0, 1<<20)
		}
		if !maps.Equal(contents(got), contents(want)) || got.Checksum() != want.Checksum() {
			t.Fatalf("seed %d: %q, want %q", seed, contents(got), contents(want))
		}
	}
}

func TestRemovalOfTheKeyEndsAHashButNotASet(t *testing.T) {
	for kind, left := range map[Kind]int{Hash: 0, Set: 1} {
		c, _ := apply(Empty(kind), at(1), func(e *Edit) { e.Set("before", "") })
		both, later := apply(c, at(3), func(e *Edit) { e.Set("after", "") })
		if a, b := both.Cut(at(2)).Len(), c.Cut(at(2)).Merge(later, 3).Len(); a != left || b != left {
			t.Errorf("%s: %d and %d members, want %d", kind, a, b, left)
		}
	}
}

func TestTombstonesStayUntilStableOrTooMany(t *testing.T) {
	c, added := apply(Empty(Set), at(1), func(e *Edit) { e.Set("a", "") })
	c, _ = apply(c, at(5), func(e *Edit) { e.Remove("a") })
	if purged(purged(c, 4, 1000), 4, 1000).Merge(added, 6).Has("a") {
		t.Error("purged before it was stable")
	}
	if p := purged(c, 5, 1000); p.RemovedBytes() != 0 || p.Purged() != 5 {
		t.Errorf("%d bytes are left, purged up to %d", p.RemovedBytes(), p.Purged())
	}
	for i := 6; i < 1000; i++ {
		c, _ = apply(purged(c, 0, 1000), at(i), func(e *Edit) { e.Set(strconv.Itoa(i), ""); e.Remove(strconv.Itoa(i - 1)) })
	}
	if n := c.RemovedBytes(); n < 1000 || n > 2100 {
		t.Errorf("%d bytes of tombstones", n)
	}
}

func FuzzDecode(f *testing.F) {
	for kind := Hash; kind <= Stream; kind++ {
		c, _ := apply(Empty(kind), at(1), func(e *Edit) { e.Set("a", Score(1)); e.Set("b", Score(2)); e.Remove("b") })
		f.Add(c.Encode())
	}
	f.Fuzz(func(t *testing.T, s string) {
		d, err := Decode(s)
		if err != nil {
			return
		}
		c := d.Collect()
		again, err := Of(cache.Value{Bytes: c.Encode(), Form: cache.FormCollection}, cache.Stamp{})
		if err != nil || !maps.Equal(contents(again), contents(c)) {
			t.Fatalf("does not survive encoding: %v", err)
		}
		if flat, ok := c.Flat(); ok {
			if h, err := fields.Decode(flat.Bytes, at(1)); err != nil || h.Len() != c.Len() {
				t.Fatalf("flat: %d of %d fields: %v", h.Len(), c.Len(), err)
			}
		}
		for m := range c.All() {
			m.Entry()
		}
	})
}

// BenchmarkWrite changes one member of collections of different sizes.
func BenchmarkWrite(b *testing.B) {
	for _, kind := range []Kind{Hash, SortedSet} {
		for _, size := range []int{100, 65_536} {
			b.Run(fmt.Sprint(kind, "/", size), func(b *testing.B) {
				c, _ := apply(Empty(kind), at(1), func(e *Edit) {
					for i := range size {
						e.Set(strconv.Itoa(i), Score(rand.Float64()))
					}
				})
				b.ReportAllocs()
				for i := 2; b.Loop(); i++ {
					c, _ = apply(c, at(i), func(e *Edit) { e.Set(strconv.Itoa(i%size), Score(rand.Float64())) })
				}
			})
		}
	}
}

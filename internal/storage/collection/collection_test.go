// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/base/fields"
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

// balanced reports whether a B-tree's invariants hold: node sizes are within their limits, cached
// counts and weights are correct, and children are in key order.
func balanced(t tree) bool {
	n := t.root
	if n == nil {
		return true
	}
	measured := *n
	t.measure(&measured)
	if n.children == nil {
		last := n.spotOf(n.size - 1)
		return n.size > 0 && n.size <= maxLeafMembers && n.nextOffset(last.offset) == len(n.data) && n.spotOf(n.size).offset == len(n.data)
	}
	for i, c := range n.children {
		below := t.subtree(c.node)
		for _, m := range []Member{below.at(0), below.at(c.size - 1)} {
			if n.childFor(t.order.key(&m), m.Name) != i {
				return false
			}
		}
		if c.size != c.node.size || !balanced(below) {
			return false
		}
	}
	return len(n.children) < maxChildren && n.size == measured.size && n.weight == measured.weight
}

// A tree matches a sorted slice while it grows to three levels and shrinks to empty. In-place changes
// do not affect earlier snapshots.
func TestTreeAgainstASlice(t *testing.T) {
	text := strings.Repeat("0123456789", 500)
	for _, order := range []sortOrder{byHash, byPosition, byScore} {
		rnd, o := rand.New(rand.NewPCG(3, 4)), newOwner()
		live, snapshot := tree{order: order}, tree{}
		var model, snapped []Member
		compare := func(a, b Member) int {
			return cmp.Or(cmp.Compare(order.key(&a), order.key(&b)), cmp.Compare(a.Name, b.Name))
		}
		deep := false
		for step := 0; step < 1500 || live.root != nil; step++ {
			name := text[:[]int{0, 7, 15, 200}[rnd.IntN(4)]] + strconv.Itoa(rnd.IntN(900))
			m := newMember(name, text[rnd.IntN(3):][:[]int{0, 9, 300, 1000, 4500}[rnd.IntN(5)]], at(step))
			i, found := slices.BinarySearchFunc(model, m, compare)
			old, has := live.find(&m)
			if has != found || (found && old != model[i]) || live.rank(order.key(&m), name) != i || live.search(func(x Member) bool { return compare(x, m) >= 0 }) != i {
				t.Fatalf("order %d, step %d: find, rank or search of %s disagrees with the model's rank %d", order, step, name, i)
			}
			switch {
			case step >= 1500 && step%8 != 0:
				i = rnd.IntN(len(model))
				live.remove(o, &model[i])
				model = slices.Delete(model, i, i+1)
			case found:
				live.put(o, &m)
				model[i] = m
			default:
				live.remove(o, &m)
				live.put(o, &m)
				model = slices.Insert(model, i, m)
			}
			if step%100 != 0 {
				continue
			}
			deep = deep || (live.len() > 500 && live.root.children[0].node.children != nil)
			back := slices.Collect((&Collection{members: live}).Range(i/2, i, true))
			slices.Reverse(back)
			if !balanced(live) || !slices.Equal(slices.Collect(live.all), model) || !slices.Equal(back, model[i/2:i]) {
				t.Fatalf("order %d, step %d: the tree differs from the slice", order, step)
			}
			if !slices.Equal(slices.Collect(snapshot.all), snapped) {
				t.Fatalf("order %d, step %d: a snapshot has changed", order, step)
			}
			snapshot, snapped, o = live, slices.Clone(model), newOwner()
		}
		if !deep {
			t.Errorf("order %d: the tree never had three levels", order)
		}
	}
}

func TestSortedSetAgainstAMap(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	c, model := Empty(SortedSet), map[string]string{}
	for i := 1; i < 1000; i++ {
		old, before := c, maps.Clone(model)
		c, _ = apply(c, at(i), func(e *Edit) {
			for range 1 + rnd.IntN(20) {
				name := strconv.Itoa(rnd.IntN(200))
				if delete(model, name); rnd.IntN(200) < i%200 {
					e.Remove(name)
				} else {
					model[name] = Score(float64(rnd.IntN(40)-20) / 4)
					e.Set(name, model[name])
				}
			}
		})
		inOrder := slices.IsSortedFunc(slices.Collect(c.All()), func(a, b Member) int {
			return cmp.Or(cmp.Compare(ParseScore(a.Value), ParseScore(b.Value)), cmp.Compare(a.Name, b.Name))
		})
		switch {
		case !maps.Equal(contents(c), model) || c.Len() != len(model) || !inOrder:
			t.Fatalf("step %d: %q, want %q", i, contents(c), model)
		case !maps.Equal(contents(old), before):
			t.Fatalf("step %d changed its predecessor", i)
		case !balanced(c.members) || !balanced(c.index):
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
		if !slices.EqualFunc(slices.Collect(c.All()), model, func(m Member, v string) bool { return m.Value == v }) {
			t.Fatalf("step %d: list differs from the model %v", i, model)
		}
	}
}

// Merging deltas in any order, including duplicated and split ones, gives the same result as applying
// them in stamp order.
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
				deltas = slices.AppendSeq(deltas, want.split(120))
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
		t.Error("a removed member came back: its tombstone was purged before it was stable")
	}
	if p := purged(c, 5, 1000); p.RemovedBytes() != 0 || p.Purged() != 5 {
		t.Errorf("after Purge: %d bytes of tombstones, purged up to %d; want 0 and 5", p.RemovedBytes(), p.Purged())
	}
	for i := 6; i < 1000; i++ {
		c, _ = apply(purged(c, 0, 1000), at(i), func(e *Edit) { e.Set(strconv.Itoa(i), ""); e.Remove(strconv.Itoa(i - 1)) })
	}
	if n := c.RemovedBytes(); n < 1000 || n > 2100 {
		t.Errorf("tombstones take %d bytes, want 1000 to 2100", n)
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
			t.Fatalf("collection changed in an encoding round trip; error %v", err)
		}
		if flat, ok := c.Flat(); ok {
			if h, err := fields.Decode(flat.Bytes, at(1)); err != nil || h.Len() != c.Len() {
				t.Fatalf("flat hash has %d fields, want %d; error %v", h.Len(), c.Len(), err)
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

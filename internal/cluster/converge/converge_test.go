// SPDX-License-Identifier: Apache-2.0

package converge

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"

	"github.com/zeebo/xxh3"
	"go.uber.org/goleak"
	"pgregory.net/rapid"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// replica is a minimal model of a region's replica: merge keeps the larger stamp.
type replica struct {
	d    *Digest
	held map[string]cache.Stamp
}

func newReplica() *replica { return &replica{New(42), map[string]cache.Stamp{}} }

func (r *replica) merge(key string, s cache.Stamp) {
	old, ok := r.held[key]
	if ok && s.Compare(old) <= 0 {
		return
	}
	if ok {
		r.d.Remove(key, old)
	}
	r.d.Add(key, s)
	r.held[key] = s
}

func (r *replica) drop(key string) {
	if s, ok := r.held[key]; ok {
		r.d.Remove(key, s)
		delete(r.held, key)
	}
}

func (r *replica) Each(yield func(cache.Element) bool) {
	for k, s := range r.held {
		if !yield(cache.Element{Key: k, Stamp: s}) {
			return
		}
	}
}

func (r *replica) Shared(key string) (cache.Element, bool) {
	s, ok := r.held[key]
	return cache.Element{Key: key, Stamp: s}, ok
}

func (r *replica) recomputed() *Digest {
	d := New(42)
	for k, s := range r.held {
		d.Add(k, s)
	}
	return d
}

// sums returns the sum of each bucket of d.
func sums(d *Digest) (out []Sum) {
	for b := range Buckets {
		out = append(out, d.Sum(Range{b, b + 1}))
	}
	return out
}

func anyStamp(t *rapid.T) cache.Stamp {
	return cache.Stamp{Time: rapid.SampledFrom([]uint64{0, 1, 2, 1 << 16, 1<<64 - 1}).Draw(t, "time"), Node: cache.NodeID(rapid.Uint64Range(0, 3).Draw(t, "node"))}
}

func anyKey(t *rapid.T) string { return fmt.Sprint("key", rapid.IntRange(0, 40).Draw(t, "key")) }

// The digest that is updated incrementally equals a recomputed one, and two replicas have
// equal digests if and only if they hold the same elements.
func TestIncrementalDigestMatchesRecomputed(t *testing.T) {
	lab.Sequential(t)
	rapid.Check(t, func(t *rapid.T) {
		a, b := newReplica(), newReplica()
		for range rapid.IntRange(0, 100).Draw(t, "steps") {
			r := a
			if rapid.Bool().Draw(t, "b") {
				r = b
			}
			if rapid.IntRange(0, 5).Draw(t, "what") == 0 {
				r.drop(anyKey(t))
			} else {
				r.merge(anyKey(t), anyStamp(t))
			}
		}
		for _, r := range []*replica{a, b} {
			if !slices.Equal(sums(r.d), sums(r.recomputed())) || !slices.Equal(r.d.Sketch(KeptLevel), r.recomputed().Sketch(KeptLevel)) {
				t.Fatal("the incremental digest has drifted")
			}
		}
		if same := maps.Equal(a.held, b.held); same != (a.d.Root() == b.d.Root()) || same != slices.Equal(sums(a.d), sums(b.d)) {
			t.Fatalf("contents equal: %v, roots equal: %v, bucket sums equal: %v; want all three to agree", same, a.d.Root() == b.d.Root(), slices.Equal(sums(a.d), sums(b.d)))
		}
	})
}

// oneSync exchanges the elements of bucket range g in which two replicas differ, and returns how many elements
// each replica received.
func oneSync(t *rapid.T, a, b *replica, g Range, level int, salt uint64) (toA, toB int) {
	sketch := func(r *replica) Sketch {
		if salt == 0 {
			return r.d.Sketch(level)
		}
		return SketchOf(r.d, r, g, level, salt)
	}
	k := sketch(b)
	k.Minus(sketch(a))
	theirs, mine, ok := k.Decode()
	if !ok {
		t.Skip("more than the sketch holds")
	}
	all := func(*cache.Element) bool { return true }
	own := map[string]cache.Stamp{}
	for _, e := range Find(a.d, a, g, salt, mine, all) {
		own[e.Key] = e.Stamp
	}
	if len(own) != len(mine) {
		t.Fatalf("%d decoded words matched the elements %v, want one element per word", len(mine), own)
	}
	for _, e := range Find(b.d, b, g, salt, theirs, all) {
		if Settle(a, own, e) {
			a.merge(e.Key, b.held[e.Key])
			toA++
		}
	}
	for k, s := range own {
		if at, ok := b.held[k]; ok && !at.Before(s) {
			t.Fatalf("%s is sent, although the peer already has version %v", k, at)
		}
		b.merge(k, s)
		toB++
	}
	return toA, toB
}

// A sync leaves both replicas with the newest version of every key, and sends only the elements
// that the receiver lacks.
func TestSyncIsJoin(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a, b, join := newReplica(), newReplica(), newReplica()
		for range rapid.IntRange(0, 100).Draw(t, "steps") {
			k, s := anyKey(t), anyStamp(t)
			to := rapid.IntRange(1, 3).Draw(t, "to")
			if to&1 != 0 {
				a.merge(k, s)
			}
			if to&2 != 0 {
				b.merge(k, s)
			}
			join.merge(k, s)
		}
		level, salt := rapid.IntRange(6, KeptLevel).Draw(t, "level"), rapid.Uint64Range(0, 2).Draw(t, "salt")
		parts := []Range{All}
		if salt != 0 {
			parts = All.Split(rapid.IntRange(1, 5).Draw(t, "parts"))
		}
		lacking := map[*replica]int{}
		for k, s := range join.held {
			for _, r := range []*replica{a, b} {
				if at, ok := r.held[k]; !ok || at != s {
					lacking[r]++
				}
			}
		}
		for _, g := range parts {
			toA, toB := oneSync(t, a, b, g, level, salt)
			lacking[a] -= toA
			lacking[b] -= toB
		}
		if !maps.Equal(a.held, join.held) || !maps.Equal(b.held, join.held) || a.d.Root() != b.d.Root() || lacking[a] != 0 || lacking[b] != 0 {
			t.Fatalf("after the sync the replicas hold %v and %v, want %v; missing minus sent elements: %v, want 0", a.held, b.held, join.held, lacking)
		}
	})
}

// A digest's incrementally updated sketch equals a recomputed sketch at every size up to KeptLevel, and the
// sums of its bucket ranges add up to the root hash.
func TestIncrementalSketchMatchesRecomputed(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := newReplica()
		for range rapid.IntRange(0, 60).Draw(t, "steps") {
			r.merge(anyKey(t), anyStamp(t))
		}
		if rapid.Bool().Draw(t, "drop") {
			r.drop(anyKey(t))
		}
		level := rapid.IntRange(0, KeptLevel).Draw(t, "level")
		if !slices.Equal(r.d.Sketch(level), SketchOf(r.d, r, All, level, 0)) {
			t.Fatal("the sketch has drifted")
		}
		var s Sum
		for _, g := range All.Split(rapid.IntRange(1, 7).Draw(t, "parts")) {
			part := r.d.Sum(g)
			s[0] += part[0]
			s[1] += part[1]
		}
		if s != r.d.Root() {
			t.Fatal("ranges do not add up")
		}
	})
}

// A sketch of the difference between two replicas usually decodes at a load of 7 elements per 10 cells. A sync
// relies on this when it chooses the sketch's size.
func TestSketchCapacity(t *testing.T) {
	lab.Sequential(t)
	for level, least := range map[int]int{6: 80, 8: 95, 11: 100, 14: 100} {
		ok, runs := 0, 100
		if level > KeptLevel {
			runs = 3
		}
		for run := range runs {
			k, n := make(Sketch, CellsOf(level)), 7*CellsOf(level)/10
			for i := range n {
				w := word(xxh3.HashStringSeed(fmt.Sprint(i), uint64(run)), 0)
				if i%2 == 0 {
					w = -w
				}
				for t := range tables {
					x := w
					if i%2 == 0 {
						x = -w
					}
					k[cellOfWord(x, t, level)] += w
				}
			}
			a, b, good := k.Decode()
			if good && (len(a) != n/2 || len(b) != (n+1)/2) {
				t.Errorf("level %d: decoded %d added and %d subtracted words, want half of %d each", level, len(a), len(b), n)
			}
			if good {
				ok++
			}
		}
		if 100*ok < least*runs {
			t.Errorf("level %d: at 7/10 only %d of %d are decoded", level, ok, runs)
		}
	}
}

// A sketch represents each element by a truncated hash, its word. Decoding fails if two words collide, and a
// salt makes them differ.
func TestSaltSeparatesCollidingWords(t *testing.T) {
	const h1, h2 = 0x123456789a000001, 0x123456789a000002 // the hashes differ only in bits that word drops
	if word(h1, 0) != word(h2, 0) || word(h1, 7) == word(h2, 7) {
		t.Fatalf("words %x %x, salted %x %x; want a collision only without the salt", word(h1, 0), word(h2, 0), word(h1, 7), word(h2, 7))
	}
	k := make(Sketch, CellsOf(6))
	k.add(word(h1, 0), 6)
	k.add(word(h2, 0), 6)
	if _, _, ok := k.Decode(); ok {
		t.Error("Decode succeeded on two equal words, want a failure")
	}
}

// Decoding a sketch with arbitrary content terminates, and yields at most one entry per cell.
func FuzzDecode(f *testing.F) {
	good := make(Sketch, CellsOf(2))
	good.add(word(99<<40, 0), 2)
	f.Add(uint64(0), uint64(0), ^uint64(0), 2)
	f.Add(good[0], good[1], good[2], 2)
	f.Add(word(1<<40, 0), -word(1<<40, 0), word(5<<50, 0), 0)
	f.Fuzz(func(t *testing.T, a, b, c uint64, level int) {
		k := make(Sketch, CellsOf(level&7))
		for i := range k {
			switch i % 3 {
			case 0:
				k[i] = a
			case 1:
				k[i] = b
			default:
				k[i] = c
			}
		}
		n := len(k)
		first, second, _ := k.Decode()
		if len(first)+len(second) > n {
			t.Errorf("decoded %d words from %d cells, want at most one per cell", len(first)+len(second), n)
		}
	})
}

// Settle requests the keys that are older or missing locally, and keeps those that the peer lacks
// for sending. Keys with equal stamps go both ways, because their TTLs may differ.
func TestSettle(t *testing.T) {
	r := newReplica()
	own := map[string]cache.Stamp{}
	for k, s := range map[string]uint64{"newer": 3, "older": 1, "same": 2, "alone": 1} {
		r.merge(k, cache.Stamp{Time: s})
		own[k] = cache.Stamp{Time: s}
	}
	var want []string
	for _, k := range []string{"newer", "older", "same", "unknown"} {
		if Settle(r, own, Entry{k, cache.Stamp{Time: 2}}) {
			want = append(want, k)
		}
	}
	if fmt.Sprint(want, slices.Sorted(maps.Keys(own))) != "[older same unknown] [alone newer same]" {
		t.Errorf("requested %v and kept %v, want [older same unknown] and [alone newer same]", want, own)
	}
	if s := (Sum{1, 0xab}).String(); s != "000000000000000100000000000000ab" || (Sum{0, 1}).IsZero() || !(Sum{}).IsZero() {
		t.Errorf("Sum.String = %s, want both halves as 16 hex digits; or IsZero is wrong", s)
	}
}

// Concurrent calls of Add and Remove leave the digest of exactly the remaining elements.
func TestConcurrentDigestUpdates(t *testing.T) {
	d, one := New(1), New(1)
	var g sync.WaitGroup
	for w := range uint64(4) {
		g.Go(func() {
			for i := range uint64(1000) {
				d.Add(fmt.Sprint(i), cache.Stamp{Time: w})
				d.Root()
			}
			for i := range uint64(999) {
				d.Remove(fmt.Sprint(i), cache.Stamp{Time: w})
			}
		})
	}
	g.Wait()
	for w := range uint64(4) {
		one.Add("999", cache.Stamp{Time: w})
	}
	if d.Root() != one.Root() || !slices.Equal(sums(d), sums(one)) || !slices.Equal(d.Sketch(KeptLevel), one.Sketch(KeptLevel)) {
		t.Error("the digest differs from a digest of the remaining elements")
	}
	if New(1).BucketOf("a") == New(2).BucketOf("a") && New(1).BucketOf("b") == New(2).BucketOf("b") {
		t.Error("different seeds assign the same buckets")
	}
}

// Replace has the same effect on a digest as Remove followed by Add.
func TestReplace(t *testing.T) {
	a, b := New(7), New(7)
	for i := range 1000 {
		key := fmt.Sprint("k", i%50)
		old, now := cache.Stamp{Time: uint64(i), Node: 3}, cache.Stamp{Time: uint64(i + 50), Node: 4}
		a.Replace(key, old, now)
		b.Remove(key, old)
		b.Add(key, now)
	}
	if a.Root() != b.Root() || a.Root().IsZero() {
		t.Errorf("root after Replace = %v, want the non-zero root %v of Remove and Add", a.Root(), b.Root())
	}
	for i := range a.cells {
		if a.cells[i] != b.cells[i] {
			t.Fatalf("sketch cell %d differs between Replace and Remove with Add", i)
		}
	}
}

// The digest changes when two keys swap their stamps, or two stamps swap their nodes.
func TestDigestOfExchanges(t *testing.T) {
	sum := func(ka, kb string, a, b cache.Stamp) Sum {
		d := New(7)
		d.Add(ka, a)
		d.Add(kb, b)
		return d.Root()
	}
	rapid.Check(t, func(t *rapid.T) {
		stamp := rapid.Custom(func(t *rapid.T) cache.Stamp {
			return cache.Stamp{Time: rapid.Uint64Range(0, 3).Draw(t, "time"), Node: cache.NodeID(rapid.Uint64Range(0, 3).Draw(t, "node"))}
		})
		a, b := stamp.Draw(t, "a"), stamp.Draw(t, "b")
		if a == b {
			return
		}
		was := sum("a", "b", a, b)
		if sum("a", "b", b, a) == was {
			t.Fatalf("%v and %v exchanged: the digest is the same", a, b)
		}
		c, e := cache.Stamp{Time: a.Time, Node: b.Node}, cache.Stamp{Time: b.Time, Node: a.Node}
		if c != a && c != b && (sum("a", "b", c, e) == was || sum("a", "b", e, c) == was) {
			t.Fatalf("%v and %v have each other's node: the digest is the same", a, b)
		}
	})
}

// SPDX-License-Identifier: Apache-2.0

package fields

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"lateral/internal/base/cache"
)

// A life is one generation of a key: a removal or a string write, followed by a new hash. The hash's
// writers have seen the start of their generation, but may not have seen the start of the next.
type life struct {
	begins cache.Element // the tombstone or string; zero in the first generation
	hash   cache.Element // the initial hash, with a field that is never rewritten
}

// lives generates one to four generations of a key, ten milliseconds apart.
func lives(t *rapid.T) (all []life) {
	for i := range int64(rapid.IntRange(1, 4).Draw(t, "lives")) {
		var l life
		var h Hash
		h.Set("id", fmt.Sprint(i))
		l.hash = element(&h, at(10*i+1, 1))
		if i > 0 {
			l.begins = cache.Element{Key: "k", Stamp: at(10*i, 1), State: cache.Tombstone}
			if rapid.Bool().Draw(t, "text") {
				l.begins.State, l.begins.Value.Bytes = cache.Live, fmt.Sprint("text ", i)
			}
			joined, _ := Merge(l.begins, l.hash)
			l.hash.Value = joined.Value // a region merges a new hash with the key's previous state in the same way
		}
		all = append(all, l)
	}
	return all
}

// written returns the generation's hash after writer has set or removed random fields.
func (l *life) written(t *rapid.T, writer cache.NodeID) cache.Element {
	h, err := Decode(l.hash.Value.Bytes, l.hash.Stamp)
	if err != nil {
		t.Fatal(err)
	}
	when := l.hash.Stamp.UnixMilli() + rapid.Int64Range(1, 25).Draw(t, "later")
	for _, name := range rapid.SliceOfNDistinct(rapid.SampledFrom([]string{"a", "b", "c"}), 1, 3, rapid.ID).Draw(t, "fields") {
		h.Set(name, fmt.Sprint(when, writer))
		if rapid.IntRange(0, 3).Draw(t, "remove") == 0 {
			h.Remove(name, true)
		}
	}
	return element(&h, at(when, writer))
}

// content formats what replicas must agree on. For a hash, that is its fields and their tombstones.
// For other elements, it is the state, value and write stamp.
func content(t rapid.TB, e cache.Element) string {
	t.Helper()
	if !isHash(&e) {
		return fmt.Sprint(e.State, e.Value.Bytes, e.Written())
	}
	h, err := Decode(e.Value.Bytes, e.Stamp)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(h)
}

func join(a, b cache.Element) cache.Element {
	if b.Stamp.Before(a.Stamp) {
		a, b = b, a
	}
	if a.Stamp == b.Stamp {
		return a
	}
	joined, same := Merge(a, b)
	if !same && !b.Stamp.Before(joined.Stamp) {
		panic("a joined version is not newer")
	}
	return joined
}

// Merge is idempotent, commutative and associative. In any order and grouping, and with duplicates,
// the key's latest generation wins. The result has all fields written in that generation, or else the
// tombstone or string that started it.
func TestMergeLaws(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		all := lives(t)
		var versions, hashes []cache.Element
		last := -1 // rank of the winning version: 2 × its generation, plus 1 for a hash
		var want cache.Element
		for i := range rapid.IntRange(1, 6).Draw(t, "versions") {
			n := rapid.IntRange(0, len(all)-1).Draw(t, "life")
			l, rank := &all[n], 2*n+1
			e := l.hash
			switch what := rapid.IntRange(0, 4).Draw(t, "what"); {
			case what < 2 && n > 0:
				e, rank = l.begins, 2*n
			case what > 2:
				e = l.written(t, cache.NodeID(i+2))
			}
			versions = append(versions, e)
			if rank > last {
				last, want, hashes = rank, e, nil
			}
			if rank == last && rank%2 == 1 {
				hashes = append(hashes, e)
			}
		}
		if len(hashes) > 0 {
			want.Value, want.Stamp = union(t, hashes), cache.Stamp{}
		}
		got := slices.Clone(versions)
		for len(got) > 1 {
			i, j := rapid.IntRange(0, len(got)-1).Draw(t, "one"), rapid.IntRange(0, len(got)-1).Draw(t, "other")
			if i == j {
				continue
			}
			got[i] = join(got[i], got[j])
			if rapid.IntRange(0, 3).Draw(t, "again") > 0 { // otherwise keep the version, to merge it again
				got = slices.Delete(got, j, j+1)
			}
		}
		if a, b := content(t, got[0]), content(t, want); a != b {
			t.Fatalf("merged result = %s, want %s", a, b)
		}
	})
}

// union computes the expected merge of hashes of one generation, independently of Join.
func union(t *rapid.T, hashes []cache.Element) cache.Value {
	newest, floor := map[string]field{}, cache.Stamp{}
	for _, e := range hashes {
		h, err := Decode(e.Value.Bytes, e.Stamp)
		if err != nil {
			t.Fatal(err)
		}
		floor = h.floor
		for _, f := range h.fields {
			if newest[f.name].stamp.Before(f.stamp) {
				newest[f.name] = f
			}
		}
	}
	u := Hash{floor: floor}
	for _, name := range slices.Sorted(maps.Keys(newest)) {
		if u.fields = append(u.fields, newest[name]); !newest[name].gone {
			u.live++
		}
	}
	return u.value()
}

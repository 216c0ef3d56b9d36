// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

func namesOf(c *Collection) (names []string) {
	for m := range c.All() {
		names = append(names, strings.Clone(m.Name))
	}
	return names
}

// editFields writes and removes a few fields, some with long names, long values or TTLs. It returns their new order.
func editFields(e *Edit, rnd *rand.Rand, order []string) []string {
	for _, n := range rnd.Perm(40)[:1+rnd.IntN(6)] {
		name := fmt.Sprint(strings.Repeat("n", n/39*200), n)
		if rnd.IntN(3) == 0 {
			e.Remove(name)
			order = slices.DeleteFunc(order, func(other string) bool { return other == name })
			continue
		}
		added := e.SetUntil(name, strings.Repeat("v", []int{0, 3, 60, 5000}[rnd.IntN(4)]), int64(rnd.IntN(2))*(noDeadline-1))
		if added {
			order = append(order, name)
		}
	}
	return order
}

func TestSmallHashKeepsOrderOfInsertion(t *testing.T) {
	lab.Slow(t)
	rnd := rand.New(rand.NewPCG(1, 2))
	hash, replica := Empty(Hash).ForkPlain(), Empty(Hash).ForkPlain()
	var order []string
	for step := range 1000 {
		e, before := hash.Edit(), namesOf(hash)
		order = editFields(e, rnd, order)
		inverse, complete := e.AppendInverse(nil, math.MaxInt)
		hash = e.Result(hash)
		hash.Restamp(at(1))

		undone, loaded := hash.Fork(), Empty(Hash).ForkPlain()
		if err := undone.Replay(string(inverse)); err != nil || !complete || !slices.Equal(namesOf(undone), before) {
			t.Fatalf("step %d, undone: %q, want %q: %v", step, namesOf(undone), before, err)
		}
		replica.Replay(string(e.AppendOperations(nil)))
		for part := range hash.Operations(500) {
			loaded.Replay(part)
		}
		decoded := InOrder(hash.Whole().Value()).Held.(*Collection)
		for form, c := range map[string]*Collection{"writer": hash, "replica": replica, "loaded": loaded, "decoded": decoded,
			"copied": hash.Copy().Result(Empty(Hash))} {
			if !slices.Equal(namesOf(c), order) || !slices.Equal(visible(c), visible(hash.Versioned())) {
				t.Fatalf("step %d, %s: %q, want %q", step, form, namesOf(c), order)
			}
		}
	}
}

func TestFieldThatHadExpiredIsReplayedAtTheEnd(t *testing.T) {
	for now, want := range map[int64][]string{999: {"a", "b"}, 1000: {"b", "a"}} {
		e := Replace(Hash)
		e.SetUntil("a", "1", 1000)
		e.Set("b", "1")
		replica := e.Result(Empty(Hash))
		replica.Restamp(cache.StampAt(now, 1))
		replica.Replay(string(appendSet([]byte{byte(Hash)}, &Member{Name: "a"})))
		if got := namesOf(replica); !slices.Equal(got, want) {
			t.Errorf("at %d: %q, want %q", now, got, want)
		}
	}
}

// A hash switches from insertion order to hash order when its fields no longer fit in one B-tree
// leaf. AppendInverse must report that it cannot fully undo that edit, because the order is lost.
func TestHashIsSortedWhenItOutgrowsItsLeaf(t *testing.T) {
	for value, most := range map[string]int{"v": maxLeafMembers, strings.Repeat("v", 1000): 8} {
		hash := Empty(Hash).ForkPlain()
		for n := 1; n <= most+1; n++ {
			e := hash.Edit()
			e.Set(fmt.Sprint(n), value)
			_, complete := e.AppendInverse(nil, math.MaxInt)
			hash = e.Result(hash)
			if small := n <= most; hash.members.isUnsorted() != small || complete != small {
				t.Fatalf("%d fields of %d bytes: unsorted %v, inverse complete %v; want both %v", n, len(value), hash.members.isUnsorted(), complete, small)
			}
		}
		if !slices.Equal(namesOf(hash), namesOf(hash.Versioned())) {
			t.Errorf("fields of %d bytes are not in hash order", len(value))
		}
	}
}

// A scan returns all remaining fields even if the hash shrinks to a single leaf between calls.
func TestScanOfHashThatShrinks(t *testing.T) {
	hash := Empty(Hash).ForkPlain()
	for n := range 300 {
		hash.put(Member{Name: fmt.Sprint(n)})
	}
	found, cursor := hash.Scan(0, 150)
	small := Empty(Hash).ForkPlain()
	for n := range 50 {
		small.put(Member{Name: fmt.Sprint(n)})
	}
	rest, cursor := small.Scan(cursor, 1)
	found = slices.DeleteFunc(append(found, rest...), func(m Member) bool { return !small.Has(m.Name) })
	if len(found) != 50 || cursor != 0 {
		t.Errorf("scan returned %d fields and cursor %d, want 50 and 0", len(found), cursor)
	}
}

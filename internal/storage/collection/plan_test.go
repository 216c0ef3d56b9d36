// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

// randomDelta returns random writes and removals with stamps in [from, to). A member may appear more
// than once.
func randomDelta(random *rand.Rand, kind Kind, size, names, from, to int) *Delta {
	d := &Delta{header: header{kind: kind, born: at(1)}}
	for i := range size {
		value := ""
		if kind != Set {
			value = Score(float64(random.IntN(50)))
		}
		stamp := cache.Stamp{Time: uint64(from + random.IntN(to-from)), Node: cache.NodeID(i + 1)}
		d.add(newMember(strconv.Itoa(random.IntN(names)), value, stamp), random.IntN(2) == 0)
	}
	return d
}

// mergeSingly merges d into a copy of c one member at a time, ignoring any result precomputed by
// Delta.Plan.
func mergeSingly(c *Collection, d *Delta, now uint64) *Collection {
	c = c.Fork()
	if hasMembers := c.applyHeader(d); hasMembers {
		c.applyMembers(d, now)
	}
	return c
}

func difference(got, want *Collection) string {
	switch {
	case !balanced(got.members) || !balanced(got.index) || !balanced(got.removed[0].members):
		return "a tree is not balanced"
	case !slices.Equal(slices.Collect(got.members.all), slices.Collect(want.members.all)):
		return "the members differ"
	case !slices.Equal(slices.Collect(got.index.all), slices.Collect(want.index.all)):
		return "the order of scores differs"
	case got.bytes != want.bytes || got.checksum != want.checksum || got.header != want.header:
		return fmt.Sprintf("%d bytes, checksum %x, want %d, %x", got.bytes, got.checksum, want.bytes, want.checksum)
	}
	return ""
}

// lostTombstone describes a tombstone in want for which got has no equal or newer version. It returns
// "" if there is none.
func lostTombstone(got, want *Collection) string {
	for m := range want.removed[0].members.all {
		if !got.hasSameOrNewer(&m, false) {
			return "the tombstone of " + m.Name + " is lost"
		}
	}
	return ""
}

// Merging a delta with a precomputed plan gives the same result as merging it member by member, even
// if the collection changed after planning.
func TestPlannedMergeMatchesMemberwiseMerge(t *testing.T) {
	outcomes := map[string]int{}
	for seed := range lab.Count[uint64](12, 200) {
		random := rand.New(rand.NewPCG(seed, 1))
		kind := []Kind{Set, SortedSet, List}[seed%3]
		snapshot := mergeSingly(Empty(kind), randomDelta(random, kind, 3000*int(seed/4%3), 4000, 10, 100), 100)
		d := randomDelta(random, kind, 3000, 4000, 50+random.IntN(2)*100, 200)
		if random.IntN(3) == 0 {
			d.cleared = at(40 + random.IntN(100))
		}

		d.Plan(snapshot, 200)
		current := snapshot
		meanwhile := []string{"nothing", "writes", "purged writes", "a cut"}[seed%4]
		switch meanwhile {
		case "writes":
			current = snapshot.Merge(randomDelta(random, kind, 40, 4000, 150, 300), 300)
		case "purged writes":
			current = purged(snapshot.Merge(randomDelta(random, kind, 40, 4000, 150, 300), 300), 300, 0)
		case "a cut":
			current = snapshot.Cut(at(170))
		}
		got, want := current.Merge(d, 300), mergeSingly(current, d, 300)
		if diff := cmp.Or(difference(got, want), lostTombstone(got, want)); diff != "" {
			t.Errorf("seed %d, with a plan and %s: %s", seed, meanwhile, diff)
		}
		outcomes[fmt.Sprint(meanwhile, " ", d.plan == nil)]++
	}
	for _, outcome := range []string{"nothing true", "writes true", "purged writes false", "a cut false"} {
		if outcomes[outcome] == 0 {
			t.Errorf("outcomes (intervening change, plan used) = %v, want at least one %q", outcomes, outcome)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"math/rand/v2"
	"slices"
	"testing"

	"lateral/internal/base/cache"
)

var someWords = [][]byte{[]byte("f"), []byte("v")}

// The stream state begins with the last ID, which is all that the earliest stored states have.
func TestStreamStateOfAnEarlierRelease(t *testing.T) {
	c, _ := apply(Empty(Stream), at(1), func(e *Edit) {
		e.Append(ID{1, 0}, someWords)
		e.Append(ID{2, 0}, someWords)
		e.Set("", string(ID{7, 0}.appendBinary(nil)))
	})
	c, _ = apply(c, at(2), func(e *Edit) { e.Append(ID{8, 0}, someWords) })
	if got, want := c.StreamState(), (StreamState{LastID: ID{8, 0}, Added: 3}); got != want {
		t.Errorf("state %v, want %v", got, want)
	}
	if value, _ := c.Get(""); parseID(value) != (ID{8, 0}) || c.Len() != 4 || c.HasGroups() {
		t.Errorf("state %q among %d members does not begin with the last ID", value, c.Len())
	}
}

var (
	testGroups    = []string{"", "g", "gg", "h"}
	testConsumers = []string{"", "ann", "anne", "bob"}
)

// changeGroups makes one random change to a stream or its consumer groups. A few changes add 1024
// pending entries.
func changeGroups(random *rand.Rand, e *Edit) {
	group, consumer := testGroups[random.IntN(4)], testConsumers[random.IntN(4)]
	id := ID{uint64(random.IntN(3)), uint64(1 + random.IntN(500))}
	switch n := random.IntN(100); {
	case n < 2:
		for seq := range uint64(1024) {
			e.SetPending(group, Pending{ID: ID{1, 1 + seq}, Consumer: consumer})
		}
	case n < 4:
		e.RemoveGroup(group)
	case n < 10:
		e.RemoveConsumer(group, consumer)
	case n < 20:
		e.SetGroup(Group{Name: group})
		e.SetConsumer(group, Consumer{Name: consumer})
	case n < 30:
		e.Append(id, someWords)
	case n < 50:
		e.RemovePending(group, id)
	default:
		e.SetPending(group, Pending{ID: id, Consumer: consumer})
	}
}

// checkOwners checks that the index of pending entries by consumer agrees with each group's pending
// list.
func checkOwners(t *testing.T, c *Collection) {
	t.Helper()
	for _, group := range testGroups {
		all, counted := slices.Collect(c.Pending(group).All()), 0
		for _, consumer := range c.Consumers(group) {
			want := slices.DeleteFunc(slices.Clone(all), func(p Pending) bool { return p.Consumer != consumer.Name })
			owned := c.PendingOf(group, consumer.Name)
			if got := slices.Collect(owned.All()); !slices.Equal(got, want) {
				t.Fatalf("%q of %q has %d pending entries, want %d", consumer.Name, group, len(got), len(want))
			}
			if len(want) > 1 && (owned.From(want[1].ID, false).At(0) != want[1] || owned.From(want[1].ID, true).Len() != len(want)-2) {
				t.Fatalf("%q of %q: From misses %v", consumer.Name, group, want[1].ID)
			}
			counted += consumer.Pending
		}
		if counted != len(all) {
			t.Fatalf("the consumers of %q own %d of %d pending entries", group, counted, len(all))
		}
	}
}

func TestGroupsOfTwoWritersMerge(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	replicas := [2]*Collection{Empty(Stream), Empty(Stream)}
	for step := 1; step <= 240; step++ {
		i := random.IntN(2)
		stamp := cache.Stamp{Time: uint64(step), Node: cache.NodeID(1 + i)}
		replicas[i], _ = apply(replicas[i], stamp, func(e *Edit) { changeGroups(random, e) })
		if step%30 != 0 {
			continue
		}
		checkOwners(t, replicas[i])
		other, err := Decode(replicas[1].Encode())
		if err != nil {
			t.Fatal(err)
		}
		replicas = [2]*Collection{replicas[0].Merge(other, stamp.Time), replicas[1].Merge(replicas[0].Whole(), stamp.Time)}
		if replicas[0].Checksum() != replicas[1].Checksum() {
			t.Fatalf("the replicas differ after step %d", step)
		}
		for _, c := range replicas {
			checkOwners(t, c)
			for m := range c.Range(c.Len()-c.Entries(), c.Len(), false) {
				if _, words := m.Entry(); len(words) != 2 {
					t.Fatalf("member %q is listed as a stream entry, but is not one", m.Name)
				}
			}
		}
	}
}

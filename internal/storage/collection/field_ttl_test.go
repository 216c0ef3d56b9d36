// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"lateral/cache"
	"lateral/fields"
)

// lives returns the value and the deadline of each field.
func lives(c *Collection) map[string]string {
	all := map[string]string{}
	for m := range c.All() {
		all[m.Name] = fmt.Sprint(m.Value, "@", m.Deadline())
	}
	return all
}

// checkDeadlines compares the second tree and the counters with the members.
func checkDeadlines(t testing.TB, c *Collection) {
	t.Helper()
	var timed, bytes int
	var next int64
	for m := range c.All() {
		bytes += Hash.size(&m)
		if !m.timed() {
			continue
		}
		timed++
		if indexed, _ := c.index.find(&m); indexed.expiry != m.expiry {
			t.Fatalf("%q is not under its deadline", m.Name)
		}
		if m.Deadline() != 0 && (next == 0 || m.Deadline() < next) {
			next = m.Deadline()
		}
	}
	if timed != c.TTLs() || next != c.NextDeadline() || bytes != c.bytes || !balanced(c.index) {
		t.Fatalf("%d lifetimes, the next at %d, %d bytes; want %d, %d, %d", c.TTLs(), c.NextDeadline(), c.bytes, timed, next, bytes)
	}
}

func decoded(t testing.TB, encoded string) *Delta {
	t.Helper()
	d, err := Decode(encoded)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func expire(c *Collection, now int64) *Collection { return c.Merge(c.Expiry(now, c.Len()), 1) }

func randomFieldChange(random *rand.Rand, e *Edit, now int64) {
	name, value, deadline := strconv.Itoa(random.IntN(6)), strconv.Itoa(random.IntN(100)), now+1+random.Int64N(12)
	switch random.IntN(7) {
	case 0:
		e.Set(name, value)
	case 1:
		e.Remove(name)
	case 2:
		e.Rewrite(name, value)
	case 3:
		e.SetDeadline(name, 0)
	case 4:
		e.SetUntil(name, value, deadline)
	default:
		e.SetDeadline(name, deadline)
	}
}

// Replicas with skewed clocks change and expire fields, and get each other's deltas in any order, twice,
// or as a whole. They end with what one gets that merges all deltas and expires nothing before the end.
func TestFieldTTLsConverge(t *testing.T) {
	const steps = 60
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 1))
		replicas := []*Collection{Empty(Hash), Empty(Hash), Empty(Hash)}
		var log []string
		for now := int64(1); now <= steps; now++ {
			i := random.IntN(len(replicas))
			c := expire(replicas[i], now+int64(3*i))
			switch choice := random.IntN(8); {
			case choice == 0:
				c = c.Merge(decoded(t, replicas[random.IntN(len(replicas))].Encode()), 1)
			case choice < 4 && len(log) > 0:
				c = c.Merge(decoded(t, log[random.IntN(len(log))]), 1)
			default:
				c = c.Fork()
				var e Edit
				for n := range 2 { // the second may overwrite in place
					e.Begin(c)
					randomFieldChange(random, &e, now)
					randomFieldChange(random, &e, now)
					d := e.Commit(c, cache.Stamp{Time: uint64(2*now) + uint64(n), Node: cache.NodeID(i + 1)}, 0)
					log = append(log, d.Encode())
					c.Apply(d, 1)
					if c.Len() != e.Len() || c.bytes != e.bytes {
						t.Fatalf("seed %d: the edit counts %d fields of %d bytes, the result has %d of %d", seed, e.Len(), e.bytes, c.Len(), c.bytes)
					}
				}
			}
			checkDeadlines(t, c)
			replicas[i] = c
		}
		const end = steps + 6 // of the fastest clock
		want := Empty(Hash)
		for _, encoded := range log {
			want = want.Merge(decoded(t, encoded), 1)
		}
		want = expire(want, end)
		for i, c := range replicas {
			for _, n := range random.Perm(len(log)) {
				c = expire(c.Merge(decoded(t, log[n]), 1), end)
			}
			if !maps.Equal(lives(c), lives(want)) || c.Checksum() != want.Checksum() {
				t.Fatalf("seed %d: replica %d has %v, want %v", seed, i, lives(c), lives(want))
			}
		}
	}
}

func TestConcurrentChangesOfAField(t *testing.T) {
	base, _ := apply(Empty(Hash), at(1), func(e *Edit) { e.SetUntil("f", "old", 100) })
	_, prolong := apply(base, at(3), func(e *Edit) { e.SetDeadline("f", 200) })
	_, write := apply(base, at(2), func(e *Edit) { e.Set("f", "new") })
	_, remove := apply(base, at(2), func(e *Edit) { e.Remove("f") })
	for want, other := range map[string]*Delta{"new@0": write, "": remove, "old@200": base.Expiry(100, 1)} {
		for _, order := range [][]*Delta{{prolong, other}, {other, prolong}} {
			if got := lives(base.Merge(order[0], 1).Merge(order[1], 1))["f"]; got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	}
}

func TestManyFieldsExpireAtOnce(t *testing.T) {
	const n = 3 * 1024
	c, _ := apply(Empty(Hash), at(1), func(e *Edit) {
		for i := range n {
			e.SetUntil(strconv.Itoa(i), "v", int64(i%3)*100)
		}
	})
	checkDeadlines(t, c)
	if some := c.Merge(c.Expiry(100, 10), 1); some.Len() != n-10 {
		t.Errorf("%d fields are left after an expiry of ten", some.Len())
	}
	rest := expire(c, 199)
	checkDeadlines(t, rest)
	if rest.Len() != 2*1024 || rest.NextDeadline() != 200 || rest.Over(200) || c.Len() != n {
		t.Errorf("%d fields are left, the next until %d", rest.Len(), rest.NextDeadline())
	}
}

func TestEarlierProgramsGetNoExpiringField(t *testing.T) {
	earlier, _ := apply(Empty(Hash), at(1), func(e *Edit) { e.Set("plain", "1"); e.Set("timed", "stale") })
	c, _ := apply(earlier, at(2), func(e *Edit) { e.SetUntil("timed", "2", 100); e.SetUntil("persisted", "3", 100) })
	c, _ = apply(c, at(3), func(e *Edit) { e.SetDeadline("persisted", 0) })
	basic, err := WithoutExtensions(c.Encode())
	if err != nil || HasExtensions(basic) || !HasExtensions(c.Encode()) {
		t.Fatalf("%q: %v", basic, err)
	}
	earlier = earlier.Merge(decoded(t, basic), 1)
	if got, want := lives(earlier), map[string]string{"plain": "1@0", "persisted": "3@0"}; !maps.Equal(got, want) {
		t.Errorf("it has %v, want %v", got, want)
	}
	if back := c.Merge(earlier.Whole(), 1); back.Checksum() != c.Checksum() {
		t.Errorf("its copy turns %v into %v", lives(c), lives(back))
	}
	if _, ok := Flatten(cache.Element{Value: c.Value()}); ok {
		t.Error("the hash has a flat version")
	}
}

func TestFlatHashThatIsPutBackKeepsTTLs(t *testing.T) {
	c, _ := apply(Empty(Hash), at(1), func(e *Edit) { e.SetUntil("kept", "1", 100); e.SetUntil("changed", "2", 100) })
	h, err := fields.Decode(Export(c.Value()).Bytes, at(1))
	if err != nil {
		t.Fatal(err)
	}
	h.Set("changed", "3")
	got := c.KeepingTTLs(h.Value()).Held.(*Edit).Commit(c, at(2), 0).Collect()
	if want := map[string]string{"kept": "1@100", "changed": "3@0"}; !maps.Equal(lives(got), want) {
		t.Errorf("got %v, want %v", lives(got), want)
	}
}

// FuzzTTLs checks that what reads an encoding without decoding it agrees with Decode.
func FuzzTTLs(f *testing.F) {
	c, _ := apply(Empty(Hash), at(1), func(e *Edit) { e.SetUntil("a", "1", 10); e.SetUntil("b", "2", 20) })
	f.Add(c.Encode(), int64(20))
	c, _ = apply(c, at(2), func(e *Edit) { e.Set("c", "3"); e.SetDeadline("b", 0) })
	f.Add(c.Encode(), int64(10))
	f.Add(expire(c, 10).Encode(), int64(1))
	f.Fuzz(func(t *testing.T, encoded string, now int64) {
		now &= noDeadline >> 1
		e := cache.Element{Value: cache.Value{Bytes: encoded, Form: cache.FormCollection}}
		over := Over(&e.Value, now)
		exists := DropExpired(&e, now)
		basic, err := WithoutExtensions(encoded)
		if err != nil {
			return
		}
		if HasExtensions(basic) {
			t.Fatalf("%q has extensions", basic)
		}
		c := decoded(t, encoded).Collect()
		if c.Kind() != Hash {
			return
		}
		checkDeadlines(t, c)
		if again := decoded(t, c.Encode()).Collect(); !maps.Equal(lives(again), lives(c)) || again.Checksum() != c.Checksum() {
			t.Fatalf("%v is %v after encoding", lives(c), lives(again))
		}
		left, err := Of(e.Value, cache.Stamp{})
		if err != nil || slices.ContainsFunc(slices.Collect(left.All()), func(m Member) bool { return m.Deadline() != 0 && m.Deadline() <= now }) {
			t.Fatalf("at %d there is %v: %v", now, lives(left), err)
		}
		if exists == c.Over(now) || (over && left.Len() > 0) {
			t.Fatalf("at %d, of %v: exists is %t, and over %t", now, lives(c), exists, over)
		}
	})
}

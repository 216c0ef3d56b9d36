// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/base/fields"
)

// fieldTTLs maps each field of a hash to "value@deadline".
func fieldTTLs(c *Collection) map[string]string {
	all := map[string]string{}
	for m := range c.All() {
		all[m.Name] = fmt.Sprint(m.Value, "@", m.Deadline())
	}
	return all
}

// checkDeadlines checks that a hash's deadline index and counters agree with its members.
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
			t.Fatalf("field %q is not indexed under its deadline", m.Name)
		}
		if m.Deadline() != 0 && (next == 0 || m.Deadline() < next) {
			next = m.Deadline()
		}
	}
	if timed != c.index.len() || next != c.NextDeadline() || bytes != c.bytes || !balanced(c.index) {
		t.Fatalf("%d TTLs, next deadline %d, %d bytes; want %d, %d, %d", c.index.len(), c.NextDeadline(), c.bytes, timed, next, bytes)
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

// Replicas with skewed clocks change and expire fields, and exchange deltas and full states in any
// order, with duplicates. They must converge to the result of merging all deltas first and expiring
// fields only at the end.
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
				for n := range 2 { // the second edit may overwrite in place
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
		const end = steps + 6 // the final time on the fastest clock
		want := Empty(Hash)
		for _, encoded := range log {
			want = want.Merge(decoded(t, encoded), 1)
		}
		want = expire(want, end)
		for i, c := range replicas {
			for _, n := range random.Perm(len(log)) {
				c = expire(c.Merge(decoded(t, log[n]), 1), end)
			}
			if !maps.Equal(fieldTTLs(c), fieldTTLs(want)) || c.Checksum() != want.Checksum() {
				t.Fatalf("seed %d: replica %d has %v, want %v", seed, i, fieldTTLs(c), fieldTTLs(want))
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
			if got := fieldTTLs(base.Merge(order[0], 1).Merge(order[1], 1))["f"]; got != want {
				t.Errorf("field after merging = %q, want %q", got, want)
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
		t.Errorf("%d fields are left after expiring ten, want %d", some.Len(), n-10)
	}
	rest := expire(c, 199)
	checkDeadlines(t, rest)
	if rest.Len() != 2*1024 || rest.NextDeadline() != 200 || rest.Over(200) || c.Len() != n {
		t.Errorf("%d fields are left with next deadline %d, want 2048 and 200, and an unchanged original", rest.Len(), rest.NextDeadline())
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
	if want := map[string]string{"kept": "1@100", "changed": "3@0"}; !maps.Equal(fieldTTLs(got), want) {
		t.Errorf("got %v, want %v", fieldTTLs(got), want)
	}
}

// FuzzTTLs feeds arbitrary encoded hashes to the field TTL functions.
// TTLs must survive re-encoding, and DropExpired must leave no expired field. Over
// may return true only if no field remains.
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
		if _, err := Decode(encoded); err != nil {
			return
		}
		c := decoded(t, encoded).Collect()
		if c.Kind() != Hash {
			return
		}
		checkDeadlines(t, c)
		if again := decoded(t, c.Encode()).Collect(); !maps.Equal(fieldTTLs(again), fieldTTLs(c)) || again.Checksum() != c.Checksum() {
			t.Fatalf("%v is %v after encoding", fieldTTLs(c), fieldTTLs(again))
		}
		left, err := Of(e.Value, cache.Stamp{})
		if err != nil || slices.ContainsFunc(slices.Collect(left.All()), func(m Member) bool { return m.Deadline() != 0 && m.Deadline() <= now }) {
			t.Fatalf("DropExpired at %d left %v, %v; want no expired fields", now, fieldTTLs(left), err)
		}
		if exists == c.Over(now) || (over && left.Len() > 0) {
			t.Fatalf("at %d, hash %v disagrees with DropExpired = %t or Over = %t", now, fieldTTLs(c), exists, over)
		}
	})
}

// SPDX-License-Identifier: Apache-2.0

package script

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
)

// After random writes, a table has the same entries as a Go map. Its length n is a Lua border: t[n+1] is nil, and
// t[n] is not, unless n is 0.
func TestTableAsMap(t *testing.T) {
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 0))
		subject, model := new(table).init(random.IntN(5), random.IntN(12)), map[value]value{}
		for step := range 600 {
			n := random.IntN(2 + int(seed))
			keys := []value{number(n), number(subject.length() + 1), number(subject.length()), str(strconv.Itoa(n)), number(-float64(n) / 2), boolean(n > 3)}
			key, v := keys[random.IntN(len(keys))], number(step)
			model[key] = v
			if random.IntN(4) < step/100%4 { // the table alternately grows and shrinks
				v = value{}
				delete(model, key)
			}
			subject.set(key, v)
			if seed%2 == 0 {
				subject.next(keys[random.IntN(len(keys))]) // start a traversal and abandon it
			}
			for _, k := range keys {
				if subject.get(k) != model[k] {
					t.Fatalf("seed %d, step %d: wrong value for %s", seed, step, describe(k))
				}
			}
			if last := subject.length(); (last > 0 && model[number(last)].isNil()) || !model[number(last+1)].isNil() {
				t.Fatalf("seed %d, step %d: length = %d, which is not a border", seed, step, last)
			}
		}
		if !maps.Equal(maps.Collect(subject.all), model) {
			t.Fatalf("seed %d: the entries from all differ from the model", seed)
		}
		drained := map[value]value{}
		for e, _ := subject.next(value{}); !e.key.isNil(); e, _ = subject.next(e.key) {
			drained[e.key] = e.value
			subject.set(e.key, value{})
		}
		if !maps.Equal(drained, model) {
			t.Fatalf("seed %d: the entries from next, with deletion during traversal, differ from the model", seed)
		}
	}
}

// A table that is used as a queue frees the slots of removed keys.
func TestQueueStaysSmall(t *testing.T) {
	const waiting = 63
	queue := new(table).init(0, 0)
	for i := 1; i < 10_000; i++ {
		queue.setItem(i, number(i))
		queue.setItem(i-waiting, value{})
	}
	if slots := cap(queue.array.head) + cap(queue.entries.head); slots > 4*waiting {
		t.Errorf("%d slots for %d items, want at most 4 per item", slots, waiting)
	}
}

// A paged array matches a plain slice after appends, truncations and shifts near page boundaries.
func TestPagedAsSlice(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	position := func() int { return (1+random.IntN(8))*pageSize + random.IntN(3) - 1 }
	var subject paged[int]
	var model []int
	for step := range 300 {
		size := position()
		for len(model) < size {
			v := random.Int()
			model = append(model, v)
			subject.add(v)
		}
		model = model[:size]
		subject.truncate(size)
		to := min(position(), size-1)
		from := min(position(), to)
		if step%2 == 0 {
			subject.shiftUp(from, to)
			copy(model[from+1:], model[from:to])
		} else {
			subject.shiftDown(from, to)
			copy(model[from-1:], model[from:to])
		}
		got := make([]int, subject.len())
		for i := range got {
			got[i] = *subject.at(i)
		}
		if !slices.Equal(got, model) {
			t.Fatalf("step %d: wrong items after moving [%d, %d) of %d", step, from, to, size)
		}
	}
}

// TestRenamingDuringTraversal: a loop that replaces each key by another visits every original once.
func TestRenamingDuringTraversal(t *testing.T) {
	for _, key := range []string{"i", "'k' .. i"} {
		got := run(t, `for size = 1, 70 do
			local t, visits = {}, 0
			for i = 1, size do t[`+key+`] = true end
			for k, original in pairs(t) do
				if original then t[k] = nil t['new' .. k] = false visits = visits + 1 end
			end
			if visits ~= size then return size end
		end return 0`, "")
		if got != ":0\r\n" {
			t.Errorf("keys %s: first size with a wrong visit count = %q, want :0 for none", key, got)
		}
	}
}

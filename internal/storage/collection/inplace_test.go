// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"lateral/internal/testutil/lab"
)

// In-place edits give the same result as copying edits and do not affect snapshots. A replica that
// applies the encoded deltas gets the same result too.
func TestEditsInPlace(t *testing.T) {
	lab.Slow(t)
	lab.Sequential(t)
	for _, names := range []int{60, 2500} {
		rnd, time := rand.New(rand.NewPCG(1, 2)), 1
		model, _ := apply(Empty(SortedSet), at(time), func(e *Edit) {
			for i := range names + 1 { // the extra member is never removed
				e.Set(strconv.Itoa(i), Score(0))
			}
		})
		c, replica, snapshot, encoded := model.Fork(), model.Fork(), model, model.Encode()
		var edit Edit

		for round := range 400 {
			some := make([]string, WarmAtOnce)
			for i := range some {
				some[i] = strconv.Itoa(rnd.IntN(names))
			}
			if c.Cold() {
				c.Warm(some)
			}
			for i, name := range some {
				score, removes := Score(float64(rnd.IntN(50))), rnd.IntN(10) < 1+round/5%2*7
				change := func(e *Edit) {
					if !removes || !e.Remove(name) && i%8 == 0 {
						e.Set(name, score)
					}
				}
				time++
				model, _ = apply(model, at(time), change)

				edit.Begin(c)
				change(&edit)
				d := edit.Commit(c, at(time), 0)
				c.Apply(d, uint64(time))
				sent, err := Decode(d.Encode())
				if err != nil {
					t.Fatal(err)
				}
				edit.End()
				replica.Apply(sent, uint64(time))
			}
			for _, got := range []*Collection{c, replica} {
				if got.Checksum() != model.Checksum() || !balanced(got.members) || !balanced(got.index) ||
					!slices.EqualFunc(slices.Collect(got.All()), slices.Collect(model.All()), func(a, b Member) bool { return a == b }) {
					t.Fatalf("%d names, round %d: collection differs from the model (on the replica: %v)", names, round, got == replica)
				}
			}
			if round%25 == 0 {
				if snapshot.Encode() != encoded || c.Encode() != model.Encode() {
					t.Fatalf("%d names, round %d: a snapshot or a tombstone has changed", names, round)
				}
				snapshot, encoded, c = c, c.Encode(), c.Fork()
			}
		}
	}
}

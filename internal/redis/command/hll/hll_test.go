// SPDX-License-Identifier: Apache-2.0

package hll

import (
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
)

func numbers(from, to int) (elements [][]byte) {
	for i := from; i < to; i++ {
		elements = append(elements, []byte(strconv.Itoa(i)))
	}
	return elements
}

func sketchOf(t testing.TB, from, to int) string {
	t.Helper()
	sketch, _, err := Add([]byte(Empty), numbers(from, to))
	if err != nil {
		t.Fatal(err)
	}
	return string(sketch)
}

func unionOf(t testing.TB, sketches ...string) *Union {
	t.Helper()
	var u Union
	for _, s := range sketches {
		if err := u.Add(s); err != nil {
			t.Fatal(err)
		}
	}
	return &u
}

func TestEstimateIsWithinThreeStandardErrors(t *testing.T) {
	lab.Sequential(t)
	for _, n := range []int{0, 1, 10, 1000, 5000, 50_000, 200_000} {
		sketch := sketchOf(t, 0, n)
		got, err := Estimate(sketch)
		if err != nil || math.Abs(float64(got)-float64(n)) > 3*0.0081*float64(n) {
			t.Errorf("%d elements: %d, %v", n, got, err)
		}
		if again, _ := Estimate(sketch); again != got || unionOf(t, sketch).Estimate() != got {
			t.Errorf("%d elements: the estimates differ", n)
		}
		if IsDense(sketch) != (n > 1000) {
			t.Errorf("%d elements: %d bytes", n, len(sketch))
		}
	}
}

func TestUnionEqualsTheSketchOfAllElements(t *testing.T) {
	lab.Sequential(t)
	for _, n := range []int{10, 500, 1200, 20_000} {
		merged := string(unionOf(t, sketchOf(t, 0, n), sketchOf(t, n/2, 2*n), Empty).Sketch())
		if want := sketchOf(t, 0, 2*n); merged != want {
			t.Errorf("%d elements: %d bytes differ from %d", 2*n, len(merged), len(want))
		}
	}
}

// Few registers and ranks make runs that are split and joined. Some ranks need the dense encoding.
func TestRegistersKeepTheHighestRank(t *testing.T) {
	lab.Sequential(t)
	random := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		sketch, want := []byte(Empty), map[int]uint8{}
		for range 40 {
			index := []int{0, 130, 9000, registers - 8}[random.IntN(4)] + random.IntN(8)
			rank := uint8(1 + random.IntN(2))
			if random.IntN(100) == 0 {
				rank = uint8(maxSparseValue + random.IntN(2))
			}
			next, raised, err := raise(sketch, index, rank)
			if err != nil || raised != (rank > want[index]) {
				t.Fatalf("raising %d from %d to %d: %v, %v", index, want[index], rank, raised, err)
			}
			sketch, want[index] = next, max(want[index], rank)
		}
		var model Union
		for index, rank := range want {
			raiseDense(model.body[:], index, rank)
		}
		if unionOf(t, string(sketch)).body != model.body {
			t.Fatalf("%.80q does not have %v", sketch, want)
		}
	}
}

// Every pair of values meets at every position of a block.
func TestMergeTakesTheLargerRegister(t *testing.T) {
	lab.Sequential(t)
	const values, positions = registerMask + 1, 32
	random := rand.New(rand.NewPCG(1, 2))
	for round := range values * values * positions / registers {
		var a, b, want Union
		for position := range positions {
			for block, shuffled := range random.Perm(registers / positions) {
				pair, index := round*registers/positions+shuffled, block*positions+position
				raiseDense(a.body[:], index, uint8(pair%values))
				raiseDense(b.body[:], index, uint8(pair/values))
				raiseDense(want.body[:], index, uint8(max(pair%values, pair/values)))
			}
		}
		for _, order := range [][2]*Union{{&a, &b}, {&b, &a}} {
			merged, other := order[0].encodeDense(), string(order[1].encodeDense())
			if !Merge(merged, other) || Merge(merged, other) || string(merged) != string(want.encodeDense()) {
				t.Fatalf("round %d", round)
			}
		}
	}
}

func TestInvalidStrings(t *testing.T) {
	for sketch, want := range map[string]error{
		"":                            ErrNoSketch,
		"HYLL\x01":                    ErrNoSketch,
		"HYLL\x02" + Empty[5:]:        ErrNoSketch,
		denseHeader + "short":         ErrNoSketch,
		sparseHeader:                  ErrCorrupt,
		sparseHeader + "\x7f":         ErrCorrupt,
		sparseHeader + "\x7f\xfe":     ErrCorrupt,
		sparseHeader + "\x7f\xfe\x81": ErrCorrupt,
		Empty + "\x40":                ErrCorrupt,
		Empty + "\x00":                ErrCorrupt,
	} {
		_, err := Estimate(sketch)
		if merged := new(Union).Add(sketch); err != want || merged != want {
			t.Errorf("%q: %v and %v, want %v", sketch, err, merged, want)
		}
	}
}

func TestSaturatedSketch(t *testing.T) {
	var u Union
	for index := range registers {
		raiseDense(u.body[:], index, maxRank)
	}
	if got := u.Estimate(); got != math.MaxInt64 {
		t.Errorf("estimate %d", got)
	}
}

// Any string is refused or read. A valid sketch stays valid, and has the elements that were added.
func FuzzSketch(f *testing.F) {
	for _, n := range []int{0, 3, 1650, 3000} {
		f.Add(sketchOf(f, 0, n), "a b c")
	}
	f.Add(Empty+"\x40", "")
	f.Fuzz(func(t *testing.T, sketch, words string) {
		var elements [][]byte
		for word := range strings.SplitSeq(words, " ") {
			elements = append(elements, []byte(word))
		}
		var before Union
		invalid := before.Add(sketch)
		if err := Validate(sketch); err != invalid {
			t.Fatalf("%v, but %v", err, invalid)
		}
		had := Has(sketch, elements)
		_, uncounted := Estimate(sketch)
		next, changed, err := Add([]byte(sketch), elements)
		if invalid != nil {
			return
		}
		if uncounted != nil || err != nil || changed == had || !Has(string(next), elements) {
			t.Fatalf("errors %v, %v; changed %v, had %v", uncounted, err, changed, had)
		}
		after := unionOf(t, string(next))
		if unionOf(t, string(after.Sketch()), sketch).body != after.body {
			t.Fatal("a register has fallen")
		}
	})
}

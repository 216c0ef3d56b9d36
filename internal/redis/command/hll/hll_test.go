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
			t.Errorf("Estimate of %d elements = %d, %v; want within three standard errors", n, got, err)
		}
		if again, _ := Estimate(sketch); again != got || unionOf(t, sketch).Estimate() != got {
			t.Errorf("%d elements: the estimates differ", n)
		}
		if IsDense(sketch) != (n > 1000) {
			t.Errorf("sketch of %d elements has %d bytes, want the dense encoding only above 1000 elements", n, len(sketch))
		}
	}
}

func TestUnionEqualsTheSketchOfAllElements(t *testing.T) {
	lab.Sequential(t)
	for _, n := range []int{10, 500, 1200, 20_000} {
		merged := string(unionOf(t, sketchOf(t, 0, n), sketchOf(t, n/2, 2*n), Empty).Sketch())
		if want := sketchOf(t, 0, 2*n); merged != want {
			t.Errorf("union of %d elements (%d bytes) differs from the directly built sketch (%d bytes)", 2*n, len(merged), len(want))
		}
	}
}

// Each register keeps its highest rank. Using few registers and ranks makes sparse runs split and merge, and
// occasional high ranks force the dense encoding.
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
				t.Fatalf("raising register %d from %d to %d = %v, %v; want true only for a higher rank", index, want[index], rank, raised, err)
			}
			sketch, want[index] = next, max(want[index], rank)
		}
		var model Union
		for index, rank := range want {
			raiseDense(model.body[:], index, rank)
		}
		if unionOf(t, string(sketch)).body != model.body {
			t.Fatalf("sketch = %.80q, want the registers %v", sketch, want)
		}
	}
}

// Merge keeps the larger register, for every pair of values at every position in a block.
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
				t.Fatalf("round %d: want Merge to keep the larger registers, and to report a change only the first time", round)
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
			t.Errorf("%q: Estimate and Union.Add returned %v and %v, want %v", sketch, err, merged, want)
		}
	}
}

func TestSaturatedSketch(t *testing.T) {
	var u Union
	for index := range registers {
		raiseDense(u.body[:], index, maxRank)
	}
	if got := u.Estimate(); got != math.MaxInt64 {
		t.Errorf("Estimate = %d, want MaxInt64", got)
	}
}

// No input causes a panic. After Add, a valid sketch is still valid and contains the added elements.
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
			t.Fatalf("Validate = %v, want %v as from Union.Add", err, invalid)
		}
		had := Has(sketch, elements)
		_, uncounted := Estimate(sketch)
		next, changed, err := Add([]byte(sketch), elements)
		if invalid != nil {
			return
		}
		if uncounted != nil || err != nil || changed == had || !Has(string(next), elements) {
			t.Fatalf("Estimate error %v, Add error %v, changed %v, had %v; want no errors, changed != had, and the elements present", uncounted, err, changed, had)
		}
		after := unionOf(t, string(next))
		if unionOf(t, string(after.Sketch()), sketch).body != after.body {
			t.Fatal("Add decreased a register")
		}
	})
}

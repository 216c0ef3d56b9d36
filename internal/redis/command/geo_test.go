// SPDX-License-Identifier: Apache-2.0

//go:build ci

package command

import (
	"math"
	"math/rand/v2"
	"strconv"
	"testing"
)

func TestAppendDecimalsAsStrconv(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	numbers := []float64{0, 1, -180, 1.99999, 9.99995, 1.03125, 1.09375, 1 << 63, math.Nextafter(2, 0)}
	for range 5000 {
		numbers = append(numbers, random.NormFloat64()*math.Pow10(random.IntN(10)))
	}
	for _, f := range numbers {
		for _, decimals := range []int{4, 17} {
			if got, want := string(appendDecimals(nil, f, decimals)), strconv.FormatFloat(f, 'f', decimals, 64); got != want {
				t.Fatalf("appendDecimals = %s, want %s", got, want)
			}
		}
	}
}

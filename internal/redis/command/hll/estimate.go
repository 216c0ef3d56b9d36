// SPDX-License-Identifier: Apache-2.0

package hll

import (
	"encoding/binary"
	"hash/maphash"
	"math"
	"sync/atomic"
)

// Estimate returns about how many distinct elements a sketch has.
func Estimate(sketch string) (int64, error) {
	if err := Check(sketch); err != nil {
		return 0, err
	}
	if sketch[headerSize-1]&staleBit == 0 { // Redis has counted it
		return int64(binary.LittleEndian.Uint64([]byte(sketch[estimateAt:headerSize]))), nil
	}
	if len(sketch) > headerSize+2*registers { // more than a long run for each register
		return 0, ErrCorrupt
	}
	hash := maphash.Comparable(cacheSeed, sketch)
	slot := &estimateCache[hash%uint64(len(estimateCache))]
	if m := slot.Load(); m != nil && m.hash == hash {
		return m.estimate, nil
	}
	n, err := count(sketch)
	if err == nil {
		slot.Store(&cachedEstimate{hash, n})
	}
	return n, err
}

// A cachedEstimate is the estimate of a sketch that was counted recently. Redis keeps that in the header, which
// would make a read a write for all nodes. Hashing a sketch takes a twentieth of the time to count it.
type cachedEstimate struct {
	hash     uint64
	estimate int64
}

var (
	cacheSeed     = maphash.MakeSeed()
	estimateCache [4096]atomic.Pointer[cachedEstimate]
)

func count(sketch string) (int64, error) {
	if IsDense(sketch) {
		return countDense(sketch[headerSize:]), nil
	}
	h := histogram{0: registers}
	err := eachRun(sketch, func(_ int, r run) {
		h[r.value] += int32(r.length)
		h[0] -= int32(r.length)
	})
	if err != nil {
		return 0, err
	}
	return h.estimate(), nil
}

// A histogram counts the registers by their value.
type histogram [registerMask + 1]int32

// estimate is Ertl's algorithm 6. Conversions keep a product and a sum from being fused, so that all
// processors round alike.
func (h *histogram) estimate() int64 {
	const m, alpha = registers, 1 / (2 * math.Ln2)
	denominator := float64(m * tau(1-float64(h[maxRank])/m))
	for value := maxRank - 1; value > 0; value-- {
		denominator = (denominator + float64(h[value])) / 2
	}
	denominator += float64(m * sigma(float64(h[0])/m))
	n := math.Round(alpha * m * m / denominator)
	if n >= math.MaxInt64 {
		return math.MaxInt64
	}
	return int64(n)
}

// sigma is x + Σ x^(2^k) 2^(k-1) over k ≥ 1. It corrects for the share x of registers that are empty.
func sigma(x float64) float64 {
	if x == 1 {
		return math.Inf(1)
	}
	sum := x
	for weight := 1.0; ; weight *= 2 {
		x *= x
		next := sum + float64(x*weight)
		if next == sum {
			return sum
		}
		sum = next
	}
}

// tau is (1 - x - Σ (1 - x^(2^-k))² 2^-k) / 3 over k ≥ 1. It corrects for the share 1 - x that is saturated.
func tau(x float64) float64 {
	if x == 0 || x == 1 {
		return 0
	}
	sum := 1 - x
	for weight := 0.5; ; weight /= 2 {
		x = math.Sqrt(x)
		next := sum - float64((1-x)*(1-x)*weight)
		if next == sum {
			return sum / 3
		}
		sum = next
	}
}

// SPDX-License-Identifier: Apache-2.0

package hll

import (
	"encoding/binary"
	"hash/maphash"
	"math"
	"sync/atomic"
)

// Estimate returns the approximate number of distinct elements in a sketch.
func Estimate(sketch string) (int64, error) {
	if err := Check(sketch); err != nil {
		return 0, err
	}
	if sketch[headerSize-1]&staleBit == 0 { // the header holds a valid estimate, cached by Redis
		return int64(binary.LittleEndian.Uint64([]byte(sketch[estimateAt:headerSize]))), nil
	}
	// A valid encoding takes at most two bytes per register.
	if len(sketch) > headerSize+2*registers {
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

// A cachedEstimate is the estimate of a recently counted sketch, identified by the sketch's hash.
// Redis caches the estimate in the sketch's header, but here that would turn a read into a
// replicated write. Hashing a sketch takes a twentieth of the time needed to count it.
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

// A histogram holds the number of registers with each value.
type histogram [registerMask + 1]int32

// estimate implements algorithm 6 of Ertl's paper. The float64 conversions prevent fused
// multiply-add, so that all processors round the same way.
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

// sigma computes x + Σ x^(2^k) 2^(k-1) over k ≥ 1. It corrects the estimate for empty registers,
// whose fraction is x.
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

// tau computes (1 - x - Σ (1 - x^(2^-k))² 2^-k) / 3 over k ≥ 1. It corrects the estimate for
// saturated registers, whose fraction is 1 - x.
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

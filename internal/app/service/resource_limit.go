// SPDX-License-Identifier: Apache-2.0

package service

import (
	"math"
	"runtime/metrics"

	"lateral/internal/storage/store"
)

// A resource limit (ulimit -d or -v) counts what the runtime has mapped, and so also the free pages between those that
// small values keep in use. Large values need runs of pages, so the heap grows beside them, and the process ends when
// it cannot. Nothing in this file applies without such a limit.

// An addressSpace estimates how much of the mapped heap is of no use to the values that are being written.
type addressSpace struct {
	unusable int64

	// As of the last collection.
	mapped, small int64 // small is the bytes that have gone to objects up to smallObject
	stored        int64 // see store.Budget.Stored
}

const (
	// toleratedPart of the memory limit is the gaps that the share for garbage covers.
	toleratedPart = 32
	// smallObject is the size up to which the runtime puts objects into any single free page.
	smallObject = 1 << 10
	// strandedPerGap estimates how many bytes of free pages each byte of gaps cuts off from long runs.
	strandedPerGap = 4
	// lastReserve is two steps of the heap's growth. A heap that takes of it lacks runs even if it has no gaps.
	lastReserve = 8 << 20
	// growthStep is the least by which the runtime extends the heap.
	growthStep = 4 << 20
)

// A mappedHeap is the heap after a collection.
type mappedHeap struct {
	gaps, free       int64
	mapped, mappable int64
	grown            bool // the heap was extended in the last cycle
	needsRuns        bool // a quarter of the last cycle's bytes went to objects above smallObject
}

// reconcile follows a collection. The estimate rises only while ordinary writes store values: the gaps that a
// deletion leaves, and the buffers of a command, must not cause an eviction. largest is the latest large allocation.
func (a *addressSpace) reconcile(p *heapPlan, h heapState, b *store.Budget, largest int64) {
	if p.mappable == 0 {
		a.unusable = 0
		return
	}
	small := smallBytes()
	next := nextUnusable(a.unusable, p.limit, mappedHeap{gaps: h.gaps, free: h.free, mapped: h.mapped, mappable: p.mappable,
		grown: h.mapped >= a.mapped+growthStep, needsRuns: small-a.small < h.cycle/4*3})
	const storedPart = 16 // of what a cycle has allocated
	stored := b.Stored()
	if stored-a.stored < h.cycle/storedPart || p.isLarge(largest) {
		next = min(next, a.unusable)
	}
	*a = addressSpace{next, h.mapped, small, stored}
}

// gcPercent lets the garbage of one cycle take only a part of what is free, since large buffers do not fit into the
// holes that small garbage leaves.
func (a *addressSpace) gcPercent(p *heapPlan, live int64) int {
	const part, least = 5, 3
	if p.mappable == 0 {
		return math.MaxInt
	}
	free := p.mappable - a.unusable - live
	return int(min(max(100*free/part/max(live, 1), least), math.MaxInt32))
}

// isNearlyMapped reports whether gaps have to be closed at once, since what the heap maps beside them stays mapped.
func (p *heapPlan) isNearlyMapped(h heapState) bool {
	return p.mappable > 0 && h.mapped > p.mappable/4*3
}

// hasRun reports whether an object of a size will find its pages, in the heap or by extending that up to a bound.
func (p *heapPlan) hasRun(h heapState, size, bound int64) bool {
	if p.mappable == 0 || size <= store.LeastWork {
		return true
	}
	return h.mapped+size <= bound || longestHole() >= size
}

// nextUnusable returns what a resource limit keeps from the data, after a collection. Without pressure it fades, so
// that the data finds its level again.
func nextUnusable(unusable, limit int64, h mappedHeap) int64 {
	excess := max(h.gaps-limit/toleratedPart, 0)
	if h.mapped > h.mappable/4*3 {
		return overheadNearBound(unusable, limit, excess, h)
	}
	return min(unusable-unusable/8, excess)
}

// overheadNearBound is nextUnusable for a heap that has little left to map. What is mapped stays so,
// and therefore the overhead fades only while nothing suggests that the heap has to grow.
func overheadNearBound(overhead, limit, excess int64, h mappedHeap) int64 {
	next := overhead - overhead/8
	if h.needsRuns && h.gaps > limit/toleratedPart/2 { // data that returns before the runs do makes the heap grow for good
		next = overhead - overhead/64
	}
	lastOfBound := h.mapped > h.mappable-h.mappable/16
	gapsPileUp := excess > limit/toleratedPart && h.free < 2*h.gaps // free pages turn into gaps, which nothing fills
	if !h.grown && !lastOfBound && !gapsPileUp {
		return next
	}
	if !h.needsRuns {
		return max(next, excess)
	}
	stranded := strandedPerGap * max(excess, h.mapped+lastReserve-h.mappable)
	if h.grown && h.mapped > h.mappable-h.mappable/8 { // the heap has grown past its plan, so no free page was of use
		stranded = h.free
	}
	return max(next, excess+min(h.free, stranded))
}

// smallBytes sums the allocations up to smallObject. A bucket ends one byte above its size class.
func smallBytes() (sum int64) {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs-by-size:bytes"}}
	metrics.Read(sample)
	sizes := sample[0].Value.Float64Histogram()
	for i := 0; sizes.Buckets[i+1]-1 <= smallObject; i++ {
		sum += int64(sizes.Counts[i]) * int64(sizes.Buckets[i+1]-1)
	}
	return sum
}

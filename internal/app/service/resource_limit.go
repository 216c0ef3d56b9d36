// SPDX-License-Identifier: Apache-2.0

package service

import (
	"math"
	"runtime/metrics"

	"lateral/internal/storage/store"
)

// This file applies only under a resource limit (ulimit -d or -v). Such a limit counts everything
// that the runtime has mapped, including the free pages between those that small values keep in
// use. Large values need runs of contiguous pages, so the heap grows although it has free pages,
// and the process crashes when it can grow no further.

// An addressSpace estimates how much of the mapped heap is unusable for the values that are being
// written.
type addressSpace struct {
	unusable int64

	// These values were measured at the last collection, in bytes.
	mapped, small int64 // small is the total allocated for objects up to smallObject
	stored        int64 // the total that writes have stored; see store.Budget.Stored
}

const (
	// Unused space within pages is tolerated up to 1/toleratedPart of the memory limit, because the
	// allowance for garbage covers it.
	toleratedPart = 32
	// smallObject is the size up to which the runtime puts objects into any single free page.
	smallObject = 1 << 10
	// Partly used pages split the free pages into pieces that are too short for large values.
	// strandedPerGap estimates how many bytes of free pages become unusable in this way, for each
	// unused byte within a page.
	strandedPerGap = 4
	// lastReserve is a margin of two growthSteps below the resource limit. A heap that grows into
	// this margin is short of contiguous pages, even if all pages in use are full.
	lastReserve = 8 << 20
	// growthStep is the smallest amount by which the runtime extends the heap.
	growthStep = 4 << 20
)

// A mappedHeap describes the heap after a collection.
type mappedHeap struct {
	gaps, free       int64
	mapped, mappable int64
	grown            bool // the heap was extended in the last cycle
	// needsRuns is set if large objects, which need contiguous pages, made up about a quarter or
	// more of the bytes allocated in the last cycle.
	needsRuns bool
}

// reconcile updates the estimate after a collection. largest is the size of the largest recent
// allocation.
//
// A higher estimate causes evictions. It therefore rises only while ordinary writes are storing
// values. It does not rise because of the space that deletions leave, the buffers of a large command,
// or the data that a host loads from its files or in a full sync.
func (a *addressSpace) reconcile(p *heapPlan, h heapState, b *store.Budget, largest int64) {
	if p.mappable == 0 {
		a.unusable = 0
		return
	}
	small := allocatedUpTo(smallObject)
	next := nextUnusable(a.unusable, p.limit, mappedHeap{gaps: h.gaps, free: h.free, mapped: h.mapped, mappable: p.mappable,
		grown: h.mapped >= a.mapped+growthStep, needsRuns: small-a.small < h.cycle/4*3})
	// the estimate may rise only if writes stored 1/16 or more of the cycle's allocations
	const storedPart = 16
	stored := b.Stored()
	if stored-a.stored < h.cycle/storedPart || p.isLarge(largest) {
		next = min(next, a.unusable)
	}
	*a = addressSpace{next, h.mapped, small, stored}
}

// gcPercent returns a GOGC value that limits the garbage of one cycle to a fifth of the free
// address space. Small garbage leaves holes that are too short for large buffers, so it must not
// spread over all of that space.
func (a *addressSpace) gcPercent(p *heapPlan, live int64) int {
	const part, least = 5, 3
	if p.mappable == 0 {
		return math.MaxInt
	}
	free := p.mappable - a.unusable - live
	return int(min(max(100*free/part/max(live, 1), least), math.MaxInt32))
}

// isNearlyMapped reports whether the heap has mapped more than three quarters of a resource limit.
// The heap must then be defragmented at once. Otherwise it would grow, and memory that is mapped
// once stays mapped.
func (p *heapPlan) isNearlyMapped(h heapState) bool {
	return p.mappable > 0 && h.mapped > p.mappable/4*3
}

// hasRun reports whether an object of the given size will find enough contiguous free pages. They
// may be within the heap, or come from growing the heap to at most bound bytes.
func (p *heapPlan) hasRun(h heapState, size, bound int64) bool {
	if p.mappable == 0 || size <= store.MinWorkMemory {
		return true
	}
	return h.mapped+size <= bound || longestHole() >= size
}

// nextUnusable returns the new estimate of the memory that fragmentation takes away from the data
// under a resource limit. Without pressure the estimate decays, so that the data can grow again.
func nextUnusable(unusable, limit int64, h mappedHeap) int64 {
	excess := max(h.gaps-limit/toleratedPart, 0)
	if h.mapped > h.mappable/4*3 {
		return overheadNearBound(unusable, limit, excess, h)
	}
	return min(unusable-unusable/8, excess)
}

// overheadNearBound estimates the unusable memory of a heap that has little left to map. Mapped
// memory is never unmapped, so the estimate decays only while nothing suggests that the heap must
// grow.
func overheadNearBound(overhead, limit, excess int64, h mappedHeap) int64 {
	next := overhead - overhead/8
	// Let the estimate decay only slowly. If the data grows back before there are enough contiguous
	// free pages, the heap has to grow, and it never shrinks.
	if h.needsRuns && h.gaps > limit/toleratedPart/2 {
		next = overhead - overhead/64
	}
	lastOfBound := h.mapped > h.mappable-h.mappable/16
	gapsPileUp := excess > limit/toleratedPart && h.free < 2*h.gaps // free pages are turning into partly used pages
	if !h.grown && !lastOfBound && !gapsPileUp {
		return next
	}
	if !h.needsRuns {
		return max(next, excess)
	}
	// Large objects also cannot use short stretches of free pages that lie between partly used
	// pages.
	stranded := strandedPerGap * max(excess, h.mapped+lastReserve-h.mappable)
	// the heap grew although it is near the limit, so none of its free pages was usable
	if h.grown && h.mapped > h.mappable-h.mappable/8 {
		stranded = h.free
	}
	return max(next, excess+min(h.free, stranded))
}

// allocatedUpTo returns the total bytes allocated for objects up to a size. Each histogram bucket
// ends one byte above its size class.
func allocatedUpTo(size float64) (sum int64) {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs-by-size:bytes"}}
	metrics.Read(sample)
	sizes := sample[0].Value.Float64Histogram()
	for i := 0; sizes.Buckets[i+1]-1 <= size; i++ {
		sum += int64(sizes.Counts[i]) * int64(sizes.Buckets[i+1]-1)
	}
	return sum
}

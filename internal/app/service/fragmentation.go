// SPDX-License-Identifier: Apache-2.0

package service

import (
	"math"
	"runtime/metrics"
	"time"
)

// Go's heap is never compacted, and a page serves objects of one size. So the eviction of small
// values makes no room for large ones until whole pages are free. The node closes these gaps by
// moving values (heap.go). It evicts for those that remain (overhead.go).
//
// A resource limit also counts the free pages between those that small values keep in use. Large
// values need runs of pages, so the heap grows beside them, and the process ends when it cannot.
type fragmentation struct {
	// As of the last collection.
	mapped           int64
	allocated, small uint64 // bytes so far, and those in objects up to smallObject
	classed          uint64 // those in objects that have a size class
	time             time.Time
	collecting       float64 // seconds of CPU so far
	rate             float64
}

// Parts of the memory limit.
const (
	tightPart     = 32 // the least room for garbage
	toleratedPart = 32 // gaps that the share for garbage covers
)

const (
	// smallObject is the size up to which the runtime puts objects into any single free page.
	smallObject = 1 << 10
	// largestClass is the size beyond which an object has pages of its own.
	largestClass = 32 << 10
	// strandedPerGap estimates how many bytes of free pages each byte of gaps cuts off from long runs.
	strandedPerGap = 4
	// lastReserve is two steps of the heap's growth. A heap that takes of it lacks runs even if it has no gaps.
	lastReserve = 8 << 20
	// growthStep is the least by which the runtime extends the heap.
	growthStep = 4 << 20
)

// A heapState is the heap after a collection.
type heapState struct {
	live   int64
	room   int64 // how far the heap may grow until the next collection
	cycle  int64 // what was allocated since the last one
	gaps   int64 // in pages that are in use
	tables int64 // and stacks: all of the runtime that is not heap
	free   int64 // pages that are not, also those that were given back

	rate float64 // bytes per second, lately, without the large objects of single commands
	cost float64 // seconds of CPU for the collection

	mapped, mappable int64 // all that the runtime has mapped, and its bound; 0 is none
	grown            bool  // the heap was extended in the last cycle
	needsRuns        bool  // a quarter of the last cycle's bytes went to objects above smallObject
}

// nextUnusable returns what a resource limit keeps from the data, after a collection. Without pressure it fades, so
// that the data finds its level again.
func nextUnusable(unusable, limit int64, h heapState) int64 {
	excess := max(h.gaps-limit/toleratedPart, 0)
	if h.mappable > 0 && h.mapped > h.mappable/4*3 {
		return overheadNearBound(unusable, limit, excess, h)
	}
	return min(unusable-unusable/8, excess)
}

// overheadNearBound is nextUnusable for a heap that has little left to map. What is mapped stays so,
// and therefore the overhead fades only while nothing suggests that the heap has to grow.
func overheadNearBound(overhead, limit, excess int64, h heapState) int64 {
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
	return max(next, excess+min(h.free, stranded))
}

func (f *fragmentation) readHeap() heapState {
	samples := []metrics.Sample{
		{Name: "/gc/heap/goal:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/unused:bytes"},
		{Name: "/memory/classes/heap/free:bytes"}, {Name: "/memory/classes/heap/released:bytes"}, {Name: "/memory/classes/total:bytes"},
		{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/allocs-by-size:bytes"}, {Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/cpu/classes/gc/total:cpu-seconds"},
	}
	metrics.Read(samples)
	bytes := func(i int) int64 { return int64(samples[i].Value.Uint64()) }
	sizes := samples[7].Value.Float64Histogram()
	allocated, small, classed := samples[6].Value.Uint64(), bytesUpTo(smallObject, sizes), bytesUpTo(largestClass, sizes)
	h := heapState{
		live: bytes(1), room: bytes(0) - bytes(1), gaps: bytes(2), free: bytes(3) + bytes(4),
		mapped: bytes(5), mappable: mappable.Load(), needsRuns: small-f.small < (allocated-f.allocated)/4*3,
	}
	h.tables = h.mapped - h.free - h.gaps - bytes(8)
	h.cycle = int64(allocated - f.allocated)
	h.grown = h.mapped >= f.mapped+growthStep
	now, collecting := time.Now(), samples[9].Value.Float64()
	f.rate = meanRate(f.rate, classed-f.classed, now.Sub(f.time))
	h.rate, h.cost = f.rate, collecting-f.collecting
	f.mapped, f.time, f.collecting = h.mapped, now, collecting
	f.allocated, f.small, f.classed = allocated, small, classed
	return h
}

// meanRate adds the bytes of some time to a moving average, which is long enough to span the pauses between bursts.
func meanRate(before float64, bytes uint64, took time.Duration) float64 {
	const window = 10 // seconds
	seconds := max(took, time.Millisecond).Seconds()
	kept := math.Exp(-seconds / window)
	return kept*before + (1-kept)*float64(bytes)/seconds
}

// bytesUpTo sums the allocations up to a size. A bucket ends one byte above its size class.
func bytesUpTo(most float64, sizes *metrics.Float64Histogram) (sum uint64) {
	for i, n := range sizes.Counts {
		size := sizes.Buckets[i+1] - 1
		if size > most {
			break
		}
		sum += n * uint64(size)
	}
	return sum
}

// SPDX-License-Identifier: Apache-2.0

package service

import (
	"cmp"
	"math"
	"math/bits"
	"os"
	"runtime"
	"runtime/metrics"
	"strings"

	"lateral/internal/storage/store"
)

// A heapPlan holds the target sizes, in bytes, within which a heapKeeper keeps the memory of the Go
// runtime.
type heapPlan struct {
	limit   int64 // maxmemory, capped at what the system allows; 0 means no limit
	data    int64 // the part of limit that is available for keys
	usual   int64 // the target size under ordinary load
	ceiling int64 // the size that no command may exceed
	// mappable is how much a resource limit (ulimit) lets the runtime map. 0 means no limit.
	mappable int64
}

// maxInUse returns the most memory that may be in use after a collection. With more, the process
// would spend nearly all its time collecting.
func (p *heapPlan) maxInUse() int64 { return p.ceiling - p.ceiling/64 }

// isLarge reports whether an allocation belongs to a large command rather than to the ordinary
// load.
func (p *heapPlan) isLarge(size int64) bool { return size > max(p.limit/128, store.MinWorkMemory) }

// leastGarbage returns how much garbage may accumulate between collections in a heap that has
// reached maxmemory.
func (p *heapPlan) leastGarbage() int64 { return p.limit / 32 }

// usualGarbage returns how much garbage may accumulate between collections in a full cache. It has
// a minimum, because a collection costs the same however little it frees.
func (p *heapPlan) usualGarbage() int64 { return max(p.leastGarbage(), 6<<20) }

// leastKeptLimit is the smallest maxmemory that the process tries to stay within when it is full.
// Below that, it could not do so at a reasonable speed.
const leastKeptLimit = 64 << 20

// aimedPercent describes the Go runtime: it aims to finish each collection when the heap reaches
// this percentage of the runtime's memory limit.
const aimedPercent = 97

// runtimeLimit returns the memory limit to give the Go runtime after a collection. largest is the
// size of the largest recent allocation.
func (p *heapPlan) runtimeLimit(h heapState, largest int64) int64 {
	// a large value may exist three times: as a message, as a log record and as stored data
	const copies = 3
	further := copies * largest
	// Allow extra memory for fragmentation. Under a resource limit (ulimit) do not, because memory
	// that is mapped once counts against that limit permanently.
	if p.mappable == 0 {
		further += h.lastingGaps()
	}
	return min(p.softLimit(h, further), p.ordinaryLimit(h, largest))
}

// softLimit returns a memory limit for the Go runtime. This is p.usual, unless the live heap plus
// extraBytes and some garbage need more. The allowance for garbage grows with the excess over
// p.usual, so a command that keeps growing causes few collections.
func (p *heapPlan) softLimit(h heapState, extraBytes int64) int64 {
	if p.limit == 0 {
		return math.MaxInt64
	}
	needed := h.live + h.tables + extraBytes
	goal := min(needed+p.usualGarbage()+max(needed-p.usual, 0)/2, p.maxInUse())
	return max(goal/aimedPercent*100, p.usual)
}

// ordinaryLimit returns an upper bound for the runtime's memory limit that keeps the process at
// maxmemory. There is no bound after an allocation by a large command, or if maxmemory is very
// small.
//
// A process accumulates a few MiB of buffers and fragmentation over time. Under a small limit, the
// bound makes up for them by allowing less garbage. It rises when the heap itself is well beyond
// maxmemory, because more collections would not shrink the heap.
func (p *heapPlan) ordinaryLimit(h heapState, largest int64) int64 {
	if p.limit < leastKeptLimit || p.isLarge(largest) {
		return math.MaxInt64
	}
	needed := h.lastingNeed()
	goal := needed + p.leastGarbage() + max(needed-p.limit-p.limit/toleratedExcess, 0)
	return max(goal/aimedPercent*100, min(p.limit, p.usual+p.limit/toleratedExcess))
}

// earlyEviction returns by how many bytes a full cache must shrink to keep the process at its usual size; see
// store.Budget.EvictEarly. data is the size of the keys at the time of the measurement. The result has a low
// cap, because only a small limit lacks the reserve for gaps and for values in transit.
func (p *heapPlan) earlyEviction(h heapState, data int64) int64 {
	const most = 4 << 20
	if p.limit < leastKeptLimit {
		return 0
	}
	neededWhenFull := h.needed() - data + p.data
	return min(max(neededWhenFull+p.leastGarbage()-p.usual, 0), most)
}

// isOutgrown reports whether the heap with its gaps leaves too little of maxmemory for the usual garbage.
func (p *heapPlan) isOutgrown(h heapState) bool {
	return p.limit >= leastKeptLimit && h.needed()+p.usualGarbage() > p.limit
}

// headroom returns how much working memory commands may use on a full host. The argument is the
// long-lived memory that is not data: idle clients, logs, the runtime's tables, and fragmentation
// that cannot be removed.
//
// The second result is normally 0. If too little memory is left for the garbage collector, as can
// happen in a container, it is the number of bytes by which the data must shrink.
func (p *heapPlan) headroom(lasting int64) (headroom, overhead int64) {
	left, least := p.maxInUse()-p.data-lasting, p.limit/16
	headroom = max(left, least, 1)
	// Under a resource limit (ulimit), the data need not shrink to leave space for garbage. The
	// plan leaves a tenth of that limit unused, and garbage can go there.
	if p.mappable > 0 {
		least = 0
	}
	// Round down to five significant bits, because each change is sent to all hosts.
	insignificant := max(bits.Len64(uint64(headroom))-5, 0)
	return headroom >> insignificant << insignificant, max(least-left, 0)
}

// gcPercent returns a GOGC value that lets a small heap accumulate 64 MiB of garbage. With Go's
// default, a service that holds a few MiB would collect dozens of times a second under load. The
// result is capped, because GOGC also scales the minimum heap size of 4 MiB.
//
// If maxmemory leaves less than smallReserve in addition to the keys, only usualGarbage may
// accumulate under ordinary load. More garbage would scatter small long-lived objects over more
// pages, and a full host needs those pages.
func (p *heapPlan) gcPercent(live, largest int64) int {
	garbage := max(64<<20, live)
	tight := p.limit >= leastKeptLimit && p.limit-p.data < smallReserve
	if tight && live < p.usual && !p.isLarge(largest) {
		garbage = p.usualGarbage()
	}
	return int(min(100*garbage/max(live, 1), 800))
}

// CoarsenHeapProfile lowers the sampling rate of the heap profiler, and is called at program start.
// The runtime keeps every stack that it has sampled, which at the default rate soon takes megabytes
// out of a small memory limit. GODEBUG=memprofilerate takes precedence.
func CoarsenHeapProfile() {
	if !strings.Contains(os.Getenv("GODEBUG"), "memprofilerate=") {
		runtime.MemProfileRate = 4 << 20
	}
}

// A heapState is a measurement of the Go runtime's memory. Sizes are in bytes.
type heapState struct {
	mapped   int64 // all memory that the runtime has mapped; never decreases
	resident int64 // the part of mapped that has not been returned to the system
	free     int64 // unused pages, whether resident or not
	gaps     int64 // unused space within the pages that are in use
	tables   int64 // everything outside the heap: the runtime's tables and the stacks
	live     int64 // live heap as of the last collection
	goal     int64 // the size of the heap at which the next collection should end
	soft     int64 // the runtime's soft memory limit (debug.SetMemoryLimit)

	collections, allocated int64 // totals since the process started

	// These fields are not set by readHeap.
	cycle int64 // bytes allocated between the last two collections
	// packed is the part of allocated, and refill the part of cycle, whose objects share their pages.
	packed, refill int64
	// needs holds the result of needed after the earlier collections, newest first, or 0.
	needs [4]int64
}

func (h *heapState) inUse() int64 { return h.mapped - h.free }

// needed returns the memory that a collection has left in use.
func (h *heapState) needed() int64 { return h.live + h.tables + h.gaps }

// lastingNeed returns the least memory that the recent collections have left in use. A single collection
// also counts what was allocated while it ran, and the gaps that are about to be closed.
func (h *heapState) lastingNeed() int64 {
	least := h.needed()
	for _, need := range h.needs {
		least = min(least, cmp.Or(need, least))
	}
	return least
}

// follow completes the measurement after a collection from the one after the previous collection.
func (h *heapState) follow(last heapState) {
	const largestPacked = 32 << 10
	h.packed = allocatedUpTo(largestPacked)
	h.cycle, h.refill = h.allocated-last.allocated, h.packed-last.packed
	h.needs[0] = last.needed()
	copy(h.needs[1:], last.needs[:])
}

// lastingGaps estimates the unused space within pages that will stay unused. It subtracts the small
// objects of the last GC cycle, because the next writes refill the space that this garbage has left. A
// large object takes whole pages, and fills no gap.
func (h *heapState) lastingGaps() int64 { return max(h.gaps-h.refill, 0) }

// readHeap measures the runtime's memory without stopping the world.
func readHeap() heapState {
	samples := []metrics.Sample{
		{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}, {Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/unused:bytes"}, {Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/heap/live:bytes"},
		{Name: "/gc/gomemlimit:bytes"}, {Name: "/gc/cycles/total:gc-cycles"}, {Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/goal:bytes"},
	}
	metrics.Read(samples)
	n := func(i int) int64 { return int64(samples[i].Value.Uint64()) }
	return heapState{
		mapped: n(0), resident: n(0) - n(1), free: n(1) + n(2), gaps: n(3), tables: n(0) - n(1) - n(2) - n(3) - n(4),
		live: n(5), soft: n(6), collections: n(7), allocated: n(8), goal: n(9),
	}
}

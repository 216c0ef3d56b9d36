// SPDX-License-Identifier: Apache-2.0

package service

import (
	"math"
	"math/bits"
	"os"
	"runtime"
	"runtime/metrics"
	"strings"

	"lateral/internal/storage/store"
)

// A heapPlan has the sizes within which a heapKeeper holds the memory of Go's runtime.
type heapPlan struct {
	limit    int64 // maxmemory, as far as the system allows it; 0 is none
	data     int64 // the room for keys
	usual    int64 // the size under ordinary load
	ceiling  int64 // the size that no command may pass
	mappable int64 // what a resource limit lets the runtime map; 0 is none
}

// maxInUse is the most that may be in use after a collection. With more, the process would do little but collect.
func (p *heapPlan) maxInUse() int64 { return p.ceiling - p.ceiling/64 }

// isLarge reports whether an allocation belongs to a large command, and not to the ordinary load.
func (p *heapPlan) isLarge(size int64) bool { return size > max(p.limit/128, store.LeastWork) }

// leastGarbage is the collector's room in a heap that has reached maxmemory.
func (p *heapPlan) leastGarbage() int64 { return p.limit / 32 }

// usualGarbage is the collector's room in a full cache. A collection costs the same however little it frees.
func (p *heapPlan) usualGarbage() int64 { return max(p.leastGarbage(), 6<<20) }

// leastKeptLimit is the smallest maxmemory that a full host can keep at a reasonable speed.
const leastKeptLimit = 64 << 20

// aimedPercent is the part of its limit at which the runtime ends a collection.
const aimedPercent = 97

// runtimeLimit returns the limit of Go's runtime after a collection, given the largest recent allocation.
func (p *heapPlan) runtimeLimit(h heapState, largest int64) int64 {
	const copies = 3 // a large value exists as a message, as a record and as data
	further := copies * largest
	if p.mappable == 0 { // under a resource limit, growing beside the gaps would use up the address space for good
		further += h.lastingGaps()
	}
	return min(p.softLimit(h, further), p.ordinaryLimit(h, largest))
}

// softLimit passes the usual size only as far as the live heap and some further bytes demand. The room for garbage grows
// with that excess, so a command that goes on growing causes few collections.
func (p *heapPlan) softLimit(h heapState, further int64) int64 {
	if p.limit == 0 {
		return math.MaxInt64
	}
	needed := h.live + h.tables + further
	goal := min(needed+p.usualGarbage()+max(needed-p.usual, 0)/2, p.maxInUse())
	return max(goal/aimedPercent*100, p.usual)
}

// ordinaryLimit caps softLimit at maxmemory, unless the largest recent allocation belongs to a large command. A process
// gathers a few MiB of buffers and gaps as it ages, and a small limit can only take those from the room for garbage.
// The cap fades when the heap itself is well beyond maxmemory, since more collections would not bring it back.
func (p *heapPlan) ordinaryLimit(h heapState, largest int64) int64 {
	if p.limit < leastKeptLimit || p.isLarge(largest) {
		return math.MaxInt64
	}
	needed := h.live + h.tables + h.gaps
	goal := needed + p.leastGarbage() + max(needed-p.limit-p.limit/toleratedExcess, 0)
	return max(goal/aimedPercent*100, p.limit)
}

// headroom returns what commands may take on a full host, beside memory that lasts and is no data: idle clients, logs,
// the runtime's tables, and gaps that cannot be closed. Only if that leaves the collector too little room, as it can
// in a container, is there an overhead that the data has to give up.
func (p *heapPlan) headroom(lasting int64) (headroom, overhead int64) {
	left, least := p.maxInUse()-p.data-lasting, p.limit/16
	headroom = max(left, least, 1)
	if p.mappable > 0 { // the plan leaves a tenth of a resource limit unused, which garbage may take
		least = 0
	}
	insignificant := max(bits.Len64(uint64(headroom))-5, 0) // each change is sent to all hosts
	return headroom >> insignificant << insignificant, max(least-left, 0)
}

// gcPercent lets a small heap gather 64 MiB of garbage. With Go's default, a service that holds a few MiB collects dozens
// of times a second under load. The result is capped because it also scales the smallest heap that is collected, 4 MiB.
//
// Under a limit that leaves less than smallReserve beside the keys, ordinary load gathers only the usual garbage. Small
// objects that last are scattered over as many pages as the garbage takes, and a full host needs those pages.
func (p *heapPlan) gcPercent(live, largest int64) int {
	garbage := max(64<<20, live)
	tight := p.limit >= leastKeptLimit && p.limit-p.data < smallReserve
	if tight && live < p.usual && !p.isLarge(largest) {
		garbage = p.usualGarbage()
	}
	return int(min(100*garbage/max(live, 1), 800))
}

// CoarsenHeapProfile is called at the start of the program. The runtime keeps every stack that it has sampled, which at
// Go's default rate soon takes megabytes of a small memory limit. GODEBUG=memprofilerate has precedence.
func CoarsenHeapProfile() {
	if !strings.Contains(os.Getenv("GODEBUG"), "memprofilerate=") {
		runtime.MemProfileRate = 4 << 20
	}
}

// A heapState is a measurement of Go's runtime, in bytes.
type heapState struct {
	mapped   int64 // it never falls
	resident int64 // the part of mapped that has not been given back to the system
	free     int64 // the pages that are not in use, resident or not
	gaps     int64 // in the pages that are in use
	tables   int64 // and stacks: all that is not heap
	live     int64 // as of the last collection
	goal     int64 // the size of the heap at which the next collection should end
	soft     int64 // the runtime's limit

	collections, allocated int64 // since the start

	cycle int64 // what was allocated between the last two collections; readHeap does not set it
}

func (h *heapState) inUse() int64 { return h.mapped - h.free }

// lastingGaps leaves out the gaps that garbage may have left, since the next writes fill those.
func (h *heapState) lastingGaps() int64 { return max(h.gaps-h.cycle, 0) }

// readHeap does not stop the world.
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

// SPDX-License-Identifier: Apache-2.0

package service

import (
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"sync/atomic"
)

// minHeadroom is how much garbage a small heap may gather between collections. With Go's default
// a service that holds a few MiB collects dozens of times a second under load.
//
// Forcing the heap into huge pages (MADV_COLLAPSE) makes pipelined writes 7 % faster, but blocks
// while the kernel compacts memory. That choice is left to the host's transparent_hugepage setting.
const minHeadroom = 64 << 20

// gcPercent is capped because it also scales the smallest heap that is collected, 4 MiB.
func gcPercent(live uint64) int { return int(min(max(100*minHeadroom/max(live, 1), 100), 800)) }

// mappable is how large a resource limit lets the heap become; 0 if there is none.
var mappable atomic.Int64

// unusable is the part of the heap that fragmentation keeps from new values.
var unusable atomic.Int64

// mappedPercent is the target under such a limit, which also counts the pages that the heap has
// returned to the kernel. Large buffers do not fit into the holes that small garbage has left, so
// the garbage of one cycle may take only a part of what is free.
func mappedPercent(live uint64, mappable int64) int {
	const part, least = 5, 3
	if mappable == 0 {
		return math.MaxInt
	}
	free := mappable - int64(live)
	return int(min(max(100*free/part/max(int64(live), 1), least), math.MaxInt32))
}

// collectBefore lets a large buffer take the place of earlier ones, if the heap is near its limit. The
// runtime would map more for it while it collects, and under a resource limit end the process if that fails.
func collectBefore(size int) {
	heap := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/gomemlimit:bytes"}}
	metrics.Read(heap)
	needed, limit, most := int64(heap[0].Value.Uint64())+int64(size), int64(heap[1].Value.Uint64()), mappable.Load()
	passesLimit := int64(size) > limit/32 && needed > limit-limit/8 // the rest is stacks, tables and gaps
	if passesLimit || (most > 0 && needed > most/3*2) {
		runtime.GC()
	}
}

// paceGC sets the collector's target after each cycle, unless the operator has chosen one.
var paceGC = sync.OnceFunc(func() {
	if os.Getenv("GOGC") == "" {
		setGCTarget([]metrics.Sample{{Name: "/gc/heap/live:bytes"}})
	}
})

// usableHeap is mappable less what is unusable; 0 only without a resource limit.
func usableHeap() int64 {
	most := mappable.Load()
	return max(most-unusable.Load(), min(most, 1))
}

func setGCTarget(live []metrics.Sample) {
	metrics.Read(live)
	bytes := live[0].Value.Uint64()
	debug.SetGCPercent(min(gcPercent(bytes), mappedPercent(bytes, usableHeap())))
	runtime.AddCleanup(new(*byte), setGCTarget, live)
}

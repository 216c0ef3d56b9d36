// SPDX-License-Identifier: Apache-2.0

package service

import (
	"math"
	"math/bits"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral"
	"lateral/internal/ops/sysinfo"
	"lateral/internal/storage/store"
)

// A heapKeeper holds the process to two sizes (heapPlan). Under ordinary load the collector keeps it at maxmemory. A
// large command may take it further, up to a size that the system allows; the brake and the check in brake.go guard
// that one. Afterwards the memory goes back to the system.
type heapKeeper struct {
	bounds memoryBounds
	budget *store.Budget // set by Attach
	plan   atomic.Pointer[heapPlan]
	node   atomic.Pointer[lateral.Node] // nil while the files are read, for which nothing may be evicted

	collected chan heapState     // has room for one
	urgent    chan chan struct{} // asks for all that can be freed, and is closed when that is done
	stopped   chan struct{}

	largest  atomic.Int64 // allocation that has been announced lately; it fades with each tick
	throttle throttle
	defrag   defragmenter

	mu       sync.Mutex // guards the fields below; held to replace the plan
	limit    int64
	last     heapState // after the last collection
	lastData int64     // the data at that time
	overhead int64     // what the node was last told to keep from the data
	mapping  addressSpace
	share    cgroupShare
	nonData  [lastingTicks]int64 // the memory beside the data, at the latest ticks
}

// lastingTicks is for how many seconds memory has to stay in use until it is not taken for the work of a command.
const lastingTicks = 10

func newHeapKeeper(bounds memoryBounds) *heapKeeper {
	k := &heapKeeper{bounds: bounds, collected: make(chan heapState, 1), urgent: make(chan chan struct{}), stopped: make(chan struct{})}
	k.share.note(bounds.leftByOthers(sysinfo.MemoryBound.UsedByOthers))
	k.plan.Store(new(bounds.plan(0, 0, 0)))
	return k
}

// DataLimit returns the room for keys that a memory limit gives.
func (k *heapKeeper) DataLimit(limit int64) int64 { return k.bounds.dataLimit(limit) }

// Attach starts the keeper. That precedes the replay of the log, which makes the gaps of hours in seconds.
func (k *heapKeeper) Attach(b *store.Budget) {
	k.budget, k.defrag.budget = b, b
	b.SetHeap(k)
	k.afterCollection()
	go k.run()
}

func (k *heapKeeper) setLimit(limit int64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.limit = limit
	k.replanLocked()
}

func (k *heapKeeper) replanLocked() {
	machine := int64(math.MaxInt64)
	if available, known := sysinfo.AvailableRAM(); known {
		machine = available + readHeap().resident
	}
	k.plan.Store(new(k.bounds.plan(k.limit, machine, k.share.least())))
	k.applyLocked()
}

// applyLocked passes the plan and the last measurement on to the runtime and the node. The operator's GOMEMLIMIT has precedence.
func (k *heapKeeper) applyLocked() {
	p := k.plan.Load()
	soft := p.runtimeLimit(k.last, k.largest.Load())
	if soft != readHeap().soft && os.Getenv("GOMEMLIMIT") == "" { // a change stops the world
		debug.SetMemoryLimit(soft)
	}
	if k.budget == nil {
		return
	}
	headroom, overhead := p.headroom(slices.Min(k.nonData[:]))
	k.budget.SetHeadroom(headroom)
	if n := k.node.Load(); n != nil {
		k.overhead = max(overhead, k.mapping.unusable)
		n.SetMemoryOverhead(k.overhead)
	}
}

// expectAllocation raises the runtime's limit before a large allocation. Otherwise each would start a collection that frees nothing.
func (k *heapKeeper) expectAllocation(size int64) {
	if size <= k.largest.Load() {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.largest.Store(size)
	k.applyLocked()
}

func (k *heapKeeper) afterCollection() {
	select {
	case <-k.stopped:
		return
	case <-k.collected: // it is outdated
	default:
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	h, p := readHeap(), k.plan.Load()
	h.cycle = h.allocated - k.last.allocated
	k.last, k.lastData = h, k.budget.Used()+k.budget.Withheld()-k.overhead
	k.mapping.reconcile(p, h, k.budget, k.largest.Load())
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(min(p.gcPercent(h.live, k.largest.Load()), k.mapping.gcPercent(p, h.live)))
	}
	k.applyLocked()
	trimProgramAbove(p.limit - p.limit/32) // the file can fill its reserve between two ticks
	k.collected <- h
	runtime.AddCleanup(new(*byte), (*heapKeeper).afterCollection, k)
}

func (k *heapKeeper) run() {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	var idle idleCollector
	for {
		select {
		case <-k.stopped:
			return
		case h := <-k.collected:
			k.defrag.closeGaps(h, k.plan.Load())
		case done := <-k.urgent:
			k.defrag.closeAllGaps()
			close(done)
		case <-tick.C:
			swollen := k.reconcile()
			due := idle.tick(readHeap().collections, k.budget.Used(), swollen)
			if due {
				debug.FreeOSMemory()
			}
		}
	}
}

// reconcile follows each second. It reports whether the heap is larger than usual, or takes room from the data.
func (k *heapKeeper) reconcile() (swollen bool) {
	left := k.bounds.leftByOthers(sysinfo.MemoryBound.UsedByOthers) // the kernel may take milliseconds for a large group
	k.mu.Lock()
	defer k.mu.Unlock()
	k.share.note(left)
	copy(k.nonData[1:], k.nonData[:])
	k.nonData[0] = k.last.tables + max(k.last.live-k.lastData, 0) + k.defrag.immovable.Load()
	// A long script, or one large command after the other, would look like memory that lasts.
	if k.budget.FrozenFor() >= time.Second || k.plan.Load().isLarge(k.largest.Load()) {
		k.nonData[0] = min(k.nonData[0], k.nonData[1])
	}
	k.largest.Store(k.largest.Load() / 8)
	k.replanLocked()
	p := k.plan.Load()
	trimProgramAbove(p.limit / 4)
	return k.overhead > 0 || readHeap().resident-p.usual/32 > p.usual
}

// An idleCollector decides when to collect without a need for room. After a large command, a flush or a mass expiry, an
// idle process would keep its memory for minutes.
type idleCollector struct {
	collections int64 // that are known
	quiet       uint  // ticks since the runtime has collected by itself
	mostUsed    int64 // since memory was last returned
}

// tick reports whether to collect. The pauses double while a heap stays swollen, since it may have a lasting reason.
func (c *idleCollector) tick(collections, used int64, swollen bool) (due bool) {
	const leastLoss = 16 << 20
	c.quiet++
	if collections != c.collections {
		c.collections, c.quiet = collections, 0
	}
	c.mostUsed = max(c.mostUsed, used)
	emptied := used < c.mostUsed/2 && c.mostUsed-used > leastLoss
	due = emptied || (swollen && bits.OnesCount(c.quiet) == 1)
	if due {
		c.collections, c.mostUsed = collections+1, used
	}
	return due
}

// trimProgramAbove unmaps the program's file if the process exceeds a size, and that is small enough for the file to matter.
func trimProgramAbove(size int64) {
	const negligibleFrom = 1 << 30
	if size == 0 || size >= negligibleFrom {
		return
	}
	if resident, _ := residentBytes(); resident > size {
		trimProgram()
	}
}

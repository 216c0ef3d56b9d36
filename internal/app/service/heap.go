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
	"lateral/internal/app/node"
	"lateral/internal/base/sleep"
	"lateral/internal/ops/sysinfo"
	"lateral/internal/storage/store"
)

// A heapKeeper keeps the process within the sizes of a heapPlan. Under ordinary load, it tunes the
// garbage collector to stay at maxmemory. A large command may grow the process further, up to a
// ceiling that the system allows, which Throttle and Fits in heap_throttle.go enforce. Afterwards the
// memory is returned to the system.
type heapKeeper struct {
	bounds memoryBounds
	budget *store.Budget // set by Attach
	plan   atomic.Pointer[heapPlan]
	node   atomic.Pointer[lateral.Node] // nil while the data files are read, when nothing may be evicted

	collected chan heapState // the measurement after the latest collection; has a buffer of one
	// urgent carries requests for a full defragmentation. Each request is a channel, which is
	// closed when the work is done.
	urgent  chan chan struct{}
	stopped chan struct{}

	// largest is the size in bytes of the largest recent allocation passed to expectAllocation. It
	// decays every second.
	largest  atomic.Int64
	throttle throttle
	defrag   defragmenter

	mu       sync.Mutex // guards the fields below, and is held to replace the plan
	limit    int64
	last     heapState // the measurement after the last collection
	lastData int64     // bytes of data at the time of that measurement
	overhead int64     // the value last passed to Node.SetMemoryOverhead
	mapping  addressSpace
	share    cgroupShare
	nonData  [lastingTicks]int64 // bytes in use other than data, one sample per second, newest first
}

// lastingTicks is how many seconds memory must stay in use to count as long-lived, rather than as
// the working memory of a command.
const lastingTicks = 10

func newHeapKeeper(bounds memoryBounds) *heapKeeper {
	k := &heapKeeper{bounds: bounds, collected: make(chan heapState, 1), urgent: make(chan chan struct{}), stopped: make(chan struct{})}
	k.share.note(bounds.leftByOthers(sysinfo.MemoryBound.UsedByOthers))
	k.plan.Store(new(bounds.plan(0, 0, 0)))
	return k
}

// DataLimit returns how many bytes of a memory limit are available for keys.
func (k *heapKeeper) DataLimit(limit int64) int64 { return k.bounds.dataLimit(limit) }

// Attach starts the keeper. It is called before the data files are replayed, because a replay
// creates hours' worth of fragmentation within seconds.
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

// applyLocked passes the limits that follow from the plan and the last measurement to the runtime
// and the node. If the operator has set GOMEMLIMIT, the runtime's limit is left alone. The caller
// must hold mu.
func (k *heapKeeper) applyLocked() {
	p := k.plan.Load()
	soft := p.runtimeLimit(k.last, k.largest.Load())
	if soft != readHeap().soft && os.Getenv("GOMEMLIMIT") == "" { // setting the limit stops the world, so do it only for a change
		debug.SetMemoryLimit(soft)
	}
	if k.budget == nil {
		return
	}
	headroom, overhead := p.headroom(slices.Min(k.nonData[:]))
	k.budget.SetHeadroom(headroom)
	k.budget.EvictEarly(p.earlyEviction(k.last, k.lastData))
	if n := k.node.Load(); n != nil {
		k.overhead = max(overhead, k.mapping.unusable)
		node.OfNode(n).SetMemoryOverhead(k.overhead)
	}
}

// expectAllocation raises the runtime's limit before a large allocation. Otherwise each large
// allocation would start a collection that frees nothing.
func (k *heapKeeper) expectAllocation(size int64) {
	if size <= k.largest.Load() {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.largest.Store(size)
	k.applyLocked()
}

// afterCollection measures the heap and retunes the collector. It runs after each garbage
// collection.
func (k *heapKeeper) afterCollection() {
	select {
	case <-k.stopped:
		return
	case <-k.collected: // discard an outdated measurement
	default:
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	h, p := readHeap(), k.plan.Load()
	h.follow(k.last)
	k.last, k.lastData = h, k.budget.Used()+k.budget.Withheld()-k.overhead
	k.mapping.reconcile(p, h, k.budget, k.largest.Load())
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(min(p.gcPercent(h.live, k.largest.Load()), k.mapping.gcPercent(p, h.live)))
	}
	k.applyLocked()
	// Do not wait for the next tick. The executable's resident pages can grow quickly, and a fast
	// machine can fill the heap within a second of its start.
	trimProgramAbove(p.limit - p.limit/32)
	p.trimProgramBeyond(startPages)
	k.collected <- h
	// The next collection frees this new object, which runs afterCollection again.
	runtime.AddCleanup(new(*byte), (*heapKeeper).afterCollection, k)
}

func (k *heapKeeper) run() {
	tick := time.NewTimer(time.Second)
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
			tick.Reset(sleep.Aligned(time.Second))
			swollen := k.reconcile()
			due := idle.tick(readHeap().collections, k.budget.Used(), swollen)
			if due {
				debug.FreeOSMemory()
			}
		}
	}
}

// reconcile updates the plan, and is called once a second. It reports whether the heap is swollen:
// larger than under ordinary load, or taking memory away from the data.
func (k *heapKeeper) reconcile() (swollen bool) {
	// Read this before locking, because the kernel may take milliseconds for a large cgroup.
	left := k.bounds.leftByOthers(sysinfo.MemoryBound.UsedByOthers)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.share.note(left)
	copy(k.nonData[1:], k.nonData[:])
	k.nonData[0] = k.last.tables + max(k.last.live-k.lastData, 0) + k.defrag.immovable.Load()
	// nonData estimates long-lived memory. Do not let it rise during a long script or a series of
	// large commands, because their working memory would be mistaken for that.
	if k.budget.FrozenFor() >= time.Second || k.plan.Load().isLarge(k.largest.Load()) {
		k.nonData[0] = min(k.nonData[0], k.nonData[1])
	}
	k.largest.Store(k.largest.Load() / 8)
	k.replanLocked()
	p := k.plan.Load()
	p.trimProgramBeyond(programBytes)
	return k.overhead > 0 || readHeap().resident-p.usual/32 > p.usual
}

// An idleCollector decides when to force a collection although no memory is needed. Without it, an
// idle process would keep its memory for minutes after a large command, a flush or a mass expiry.
type idleCollector struct {
	collections int64 // the number of collections already accounted for
	quiet       uint  // ticks since the runtime last collected on its own
	mostUsed    int64 // peak bytes of data since memory was last returned to the system
}

// tick is called once a second, and reports whether to force a collection. One is due when the data
// has shrunk by more than half. Collections are also forced while the heap is larger than usual
// (swollen), with pauses that double, because the heap may be large for a lasting reason.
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

const (
	// programBytes is about how much of the executable a node uses under a steady load.
	programBytes = 8 << 20
	// startPages estimates how much of the executable startup has made resident, beyond
	// programReserve.
	startPages = 24 << 20
)

// trimProgramBeyond releases the resident pages of the executable if they take more than tolerated
// bytes, unless the process is far below its limit. Each release delays requests by a few
// milliseconds, so a large limit adds to the tolerance.
func (p *heapPlan) trimProgramBeyond(tolerated int64) {
	if _, ofFiles := residentBytes(); ofFiles > tolerated+p.limit/128 {
		trimProgramAbove(p.limit / 4)
	}
}

// trimProgramAbove releases the resident pages of the executable if the process is larger than
// size. It does nothing if size is 0, or so large that the executable does not matter.
func trimProgramAbove(size int64) {
	const negligibleFrom = 1 << 30
	if size == 0 || size >= negligibleFrom {
		return
	}
	if resident, _ := residentBytes(); resident > size {
		trimProgram()
	}
}

// SPDX-License-Identifier: Apache-2.0

package service

import (
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/storage/store"
)

// A throttle makes goroutines that allocate wait for the garbage collector.
//
// Go's memory limit is soft. Once the collector has used half of the CPU for a second, the runtime
// stops making allocating goroutines assist it, and the heap grows by everything that they allocate
// during a cycle. On a busy machine this happens early, because the runtime measures wall time.
type throttle struct {
	mu    sync.Mutex // guards began
	began heapState  // the first measurement since the last collection ended

	failedAt atomic.Int64                     // heapState.allocated when Throttle last failed to free enough memory
	forced   atomic.Pointer[forcedCollection] // the last collection that makeSpace forced, or nil
}

// A forcedCollection records the end of a garbage collection that makeSpace has forced.
type forcedCollection struct {
	at        time.Time
	allocated int64 // heapState.allocated
}

// suffices reports whether size bytes fit, and another collection is unlikely to find a better place
// for them: this collection is recent, and less than size bytes have been allocated since.
//
// This matters under a resource limit (ulimit), where hasSpace stays false for as long as the heap
// has no run of size bytes. A replica checks its memory after each MiB of a large transaction. With a
// collection for each check, the replica would read no heartbeat for a whole lease period, and would
// have to receive the transaction again from its start.
func (c *forcedCollection) suffices(p *heapPlan, h heapState, size int64, now time.Time) bool {
	const recent = time.Second
	if c == nil || now.Sub(c.at) >= recent || h.allocated-c.allocated >= size {
		return false
	}
	return h.resident+size <= p.ceiling && p.hasSpaceAfterGC(h, size)
}

// The throttle's waits add up to less than the duration of a lease. The waiting goroutine may be
// the reader of a link, and a longer wait would delay lease renewals until the lease expires.
const (
	shortThrottle  = 50 * time.Millisecond
	longThrottle   = 200 * time.Millisecond
	freeMemoryWait = 500 * time.Millisecond
	// defragWait is how long Fits waits for a defragmentation, which may need a lock that the
	// caller holds.
	defragWait = time.Second
)

// longestWait returns the longest time that an allocating goroutine should wait in the given heap
// state.
//
// The wait is long if the heap is beyond its GC goal or its limit. Each GC cycle first allows a
// small amount of allocation, so that a service with a full heap still makes progress. The wait is
// short if memory is tight and tiedUp is set, which means that other work is about to release
// memory that a collection cannot free. Otherwise it is 0.
func (b *throttle) longestWait(h heapState, p *heapPlan, tiedUp bool) time.Duration {
	const leastPart, leastBytes = 256, 512 << 10
	b.mu.Lock()
	defer b.mu.Unlock()
	if h.collections != b.began.collections {
		b.began = h
	}
	allocated := h.allocated - b.began.allocated
	overdue := allocated > h.goal-h.live || h.inUse() > min(h.soft, p.ceiling)
	switch {
	case overdue && allocated > max(p.usual/leastPart, leastBytes):
		return longThrottle
	case tiedUp && (h.inUse() > p.usual || p.isNearlyMapped(h)):
		return shortThrottle
	}
	return 0
}

// Throttle slows down work that cannot be refused, and tries to free memory for the size bytes that
// the work allocates next.
func (k *heapKeeper) Throttle(size int64, by store.Step) {
	k.expectAllocation(size)
	p, h := k.plan.Load(), readHeap()
	// A full sync can fill the heap before the pages that startup has made resident are released,
	// so release them here if memory gets tight.
	if h.resident > p.usual-startPages {
		trimProgramAbove(p.limit + p.limit/toleratedExcess)
	}
	// Wait for the collector, or for other work that is about to release memory.
	tiedUp := func() bool { return by == store.PinnedStep || (by == store.FreeStep && k.defrag.active.Load()) }
	for began := time.Now(); time.Since(began) < k.throttle.longestWait(h, p, tiedUp()); h = readHeap() {
		time.Sleep(time.Millisecond)
	}
	// If freeing memory has just failed, do not try again until somewhat more has been allocated.
	justFailed := h.allocated+size-k.throttle.failedAt.Load() < p.ceiling-p.maxInUse()
	if p.hasSpace(h, size) || justFailed {
		return
	}
	// Replies that are being sent release their memory within moments, so a large allocation
	// retries for a while.
	for began := time.Now(); time.Since(began) < freeMemoryWait; time.Sleep(shortThrottle) {
		fits := k.makeSpace(size, shortThrottle)
		if fits {
			return
		}
		if !p.isLarge(size) {
			break
		}
	}
	k.throttle.failedAt.Store(h.allocated)
}

// Fits reports whether the process may grow by size bytes. It is the check for work that can be
// refused. Before it returns false, it collects garbage, and defragments the heap if that could
// help. It evicts nothing.
func (k *heapKeeper) Fits(size int64) bool {
	k.expectAllocation(size)
	return k.makeSpace(size, defragWait)
}

// makeSpace tries to free enough memory for size bytes, and reports whether they fit. It waits at
// most maxWait for a defragmentation, which then continues in the background.
func (k *heapKeeper) makeSpace(size int64, maxWait time.Duration) bool {
	p, h := k.plan.Load(), readHeap()
	if p.hasSpace(h, size) || k.throttle.forced.Load().suffices(p, h, size, time.Now()) {
		return true
	}
	trimProgram()
	debug.FreeOSMemory()
	h = readHeap()
	k.throttle.forced.Store(&forcedCollection{time.Now(), h.allocated})
	// Defragment only if reclaiming all unused space within pages would be enough.
	if !p.hasSpaceAfterGC(h, size) && h.inUse()-h.gaps+size <= p.maxInUse() {
		k.awaitDefragmentation(maxWait)
		h = readHeap()
	}
	return p.hasSpaceAfterGC(h, size)
}

func (k *heapKeeper) awaitDefragmentation(maxWait time.Duration) {
	done, timeout := make(chan struct{}), time.After(maxWait)
	select {
	case k.urgent <- done:
	case <-timeout:
		return
	}
	select {
	case <-done:
	case <-timeout:
	}
}

// hasSpace reports whether size bytes fit without a collection. It assumes the worst case, in which
// the allocation reuses none of the pages that are already resident.
func (p *heapPlan) hasSpace(h heapState, size int64) bool {
	return h.resident+size <= p.ceiling && p.hasRun(h, size, p.usual)
}

// hasSpaceAfterGC reports whether size bytes fit after a collection. It leaves a margin, so that
// the next collection is not needed at once.
func (p *heapPlan) hasSpaceAfterGC(h heapState, size int64) bool {
	return h.inUse()+size <= p.maxInUse() && p.hasRun(h, size, p.mappable-lastReserve)
}

// SPDX-License-Identifier: Apache-2.0

package service

import (
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/storage/store"
)

// Go's limit is soft. Once the collector has had half of the CPU for a second, the runtime no longer makes goroutines
// that allocate help it, and the heap grows by all that they allocate during a cycle. On a busy machine that
// happens early, because the runtime measures wall time. A brake has them wait for the cycle instead.
type throttle struct {
	mu    sync.Mutex // guards began
	began heapState  // the first that was read since a cycle has ended

	failedAt atomic.Int64 // heapState.allocated when the brake last found no room
}

// The waits of the brake add up to less than a lease, since the reader of a link may be the one that waits.
const (
	shortThrottle  = 50 * time.Millisecond
	longThrottle   = 200 * time.Millisecond
	freeMemoryWait = 500 * time.Millisecond
	defragWait     = time.Second // of the check, for a defragmentation, which may need a lock that the caller holds
)

// longestWait is 0 unless the heap is beyond its goal or its limit. Each cycle allows a little, so that a heap without
// any room still serves. tiedUp says that other work is about to release memory which no collection frees.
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

// Throttle slows down work that cannot be refused, and frees room for the size bytes that it allocates next.
func (k *heapKeeper) Throttle(size int64, by store.Step) {
	k.expectAllocation(size)
	p, h := k.plan.Load(), readHeap()
	const startPages = 24 << 20 // of the program, beyond its reserve; a refill can fill the heap while they are still resident
	if h.resident > p.usual-startPages {
		trimProgramAbove(p.limit + p.limit/toleratedExcess)
	}
	tiedUp := func() bool { return by == store.PinnedStep || (by == store.FreeStep && k.defrag.active.Load()) }
	for began := time.Now(); time.Since(began) < k.throttle.longestWait(h, p, tiedUp()); h = readHeap() {
		time.Sleep(time.Millisecond)
	}
	justFailed := h.allocated+size-k.throttle.failedAt.Load() < p.ceiling-p.maxInUse()
	if p.hasSpace(h, size) || justFailed {
		return
	}
	// Replies that are being sent free their memory within moments, so a large allocation waits for that.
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

// Fits is the check for work that can be refused: it reports whether the process may grow by size bytes. Before it
// says no, it collects the garbage and closes the gaps. It evicts nothing.
func (k *heapKeeper) Fits(size int64) bool {
	k.expectAllocation(size)
	return k.makeSpace(size, defragWait)
}

// makeSpace makes room for size bytes, and reports whether it has. A defragmentation that outlasts the patience goes on.
func (k *heapKeeper) makeSpace(size int64, maxWait time.Duration) bool {
	p := k.plan.Load()
	if p.hasSpace(readHeap(), size) {
		return true
	}
	trimProgram()
	debug.FreeOSMemory()
	h := readHeap()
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

// belowLimit reports whether size bytes fit even if they take no page that the process has at present.
func (p *heapPlan) hasSpace(h heapState, size int64) bool {
	return h.resident+size <= p.ceiling && p.hasRun(h, size, p.usual)
}

// hasSpaceAfterGC is the stricter test that follows a collection, so that the next one is not needed at once.
func (p *heapPlan) hasSpaceAfterGC(h heapState, size int64) bool {
	return h.inUse()+size <= p.maxInUse() && p.hasRun(h, size, p.mappable-lastReserve)
}

// SPDX-License-Identifier: Apache-2.0

package store

// A process that limits its heap must slow down any work that creates garbage faster than the
// collector can free it. This file estimates that garbage, and calls Heap.Throttle at intervals.

const (
	paceEvery   = 256 << 10 // bytes of garbage between calls to Heap.Throttle
	writeWeight = 4 << 10   // a generous estimate of a write's garbage, excluding its value
	// garbage of one write while an old version is pinned: copies of two leaves and their parents
	pinnedWeight = 16 << 10
)

// A Heap keeps the process within its memory limit. Its methods are safe for concurrent use. They
// wait only for a bounded time, so they may be called under a shard's lock.
type Heap interface {
	// Throttle waits while garbage is being created faster than it is collected. The caller is
	// about to allocate size bytes.
	Throttle(size int64, by Step)
	// Fits reports whether the process may grow by size bytes. It frees what it can before
	// returning false.
	Fits(size int64) bool
}

// A Step tells Heap.Throttle what kind of work is being slowed down.
type Step uint8

// The kinds of steps.
const (
	// the caller may hold a shard's lock, so it must not wait for defragmentation
	LockedStep Step = iota
	FreeStep        // the caller holds no shard's lock
	// a write made while an old version is pinned (Budget.Pin); no shard's lock is held
	PinnedStep
)

// SetHeap sets the Heap that throttles writers. It must be called before any other use of the
// Budget.
func (b *Budget) SetHeap(h Heap) { b.heap = h }

// Prepare lets the garbage collector catch up before a large allocation that cannot be refused,
// such as for a write received from the primary.
func (b *Budget) Prepare(size int) {
	switch {
	case size >= MinWorkMemory && b.heap != nil:
		b.heap.Throttle(int64(size), LockedStep)
	case size >= paceEvery/4:
		// A few dozen such allocations during one collection exceed the reserve of a small limit.
		b.pace(LockedStep, int64(size))
	}
}

// Pin records that an old version of a large value stays referenced until Unpin. Meanwhile writes
// copy the parts that they change, and the garbage collector cannot free the originals, so writers
// are throttled more.
func (b *Budget) Pin() { b.pins.Add(1) }

// Unpin ends a Pin.
func (b *Budget) Unpin() { b.pins.Add(-1) }

// Pace accounts for one step of a long pass, and occasionally waits for the garbage collector. The
// caller must not hold a shard's lock.
func (b *Budget) Pace() { b.pace(FreeStep, writeWeight) }

// Throttle accounts for one step of a long write, and may be called under the shard's lock. It
// waits only for the garbage collector.
func (b *Budget) Throttle() { b.pace(LockedStep, writeWeight) }

// paceWrite accounts for the garbage of one write, and occasionally waits for the garbage
// collector.
func (b *Budget) paceWrite() {
	if b.pins.Load() > 0 {
		b.pace(PinnedStep, pinnedWeight)
	} else {
		b.pace(FreeStep, writeWeight)
	}
}

// pace adds weight bytes to the garbage estimate, and calls Heap.Throttle once per paceEvery bytes.
// Checking the heap on every step would cost more than most steps do.
func (b *Budget) pace(step Step, weight int64) {
	if b.heap == nil || !b.paced.Load() {
		return
	}
	unpaced := b.unpaced.Add(weight)
	if unpaced >= paceEvery {
		b.unpaced.Store(0)
		b.heap.Throttle(0, step)
	}
}

// Allocated adds a newly allocated value to the garbage estimate that Pace uses. Small values are
// already covered by writeWeight.
func (b *Budget) Allocated(bytes int) {
	if bytes > writeWeight && b.heap != nil {
		b.unpaced.Add(int64(bytes))
	}
}

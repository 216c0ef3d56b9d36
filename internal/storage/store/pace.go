// SPDX-License-Identifier: Apache-2.0

package store

// A program that bounds its heap has to slow down any work that makes garbage faster than it is collected.

const (
	paceEvery    = 256 << 10 // bytes
	writeWeight  = 4 << 10   // more garbage than most writes leave beside their value
	pinnedWeight = 16 << 10  // the copies of two leaves and their parents
)

// A Heap keeps the process within its memory. Its methods may be called concurrently. Their waits are bounded, so they
// may be called under the lock of a shard.
type Heap interface {
	// Throttle waits while garbage is made faster than it is collected. The caller is about to allocate size bytes.
	Throttle(size int64, by Step)
	// Fits reports whether the process may grow by size bytes. Before it says no, it frees what it can.
	Fits(size int64) bool
}

// A Step is a kind of work that a Heap slows down.
type Step uint8

// The kinds of steps.
const (
	LockedStep Step = iota // the caller may hold the lock of a shard, which a defragmentation needs
	FreeStep               // it holds none
	PinnedStep             // it holds none, and has written during a Pin
)

// SetHeap precedes all other use of the Budget.
func (b *Budget) SetHeap(h Heap) { b.heap = h }

// Prepare precedes a large allocation that cannot be refused, such as for a write that the primary has made.
func (b *Budget) Prepare(size int) {
	if size >= LeastWork && b.heap != nil {
		b.heap.Throttle(int64(size), LockedStep)
	}
}

// Pin says that a version of a large value is kept until Unpin. Writes copy what they change of it, and no
// collection frees the originals.
func (b *Budget) Pin() { b.pins.Add(1) }

// Unpin ends a Pin.
func (b *Budget) Unpin() { b.pins.Add(-1) }

// Pace follows a step of a pass, and calls the brake now and then. The caller has locked no shard.
func (b *Budget) Pace() { b.pace(FreeStep, writeWeight) }

// Throttle follows a step of one long write, under the lock of its shard. It only waits for the collector.
func (b *Budget) Throttle() { b.pace(LockedStep, writeWeight) }

// paceWrite is Pace for a write.
func (b *Budget) paceWrite() {
	if b.pins.Load() > 0 {
		b.pace(PinnedStep, pinnedWeight)
	} else {
		b.pace(FreeStep, writeWeight)
	}
}

// pace counts the garbage of a step. Reading the state of the heap would cost more than most steps do.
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

// Allocated counts a value for Pace.
func (b *Budget) Allocated(bytes int) {
	if bytes > writeWeight && b.heap != nil {
		b.unpaced.Add(int64(bytes))
	}
}

// SPDX-License-Identifier: Apache-2.0

package store

// A program that bounds its heap has to slow down any work that makes garbage faster than it is collected.

const (
	paceEvery    = 256 << 10 // bytes
	writeWeight  = 4 << 10   // more garbage than most writes leave beside their value
	pinnedWeight = 16 << 10  // the copies of two leaves and their parents
)

// SetPacer sets the functions of Pace and Prepare, which may wait for the collector. It precedes all other use of the Budget.
// The argument of wait says that a write has run during a Pin.
func (b *Budget) SetPacer(wait func(pinned bool), prepare func(size int)) {
	b.pacer, b.prepare = wait, prepare
}

// SetBrake sets the function of Brake, which takes no lock of this package. It precedes all other use of the Budget.
func (b *Budget) SetBrake(wait func()) { b.brake = wait }

// SetCompactor sets the function of Compact. It precedes all other use of the Budget.
func (b *Budget) SetCompactor(compact func(size int64)) { b.compact = compact }

// Compact returns when the heap has so many bytes in free pages, or cannot have. Evicted keys leave only gaps, which
// serve values of their own size. It may take seconds, so its caller holds no lock.
func (b *Budget) Compact(size int64) {
	if b.compact != nil {
		b.compact(size)
	}
}

// Prepare precedes the allocation of a long string, which the collector cannot pace.
func (b *Budget) Prepare(size int) {
	const long = 1 << 20
	if size > long && b.prepare != nil {
		b.prepare(size)
	}
}

// Pin says that a version of a large value is kept until Unpin. Writes copy what they change of it, and no
// collection frees the originals.
func (b *Budget) Pin() { b.pins.Add(1) }

// Unpin ends a Pin.
func (b *Budget) Unpin() { b.pins.Add(-1) }

// Pace follows a step of a pass, and calls the pacer now and then. The caller has locked no shard.
func (b *Budget) Pace() { b.pace(false, writeWeight) }

// Brake is Pace for a step of one long write, whose shard is locked. It only waits for the collector.
func (b *Budget) Brake() {
	if b.brake == nil {
		return
	}
	due := b.addStep(writeWeight)
	if due {
		b.brake()
	}
}

// paceWrite is Pace for a write.
func (b *Budget) paceWrite() {
	if b.pins.Load() > 0 {
		b.pace(true, pinnedWeight)
	} else {
		b.pace(false, writeWeight)
	}
}

func (b *Budget) pace(pinned bool, weight int64) {
	if b.pacer == nil {
		return
	}
	due := b.addStep(weight)
	if due {
		b.pacer(pinned)
	}
}

// addStep counts the garbage of a step, and reports whether the collector is to be waited for.
func (b *Budget) addStep(weight int64) (due bool) {
	if !b.paced.Load() {
		return false
	}
	due = b.unpaced.Add(weight) >= paceEvery
	if due {
		b.unpaced.Store(0)
	}
	return due
}

// Allocated counts a value for Pace.
func (b *Budget) Allocated(bytes int) {
	if bytes > writeWeight && b.pacer != nil {
		b.unpaced.Add(int64(bytes))
	}
}

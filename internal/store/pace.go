// SPDX-License-Identifier: Apache-2.0

package store

// A program that bounds its heap has to slow down any work that makes garbage faster than it is collected.

const (
	paceEvery   = 256 << 10 // bytes
	writeWeight = 4 << 10   // more garbage than most writes leave beside their value
)

// SetPacer sets the functions of Pace and Prepare, which may wait for the collector. It precedes all other use of the Budget.
func (b *Budget) SetPacer(wait func(), prepare func(size int)) { b.pacer, b.prepare = wait, prepare }

// Prepare precedes the allocation of a long string, which the collector cannot pace.
func (b *Budget) Prepare(size int) {
	const long = 1 << 20
	if size > long && b.prepare != nil {
		b.prepare(size)
	}
}

// Pace follows a write, or a step of a pass, and calls the pacer now and then. The caller has locked no shard.
func (b *Budget) Pace() {
	if b.pacer == nil || !b.sendsReads.Load() { // that is set from half of the limit on
		return
	}
	unpaced := b.unpaced.Add(writeWeight)
	if unpaced >= paceEvery {
		b.unpaced.Store(0)
		b.pacer()
	}
}

// Allocated counts a value for Pace.
func (b *Budget) Allocated(bytes int) {
	if bytes > writeWeight && b.pacer != nil {
		b.unpaced.Add(int64(bytes))
	}
}

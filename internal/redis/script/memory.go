// SPDX-License-Identifier: Apache-2.0

package script

import (
	"math"
	"runtime"
	"runtime/metrics"
	"slices"
	"time"
)

// A Heap decides how much memory the scripts of a process with a memory limit may take.
type Heap interface {
	// Reserve returns why the process may not grow by so many bytes. It may wait for the collector.
	Reserve(bytes int) error
}

// maxMemory is by how much a script without any limit may take the process past the size at which the next collection
// starts. What it allocates between two checks adds to that.
var maxMemory uint64 = 384 << 20

const (
	heldFactor      = 4 // the host's figure is an estimate, and garbage grows with the heap
	largeAllocation = 1 << 20
)

// readMemory returns the size of the heap, and the size at which it is collected. Both include the stacks, since Lua's
// calls recurse in Go.
func readMemory() (used, goal uint64) {
	samples := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/heap/goal:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	metrics.Read(samples)
	n := func(i int) uint64 { return samples[i].Value.Uint64() }
	return n(0) + n(2), n(1) + n(2)
}

// softLimit returns the memory limit of Go's runtime, which is math.MaxInt64 for none.
func softLimit() uint64 {
	sample := []metrics.Sample{{Name: "/gc/gomemlimit:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

// becomeHeavy sets the size of the heap up to which the run goes on unchecked.
func (l *state) becomeHeavy(used, goal uint64) {
	l.tables.stop()
	l.functions.stop()
	l.captured.stop()
	l.meter.heavy, l.meter.heapLimit = true, max(used, goal)+maxMemory
	switch limit := softLimit(); {
	case l.run.Heap != nil: // a small script must not fail for the memory that others have taken
		l.meter.heapLimit = used + largeAllocation
	case limit < math.MaxInt64: // as for an exact region: the runtime's limit is all that is known of the system's
		const excessPart, roomPercent = 64, 80
		l.meter.heapLimit = max(max(used, goal)+limit/excessPart, limit/100*roomPercent)
	}
}

// checkHeap ends the run if the heap is too large, or would be with some more bytes.
func (l *state) checkHeap(more uint64) {
	m := &l.meter
	used, goal := readMemory()
	if !m.heavy {
		l.becomeHeavy(used, goal)
	}
	switch most := m.heapLimit + heldFactor*m.held; {
	case used+more <= m.heapLimit:
	case l.run.Heap != nil:
		if err := l.run.Heap.Reserve(max(int(more), largeAllocation)); err != nil {
			l.abort(ErrMemory)
		}
	case used+more > most:
		const sparePart = 32 // with less, the run would do little but collect
		l.collect()
		used, _ = readMemory()
		if used+more > most-most/sparePart {
			l.abort(ErrMemory)
		}
	}
}

// collect waits for a collection. That takes seconds in a large heap, so the run can be ended meanwhile.
func (l *state) collect() {
	done := make(chan struct{})
	go func() {
		runtime.GC()
		close(done)
	}()
	for {
		select {
		case <-done:
			return
		case <-time.After(heapEvery):
			l.poll(l.checkTime())
		}
	}
}

// checkAlloc precedes an allocation that may be too large to be noticed only afterwards.
func (l *state) checkAlloc(bytes int) {
	if bytes >= largeAllocation {
		l.checkHeap(uint64(bytes))
	}
}

// checkTableGrowth precedes a write to a table, which may resize it.
func (l *state) checkTableGrowth(t *table, key value) {
	if t.hashSize > longHead {
		l.checkAlloc(t.growth(key))
	}
}

// checkStackGrowth precedes calls deeper than any before. Go moves a full stack to a larger one.
func (l *state) checkStackGrowth(depth int) {
	const levelBytes, between = 256, 1024
	l.meter.deepest = depth + between
	l.checkAlloc(depth * levelBytes)
}

// grow makes room for n more bytes of a string that is being built.
func (l *state) grow(b []byte, n int) []byte {
	if n <= cap(b)-len(b) {
		return b
	}
	l.checkAlloc(len(b) + max(n, len(b)/4))
	return slices.Grow(b, n)
}

// appendText extends a string that is being built, up to MaxString.
func (l *state) appendText(b []byte, s string) []byte {
	if len(b)+len(s) > MaxString {
		l.failTooLarge(l.caller(1))
	}
	return append(l.grow(b, len(s)), s...)
}

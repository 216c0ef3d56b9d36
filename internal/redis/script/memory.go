// SPDX-License-Identifier: Apache-2.0

package script

import (
	"math"
	"runtime"
	"runtime/metrics"
	"slices"
	"time"
)

// maxMemory is by how much the heap of a full process may grow beyond the size at which the next collection
// starts. What a script allocates between two checks adds to it. Under a soft limit of the runtime,
// memoryShare of that is the most: the host makes more room by evicting keys, and runs the script again.
var maxMemory uint64 = 128 << 20

const (
	memoryShare     = 64
	stringShare     = 16 // of the soft limit: the longest string that a script may make
	roomPercent     = 80 // of the soft limit: up to there, a script may use whatever is free
	unlimitedFactor = 3  // times maxMemory is the room without a soft limit
	heldFactor      = 4  // the host's figure is an estimate, and garbage grows with the heap
	largeAllocation = 1 << 20
)

// A memoryUse is that of the process. Its figures include the stacks, since Lua's calls recurse in Go.
type memoryUse struct {
	used, goal uint64
	limit      uint64 // math.MaxInt64 for none
}

func readMemory() memoryUse {
	samples := []metrics.Sample{
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/heap/goal:bytes"},
		{Name: "/memory/classes/heap/stacks:bytes"}, {Name: "/gc/gomemlimit:bytes"},
	}
	metrics.Read(samples)
	n := func(i int) uint64 { return samples[i].Value.Uint64() }
	return memoryUse{used: n(0) + n(2), goal: n(1) + n(2), limit: n(3)}
}

// becomeHeavy sets the limits of a run's memory.
func (l *state) becomeHeavy(now memoryUse) {
	l.tables.stop()
	l.functions.stop()
	l.captured.stop()
	m, before := &l.meter, max(now.used, now.goal)
	m.heavy, m.longest = true, now.limit/stringShare
	m.heapMost, m.room = before+min(maxMemory, now.limit/memoryShare), now.limit/100*roomPercent
	if now.limit == math.MaxInt64 {
		m.room = before + unlimitedFactor*maxMemory
	}
}

// checkHeap ends the run if the heap is too large, or would be with some more bytes. Other goroutines use
// the heap too, so the limit is generous.
func (l *state) checkHeap(more uint64) {
	m, now := &l.meter, readMemory()
	if !m.heavy {
		l.becomeHeavy(now)
	}
	most := max(m.heapMost, m.room)
	if now.limit == math.MaxInt64 { // under a limit the host has reserved what it holds
		most = max(most, m.heapMost+heldFactor*m.held)
	}
	if now.used+more <= most {
		return
	}
	l.collect()
	const sparePart = 32 // with less, the run would do little but collect
	if readMemory().used+more > most-most/sparePart {
		l.end(ErrMemory)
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

// expect precedes an allocation that may be too large to be noticed only afterwards.
func (l *state) expect(bytes int) {
	if bytes >= largeAllocation {
		l.checkHeap(uint64(bytes))
	}
}

// expectKey precedes a write to a table, which may resize it.
func (l *state) expectKey(t *table, key value) {
	if t.hashSize > longHead {
		l.expect(t.growth(key))
	}
}

// expectDepth precedes calls deeper than any before. Go moves a full stack to a larger one.
func (l *state) expectDepth(depth int) {
	const levelBytes, between = 256, 1024
	l.meter.deepest = depth + between
	l.expect(depth * levelBytes)
}

// grow makes room for n more bytes of a string that is being built.
func (l *state) grow(b []byte, n int) []byte {
	if n <= cap(b)-len(b) {
		return b
	}
	l.expect(len(b) + max(n, len(b)/4))
	return slices.Grow(b, n)
}

// appendText extends a string that is being built, up to MaxString.
func (l *state) appendText(b []byte, s string) []byte {
	if len(b)+len(s) > MaxString {
		l.failTooLarge(l.caller(1))
	}
	return append(l.grow(b, len(s)), s...)
}

// SPDX-License-Identifier: Apache-2.0

package service

import (
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"time"
)

// Go's limit is soft. Once the collector has had half of the CPU for a second, the runtime no longer makes goroutines
// that allocate help it, and the heap grows by all that they allocate during a cycle. On a busy machine that
// happens early, because the runtime measures wall time. A brake has them wait for the cycle instead.
type brake struct {
	relieve func() // frees what needs no collection

	mu      sync.Mutex // guards the fields below
	samples []metrics.Sample
	began   collectorState // the first that was read since a cycle has ended
}

type collectorState struct {
	cycles, allocated int64 // so far
	room              int64 // for allocations until the end of the next cycle
	inUse, limit      int64 // free pages are not in use: the runtime returns them as needed
}

// defragmenting is set while the heapKeeper closes gaps.
var defragmenting atomic.Bool

// The longest waits are short beside the timeouts of links and leases.
const (
	shortBrake = 50 * time.Millisecond
	longBrake  = 200 * time.Millisecond // beyond the limit
)

func (b *brake) wait(tiedUp func() bool) {
	for began := time.Now(); time.Since(began) < b.read(tiedUp()); {
		b.relieve()
		time.Sleep(time.Millisecond)
	}
}

// read returns the longestWait of the present.
func (b *brake) read(tiedUp bool) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.samples == nil {
		b.samples = []metrics.Sample{
			{Name: "/gc/cycles/total:gc-cycles"}, {Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/goal:bytes"}, {Name: "/gc/heap/live:bytes"},
			{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}, {Name: "/gc/gomemlimit:bytes"},
			{Name: "/memory/classes/heap/free:bytes"},
		}
	}
	metrics.Read(b.samples)
	n := func(i int) int64 { return int64(b.samples[i].Value.Uint64()) }
	now := collectorState{cycles: n(0), allocated: n(1), room: n(2) - n(3), inUse: n(4) - n(5) - n(7), limit: n(6)}
	return b.longestWait(now, tiedUp)
}

// longestWait is 0 unless memory is tight, and more has been allocated than the cycle has room for. Each
// cycle allows a little, so that a heap without any room still serves. tiedUp says that other work is about to
// release memory which no collection frees.
func (b *brake) longestWait(now collectorState, tiedUp bool) time.Duration {
	const leastPart, leastPartBeyond, leastBytes = 64, 256, 512 << 10
	if now.cycles != b.began.cycles {
		b.began = now
	}
	allocated := now.allocated - b.began.allocated
	switch {
	case now.inUse > now.limit && allocated > max(now.limit/leastPartBeyond, leastBytes):
		return longBrake
	case now.inUse > now.limit-now.limit/leastPart && tiedUp:
		return shortBrake
	case now.inUse > now.limit-now.limit/8 && allocated > max(now.room, now.limit/leastPart):
		return shortBrake
	}
	return 0
}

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
	mu      sync.Mutex // guards the fields below
	samples []metrics.Sample
	began   collectorState // the first that was read since a cycle has ended
}

type collectorState struct {
	cycles, allocated int64 // so far
	room              int64 // for allocations until the end of the next cycle
	inUse, limit      int64
}

// defragmenting is set while the heapKeeper closes gaps.
var defragmenting atomic.Bool

// longestBrake is short beside the timeouts of links and leases.
const longestBrake = 50 * time.Millisecond

func (b *brake) wait() {
	for began := time.Now(); b.engaged() && time.Since(began) < longestBrake; {
		time.Sleep(time.Millisecond)
	}
}

func (b *brake) engaged() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.samples == nil {
		b.samples = []metrics.Sample{
			{Name: "/gc/cycles/total:gc-cycles"}, {Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/goal:bytes"}, {Name: "/gc/heap/live:bytes"},
			{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}, {Name: "/gc/gomemlimit:bytes"},
		}
	}
	metrics.Read(b.samples)
	n := func(i int) int64 { return int64(b.samples[i].Value.Uint64()) }
	return b.overruns(collectorState{cycles: n(0), allocated: n(1), room: n(2) - n(3), inUse: n(4) - n(5), limit: n(6)})
}

// overruns reports whether memory is tight, and more has been allocated than the cycle has room for. Each
// cycle allows a little, so that a heap without any room still serves.
func (b *brake) overruns(now collectorState) bool {
	const leastPart = 64
	if now.cycles != b.began.cycles {
		b.began = now
	}
	if defragmenting.Load() && now.inUse-now.limit > now.limit/leastPart { // no collection frees the gaps
		return true
	}
	tight := now.inUse > now.limit-now.limit/8
	return tight && now.allocated-b.began.allocated > max(now.room, now.limit/leastPart)
}

// SPDX-License-Identifier: Apache-2.0

package service

import (
	"runtime/metrics"
	"sync"
	"sync/atomic"

	"lateral/internal/app/node"
)

// A pacer is that of a node's heap. While the node opens, it also does a heapKeeper's work, because the replay of a log
// makes the gaps of hours in seconds. It sets no overhead, which would evict what the files hold.
type pacer struct {
	brake  brake
	moving *defragmenter
	limit  int64
	opened atomic.Bool

	mu sync.Mutex // guards the fields below
	fragmentation
	cycles uint64
}

// paceHeap precedes the opening of a node, whose end sets opened.
func paceHeap(heap *node.Heap, limit int64) *pacer {
	p := &pacer{limit: limit, moving: &defragmenter{heap: heap}}
	p.brake.relieve = func() { trimEarly(limit) }
	heap.Pace, heap.Prepare, heap.Compact = p.pace, collectBefore, p.moving.compact
	heap.Brake = func() { p.brake.wait(func() bool { return false }) } // a defragmentation may be waiting for the caller
	trimProgramUnder(limit)
	return p
}

func (p *pacer) pace(pinned bool) {
	if !p.opened.Load() {
		p.keepHeap()
	}
	p.brake.wait(func() bool { return pinned || defragmenting.Load() })
}

func (p *pacer) keepHeap() {
	p.mu.Lock()
	defer p.mu.Unlock()
	cycles := []metrics.Sample{{Name: "/gc/cycles/total:gc-cycles"}}
	metrics.Read(cycles)
	if cycles[0].Value.Uint64() == p.cycles {
		return
	}
	p.cycles = cycles[0].Value.Uint64()
	h := p.readHeap()
	trimEarly(p.limit)
	room := runtimeLimit.fit(h)
	if room < p.limit/tightPart {
		p.moving.closeGaps(h, p.limit)
	}
}

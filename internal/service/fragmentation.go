// SPDX-License-Identifier: Apache-2.0

package service

import (
	"runtime"
	"runtime/metrics"

	"lateral"
)

// Go's heap is never compacted, and a page serves objects of one size. So the eviction of small
// values makes no room for large ones until whole pages are free. A fragmentation makes the node
// evict for these gaps too, while they leave the collector no room.
type fragmentation struct {
	node     *lateral.Node
	overhead int64 // as last set
}

// Parts of the memory limit.
const (
	tightPart     = 16 // with less room for garbage than this, the gaps are no garbage of the last cycle
	toleratedPart = 32 // gaps that the share for garbage covers
)

// nextOverhead returns the overhead after a collection. room is how far the heap may grow until the
// next one. Without pressure the overhead fades, so that the data finds its level again.
func nextOverhead(overhead, limit, room, gaps int64) int64 {
	excess := max(gaps-limit/toleratedPart, 0)
	if room < limit/tightPart {
		return excess
	}
	return min(overhead-overhead/8, excess)
}

// watchFragmentation runs again after each collection, until the node ends.
func watchFragmentation(f *fragmentation) {
	select {
	case <-f.node.Done():
		return
	default:
	}
	heap := []metrics.Sample{{Name: "/gc/heap/goal:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/unused:bytes"}}
	metrics.Read(heap)
	room := int64(heap[0].Value.Uint64()) - int64(heap[1].Value.Uint64())
	limit := f.node.MaxMemory()
	if live := int64(heap[1].Value.Uint64()); live < limit/4 { // a small heap has little room by choice
		room = limit
	}
	f.overhead = nextOverhead(f.overhead, limit, room, int64(heap[2].Value.Uint64()))
	f.node.SetMemoryOverhead(f.overhead)
	runtime.AddCleanup(new(*byte), watchFragmentation, f)
}

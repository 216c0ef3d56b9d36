// SPDX-License-Identifier: Apache-2.0

package service

import (
	"runtime"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/app/node"
)

// A defragmenter closes the gaps in a node's heap. Its methods may be called concurrently.
type defragmenter struct {
	heap      *node.Heap
	immovable atomic.Int64 // gaps that the last pass could not close

	mu        sync.Mutex // held for a pass; guards restUntil
	restUntil time.Time  // bounds the share of the passes in the time
}

// gapsPart of the live heap, and minGaps, are the gaps that are worth a pass over all keys.
const gapsPart, minGaps = 48, 2 << 20

// garbageGapsPart of the values is the gaps that a pass leaves for garbage, unless it is thorough. A cache that reuses
// the memory of evicted keys makes less garbage than that, and needs whole pages for the rest.
const garbageGapsPart = 16

// atMost does some work, and rests long enough that it takes a part of the time. The caller holds mu.
func (d *defragmenter) atMost(part time.Duration, work func()) {
	began := time.Now()
	work()
	d.restUntil = began.Add(part * time.Since(began))
}

func (d *defragmenter) pass(thorough bool) (worthwhile bool) {
	defragmenting.Store(true)
	defer defragmenting.Store(false)
	return d.heap.Defragment(thorough) >= minGaps/2
}

// closeGaps follows a collection.
func (d *defragmenter) closeGaps(h heapState, limit int64) {
	d.immovable.Store(min(d.immovable.Load(), h.gaps))
	urgent := h.room < limit/tightPart
	if d.heap.Reserved() > 0 && !urgent { // compact follows the evictions, unless the collector would run all through them
		return
	}
	if d.heap.Withheld() > minGaps { // a pass would take the values of an undo list for gaps, and free nothing
		return
	}
	free := d.mu.TryLock()
	if !free {
		return
	}
	defer d.mu.Unlock()
	gaps := h.gaps - h.cycle // the others may be garbage, which the next writes replace
	if gaps-d.immovable.Load() < max(h.live/gapsPart, minGaps) || (time.Now().Before(d.restUntil) && !urgent) {
		return
	}
	d.atMost(2, func() {
		worthwhile := d.pass(h.cycle < h.live/garbageGapsPart)
		if !worthwhile {
			d.immovable.Store(gaps)
		}
	})
}

// collect collects garbage, unless that has taken too much of the time.
func (d *defragmenter) collect() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Now().After(d.restUntil) {
		d.atMost(10, runtime.GC)
	}
}

// compact is that of node.Heap. A pass moves a bounded part of the values, so it may take several.
func (d *defragmenter) compact(size int64) {
	const mostPasses, garbagePart = 4, 2
	size += size / garbagePart
	if hasPages(size) {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if hasPages(size) {
		return
	}
	runtime.GC()
	for passes := 0; passes < mostPasses && !hasPages(size) && hasGaps(); passes++ {
		worthwhile := d.pass(true)
		if !worthwhile {
			return
		}
		runtime.GC()
	}
}

// hasPages reports whether so many bytes fit below the goal of the collector, beside all pages that are in use.
func hasPages(size int64) bool {
	samples := []metrics.Sample{
		{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
		{Name: "/memory/classes/heap/free:bytes"}, {Name: "/gc/gomemlimit:bytes"},
	}
	metrics.Read(samples)
	n := func(i int) int64 { return int64(samples[i].Value.Uint64()) }
	return size <= 0 || n(0)-n(1)-n(2) <= n(3)/100*(100-headroomPercent)-size
}

// hasGaps reports whether the heap has more of them than a thorough pass leaves.
func hasGaps() bool {
	const lastingPart = 32 // of the objects
	samples := []metrics.Sample{{Name: "/memory/classes/heap/unused:bytes"}, {Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64() > samples[1].Value.Uint64()/lastingPart+minGaps
}

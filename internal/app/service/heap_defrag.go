// SPDX-License-Identifier: Apache-2.0

package service

import (
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"time"

	"lateral/internal/storage/store"
)

// A defragmenter frees heap pages by moving values out of partly empty pages.
//
// Go never compacts its heap, and each page holds objects of one size. Evicting small values
// therefore leaves gaps, which large values cannot use until whole pages are free. The methods must
// be called only from the heapKeeper's goroutine.
type defragmenter struct {
	budget *store.Budget
	// restUntil is the earliest time for the next regular pass. The pause limits passes to half of
	// the time.
	restUntil time.Time

	active    atomic.Bool
	immovable atomic.Int64 // bytes of gaps that the last pass could not close
}

// A defragmentation pass visits all keys. It is worthwhile if the unused space within pages (the
// gaps) is at least 1/gapsPart of the live heap, and at least minGaps bytes.
const gapsPart, minGaps = 48, 2 << 20

// An ordinary defragmentation pass leaves some unused space within pages, 1/garbageGapsPart of the
// values, which short-lived garbage is expected to fill. If a GC cycle allocates less than that, as
// in a cache that reuses the memory of evicted keys, a thorough pass frees that space too.
const garbageGapsPart = 16

func (d *defragmenter) pass(thorough bool) (worthwhile bool) {
	d.active.Store(true)
	defer d.active.Store(false)
	return d.budget.Defragment(thorough) >= minGaps/2
}

// hasWithheldValues reports whether a transaction is holding many removed values for a rollback. A
// defragmentation pass would mistake their memory for unused space.
func (d *defragmenter) hasWithheldValues() bool { return d.budget.Withheld() > minGaps }

// closeGaps runs one defragmentation pass if there is enough unused space within pages. It is
// called after each garbage collection.
func (d *defragmenter) closeGaps(h heapState, p *heapPlan) {
	d.immovable.Store(min(d.immovable.Load(), h.gaps))
	few := h.lastingGaps()-d.immovable.Load() < max(h.live/gapsPart, minGaps)
	// Pause between passes, unless the fragmentation is causing memory pressure.
	rests := time.Now().Before(d.restUntil) && p.softLimit(h, h.lastingGaps()) == p.usual && !p.isNearlyMapped(h)
	if few || rests || d.hasWithheldValues() {
		return
	}
	began := time.Now()
	worthwhile := d.pass(h.refill < h.live/garbageGapsPart)
	if !worthwhile {
		d.immovable.Store(h.lastingGaps())
	}
	// Only a collection frees the emptied pages. Keep the writers waiting for it, or they would open
	// as many new gaps meanwhile.
	if worthwhile && p.isOutgrown(h) {
		d.active.Store(true)
		runtime.GC()
		d.active.Store(false)
	}
	d.restUntil = time.Now().Add(time.Since(began))
}

// closeAllGaps defragments the heap to free as many pages as possible. One pass moves only a part
// of the values, so it may run several passes.
func (d *defragmenter) closeAllGaps() {
	const mostPasses = 3
	for range mostPasses {
		worthwhile := !d.hasWithheldValues() && d.pass(true)
		if !worthwhile {
			return
		}
		debug.FreeOSMemory()
	}
}

// SPDX-License-Identifier: Apache-2.0

package service

import (
	"runtime/debug"
	"sync/atomic"
	"time"

	"lateral/internal/storage/store"
)

// Go's heap is never compacted, and a page serves objects of one size. So the eviction of small values makes no room
// for large ones until whole pages are free. A defragmenter closes these gaps by moving values. Its methods belong to
// the goroutine of the heapKeeper.
type defragmenter struct {
	budget    *store.Budget
	restUntil time.Time // the passes take at most half of the time

	active    atomic.Bool
	immovable atomic.Int64 // gaps that the last pass could not close
}

// gapsPart of the live heap, and minGaps, are the gaps that are worth a pass over all keys.
const gapsPart, minGaps = 48, 2 << 20

// garbageGapsPart of the values is the gaps that a pass leaves for garbage, unless it is thorough. A cache that reuses
// the memory of evicted keys makes less garbage than that, and needs whole pages for the rest.
const garbageGapsPart = 16

func (d *defragmenter) pass(thorough bool) (worthwhile bool) {
	d.active.Store(true)
	defer d.active.Store(false)
	return d.budget.Defragment(thorough) >= minGaps/2
}

// hasWithheldValues reports whether a transaction keeps many removed values for its undo. A pass would take them for gaps.
func (d *defragmenter) hasWithheldValues() bool { return d.budget.Withheld() > minGaps }

// closeGaps follows a collection.
func (d *defragmenter) closeGaps(h heapState, p *heapPlan) {
	d.immovable.Store(min(d.immovable.Load(), h.gaps))
	few := h.lastingGaps()-d.immovable.Load() < max(h.live/gapsPart, minGaps)
	rests := time.Now().Before(d.restUntil) && p.softLimit(h, h.lastingGaps()) == p.usual && !p.isNearlyMapped(h)
	if few || rests || d.hasWithheldValues() {
		return
	}
	began := time.Now()
	worthwhile := d.pass(h.cycle < h.live/garbageGapsPart)
	if !worthwhile {
		d.immovable.Store(h.lastingGaps())
	}
	d.restUntil = time.Now().Add(time.Since(began))
}

// closeAllGaps frees as many pages as it can. A pass moves a bounded part of the values, so it may take several.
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

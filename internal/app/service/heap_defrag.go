// SPDX-License-Identifier: Apache-2.0

package service

import (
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
	// no regular pass before this time, so that passes take at most half of the time
	restUntil time.Time

	active    atomic.Bool
	immovable atomic.Int64 // bytes of gaps that the last pass could not close
}

// A pass over all keys is worthwhile if the gaps amount to at least 1/gapsPart of the live heap,
// and at least minGaps bytes.
const gapsPart, minGaps = 48, 2 << 20

// Unless a pass is thorough, it leaves gaps of 1/garbageGapsPart of the values for garbage to fill.
// A cache that reuses the memory of evicted keys produces less garbage than that, and needs whole
// pages for the rest.
const garbageGapsPart = 16

func (d *defragmenter) pass(thorough bool) (worthwhile bool) {
	d.active.Store(true)
	defer d.active.Store(false)
	return d.budget.Defragment(thorough) >= minGaps/2
}

// hasWithheldValues reports whether a transaction is holding many removed values for a rollback. A
// pass would mistake them for gaps.
func (d *defragmenter) hasWithheldValues() bool { return d.budget.Withheld() > minGaps }

// closeGaps runs one pass if there are enough gaps. It is called after each garbage collection.
func (d *defragmenter) closeGaps(h heapState, p *heapPlan) {
	d.immovable.Store(min(d.immovable.Load(), h.gaps))
	few := h.lastingGaps()-d.immovable.Load() < max(h.live/gapsPart, minGaps)
	// The rest period applies only while the gaps cause no memory pressure.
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

// closeAllGaps frees as many pages as possible. One pass moves a bounded part of the values, so it
// may run several.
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

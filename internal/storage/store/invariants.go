// SPDX-License-Identifier: Apache-2.0

package store

import (
	"lateral/internal/base/invariant"
	"lateral/internal/storage/eviction"
)

// Check verifies all invariants of the table, even in builds that have invariant checks disabled.
// The table must not be in use.
func (t *Table) Check() {
	var elements, dead, markers, bytes, deadBytes int64
	var rooted int
	// Recount everything from the entries.
	for i := range t.shards {
		s := &t.shards[i]
		t.checkShard(s)
		for slot := range s.used {
			e := s.at(slot)
			if e.free() {
				continue
			}
			t.checkRank(s, e, slot)
			if s.rootsOf(slot) != nil {
				rooted++
			}
			if isLive(e.state) {
				elements, bytes = elements+1, bytes+e.Size()
			} else {
				dead, deadBytes = dead+1, deadBytes+e.Size()
			}
			if e.state == evictedMarker {
				markers++
			}
		}
	}
	roots := t.shards[0].roots.count()
	invariant.Check(roots == rooted, "%d roots for %d entries in hidden chunks", roots, rooted)
	// The table's counters must agree with the recount, and the table must be within its bounds.
	found := [...]int64{elements, dead, markers, bytes, deadBytes}
	counted := [...]int64{t.elements.Load(), t.dead.Load(), t.markers.Load(), t.bytes.Load(), t.deadBytes.Load()}
	invariant.Check(counted == found, "the counters are %v, the entries give %v", counted, found)
	invariant.Check(elements == 0 || !t.full(), "over the bounds with %d elements of %d bytes", elements, bytes)
	invariant.Check(!t.tooManyTombstones(), "over the bounds with %d tombstones", dead)
}

// checkShard verifies that the index, roots, heaps and tally of a locked shard agree with its entries.
func (t *Table) checkShard(s *shard) {
	// Recompute the tally from the entries, and check that each entry can be found.
	weighed := shardTally{overhead: s.tally.overhead, unreported: s.tally.unreported}
	var elements, ranked, copied int
	for slot := range s.used {
		s.checkRoot(slot)
		e := s.at(slot)
		if e.free() {
			continue
		}
		if found, _ := s.find(e.LentKey(), s.hashOf(e)); found != e {
			invariant.Fail("the index does not lead to %q", e.LentKey())
		}
		if s.hasCopied(s.hashOf(e)) {
			copied++
			if !s.resize.next.holds(s.hashOf(e), slot) {
				invariant.Fail("the new index does not lead to %q", e.LentKey())
			}
		}
		if t.inHeap(s, slot) {
			ranked++
		}
		invariant.Check(e.time <= s.newest, "an entry is newer than the newest")
		if at, ok := e.ends(); ok && e.attr.MaxIdle <= 0 {
			block := int(slot / expiryBlock)
			invariant.Check(block < len(s.blockExpiry) && max(s.blockExpiry[block], s.earliestExpiry.Load()) <= at, "an entry expires before its block")
		}
		weighed.add(e, e.weight())
		if isLive(e.state) {
			elements++
		}
		if isLive(e.state) && e.shared {
			weighed.stampSum += e.time
		}
		if isLive(e.state) && IsVolatile(e.attr) {
			weighed.volatile++
		}
	}
	// Each entry must have exactly one cell in the index.
	invariant.Check(s.index.occupied() == s.count(), "%d cells for %d entries", s.index.occupied(), s.count())
	invariant.Check(s.resize.next.occupied() == copied, "%d cells in the new index for %d entries", s.resize.next.occupied(), copied)
	s.checkFreeList()
	invariant.Check(elements == s.elements(), "%d elements are counted as %d", elements, s.elements())
	invariant.Check(ranked == len(s.live.ranks)+len(s.dead.ranks), "the heaps do not have the %d ranked entries", ranked)
	invariant.Check(s.tally == weighed, "the tally is %+v, the entries give %+v", s.tally, weighed)
}

func (x *hashIndex) occupied() (cells int) {
	for _, cell := range x.cells {
		if cell != 0 {
			cells++
		}
	}
	return cells
}

// holds reports whether probing for hash reaches the cell of slot.
func (x *hashIndex) holds(hash, slot uint32) bool {
	for i := hash; x.cells[i&x.mask()] != 0; i++ {
		if x.cells[i&x.mask()] == x.cell(hash, slot) {
			return true
		}
	}
	return false
}

func (s *shard) checkFreeList() {
	var linked int
	for from, link := uint32(0), s.free.first; link != 0; linked++ {
		previous, next := s.at(link - 1).freeLinks()
		if link > s.used || !s.at(link-1).free() || previous != from {
			invariant.Fail("the free list is broken at slot %d", link-1)
		}
		from, link = link, next
	}
	invariant.Check(linked == s.free.count, "the free list has %d of %d slots", linked, s.free.count)
}

// inHeap reports whether the entry in slot should be in one of the eviction heaps.
func (t *Table) inHeap(s *shard, slot uint32) bool {
	return s.ranked && ((t.policy != ByFrequency && !s.ranking) || s.pos[slot] != unranked)
}

// checkRank verifies the entry's position in its eviction heap. It is separate from checkShard,
// which also runs on tables in use, where racing readers may move an access time backwards.
func (t *Table) checkRank(s *shard, e *Entry, slot uint32) {
	if !t.inHeap(s, slot) {
		return
	}
	h, pos := s.heapOf(e.state), int(s.pos[slot])
	switch parent := (pos - 1) / 2; {
	case pos >= len(h.slots) || h.slots[pos] != slot:
		invariant.Fail("%q is not at %d in its heap", e.LentKey(), pos)
	case s.before(slot, h.ranks[pos], h.slots[parent], h.ranks[parent]):
		invariant.Fail("%q is smaller than its parent in the heap", e.LentKey())
	case t.policy != ByFrequency && s.order(t.policy, e) < h.ranks[pos]:
		invariant.Fail("%q has rank %d, which is no lower bound of %d", e.LentKey(), h.ranks[pos], s.order(t.policy, e))
	}
}

func (s *shard) checkLocked() {
	unlocked := s.mu.TryRLock()
	if unlocked {
		s.mu.RUnlock()
		invariant.Fail("a shard is written without its lock")
	}
}

func (s *shard) checkWrite(rec *Record) {
	s.checkLocked()
	if rec.Shared && rec.Hidden != nil {
		invariant.Fail("the shared version of %q hides another", rec.Key)
	}
}

func (y *shardTally) check() {
	if min(y.dead, y.volatileBytes, y.live-y.volatileBytes, int64(y.volatile)) < 0 {
		invariant.Fail("a shard has lost more than it held: %+v", *y)
	}
}

// checkVictim verifies that the memory limit does not evict an element that has neither a TTL nor a
// copy elsewhere. It skips tables with a nonzero eviction rule, such as databases, because the rule
// can change at any time.
func (t *Table) checkVictim(e *Entry) {
	if t.Rule() == (eviction.Rule{}) && !t.hasCopies.Load() && !IsVolatile(e.attr) {
		invariant.Fail("the memory limit evicts %q, which has neither a lifetime nor a copy", e.LentKey())
	}
}

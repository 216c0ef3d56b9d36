// SPDX-License-Identifier: Apache-2.0

package store

import (
	"sync/atomic"

	"lateral/internal/base/cache"
)

// The ByFrequency policy is a variant of W-TinyLFU (Einziger, Friedman and Manes, 2017). A new
// element enters an admission window, which is the shard's live heap. When the element leaves the
// window, it is kept only if it has been used more often than the coldest element outside the
// window. A one-time scan therefore cannot displace frequently used elements.
//
// Unlike in the paper, a read moves nothing and writes only to its own entry. Each element has its
// own counter, only evicted keys are tracked in a sketch, and a clock hand finds the coldest
// element. benchmarks/trace compares the hit ratio with that of the otter library.

// Under ByFrequency, the low bits of Entry.accessed hold a use counter and a "used recently" flag.
const (
	maxUses      = 15
	usedRecently = 16
	usageBits    = usedRecently | maxUses
)

// Tuning parameters. Doubling or halving any one of them changes the mean hit ratio on public
// traces by about 0.1 percentage points.
const (
	agingPeriod    = 30 // accesses per element, after which all counters are halved
	ghostsPerEntry = 3
	handSteps      = 3 // elements that one eviction inspects
	// ticks of lfuState.epoch while a shard evicts as many elements as it holds
	epochs = 16
)

// lfuState is a shard's state for the ByFrequency policy.
type lfuState struct {
	window        int // adaptive part of the window size; see windowSize
	hand, coldest uint32
	arrivals      uint64
	aged          uint64 // number of accesses when the counters were last halved
	// While the counters are being halved, the slots and ghosts below these numbers remain to be done.
	slotsToAge, ghostsToAge int
	ghosts                  []ghost   // direct-mapped by hash; allocated when the shard first fills up
	evicted                 [2]uint64 // evictions by side: [0] from outside the window, [1] from the window
}

// A ghost remembers the use count of an evicted key, in case the key comes back.
type ghost struct {
	check uint16 // low bits of the key's hash
	// uses is the use count shifted left by 1. The low bit is set if the key was evicted from the
	// window.
	uses  uint8
	epoch uint8
}

func (e *Entry) uses() uint64 { return e.accessed & maxUses }

// use counts an access. Concurrent readers may lose a count.
func (e *Entry) use(now int64) {
	old := atomic.LoadUint64(&e.accessed)
	if next := max(uint64(now)<<tickBits, old&^usageBits) | usedRecently | min(old&maxUses+1, maxUses); next != old {
		atomic.StoreUint64(&e.accessed, next)
	}
}

func (f *lfuState) ghost(hash uint32) *ghost {
	return &f.ghosts[uint64(hash)*uint64(len(f.ghosts))>>32]
}

// epoch returns a coarse clock that measures how recently a key was evicted. side is 1 for
// evictions from the admission window, and 0 for evictions from the rest of the shard. The clock
// ticks each time that side has evicted 1/epochs of the shard's capacity.
func (f *lfuState) epoch(side uint8) uint8 {
	return uint8(f.evicted[side] * epochs * ghostsPerEntry / uint64(len(f.ghosts)))
}

func (s *shard) windowSize() int { return 1 + s.count()/100 + s.lfu.window }

// admit adds a new entry to the admission window. It also adapts the window's size if the same key
// was evicted very recently: the window grows if the key was evicted from the window, and shrinks
// if the key was evicted from the rest of the shard.
func (s *shard) admit(e *Entry, slot uint32) {
	f, uses := &s.lfu, uint8(0)
	if f.ghosts != nil {
		hash := s.hashOf(e)
		if g := f.ghost(hash); g.check == uint16(hash) && g.uses != 0 {
			if side := g.uses & 1; f.epoch(side)-g.epoch <= 1 {
				f.window = min(max(f.window+2*int(side)-1, 0), s.count()*9/10)
			}
			uses, *g = g.uses>>1, ghost{}
		}
	}
	e.accessed = e.accessed&^(1<<tickBits-1) | uint64(min(uses+1, maxUses))
	f.arrivals++
	if !s.ranked {
		return
	}
	s.push(&s.live, slot, f.arrivals)
	for len(s.live.slots) > s.windowSize() {
		s.unrank(&s.live, s.live.slots[0])
	}
}

// chooseLFUVictim returns the slot of the element to evict, and remembers the element's use count
// in case its key comes back. The shard must have at least one element.
func (s *shard) chooseLFUVictim() uint32 {
	f, side := &s.lfu, uint8(0)
	if !s.ranked {
		s.rankAll(ByFrequency)
	}
	if f.ghosts == nil {
		f.ghosts = make([]ghost, ghostsPerEntry*s.count())
	}
	s.ageFrequencies()
	// If the window is full, its oldest element competes with the coldest element outside the
	// window. The less used of the two is the victim.
	slot, found := s.findColdest()
	for !found || len(s.live.slots) >= s.windowSize() {
		oldest := s.live.slots[0]
		e := s.at(oldest)
		s.unrank(&s.live, oldest)
		if e.accessed&usedRecently != 0 { // give it a second chance, which approximates LRU
			e.accessed &^= usedRecently
			f.arrivals++
			s.push(&s.live, oldest, f.arrivals)
			continue
		}
		if !found || e.uses() <= s.at(slot).uses() {
			slot, side = oldest, 1
		}
		break
	}
	e := s.at(slot)
	f.evicted[side]++
	hash := s.hashOf(e)
	*f.ghost(hash) = ghost{uint16(hash), uint8(e.uses())<<1 | side, f.epoch(side)}
	return slot
}

// findColdest returns a rarely used element outside the admission window. As in the CLOCK
// algorithm, a hand cycles through the slots. The result is the least used among the previous
// result and the next handSteps elements.
func (s *shard) findColdest() (slot uint32, found bool) {
	f := &s.lfu
	outside := func(slot uint32) bool { return s.pos[slot] == unranked && !s.at(slot).free() }
	found = outside(f.coldest)
	for steps := min(handSteps, s.elements()-len(s.live.slots)); steps > 0; {
		f.hand++
		if f.hand == s.used {
			f.hand = 0
		}
		if outside(f.hand) {
			if !found || s.at(f.hand).uses() < s.at(f.coldest).uses() {
				f.coldest, found = f.hand, true
			}
			steps--
		}
	}
	return f.coldest, found
}

// ageFrequencies halves all use counters once per agingPeriod, so that elements that were popular
// long ago can be displaced. In a large shard, the work is spread over several evictions.
func (s *shard) ageFrequencies() {
	const slotsAtOnce = 4 * walkSlots // the keys are not loaded, so a slot costs little
	f := &s.lfu
	accesses := s.hits.Load() + s.edits + f.evicted[0] + f.evicted[1]
	if f.slotsToAge+f.ghostsToAge == 0 && accesses-f.aged >= uint64(agingPeriod*s.count()) {
		f.aged, f.slotsToAge, f.ghostsToAge = accesses, int(s.used), len(f.ghosts)
	}
	f.slotsToAge = min(f.slotsToAge, int(s.used)) // the shard may have been compacted
	for range min(f.slotsToAge, slotsAtOnce) {
		f.slotsToAge--
		e := s.at(uint32(f.slotsToAge))
		e.accessed -= (e.uses() + 1) / 2
	}
	for range min(f.ghostsToAge, ghostsPerEntry*slotsAtOnce) {
		f.ghostsToAge--
		g := &f.ghosts[f.ghostsToAge]
		g.uses = g.uses>>2<<1 | g.uses&1
	}
}

// evictBeforeInsert evicts from the locked shard s before an element is inserted, if the table is
// full and s holds at least its share of the elements. Writers to different shards then need not
// wait for each other in Table.Evict.
func (t *Table) evictBeforeInsert(s *shard, arriving *cache.Attributes) {
	full := t.elements.Load() >= int64(t.maxObjects) && s.elements() >= max(t.maxObjects/len(t.shards), 1)
	frozen := t.budget.freeze.at.Load() != 0
	if full && !frozen && !t.isMixed(s, arriving) {
		t.evictForBounds(s, s.chooseLFUVictim())
	}
}

// evictCold evicts one element under ByFrequency, preferring elements with a TTL, and otherwise
// using the next shard that holds more than its share. It reports whether the caller should keep
// evicting.
func (t *Table) evictCold() bool {
	if t.holdsBothKinds() {
		evicted := t.evictVolatile()
		if evicted {
			return true
		}
	}
	for range t.shards {
		t.nextShard++
		s := &t.shards[t.nextShard&(len(t.shards)-1)]
		s.mu.Lock()
		over := s.elements() > t.maxObjects/len(t.shards)
		if over {
			t.evictForBounds(s, s.chooseLFUVictim())
		}
		s.mu.Unlock()
		if over {
			return true
		}
	}
	return t.elements.Load() > int64(t.maxObjects) && t.maxObjects >= 0 // a shard may have grown after the loop passed it
}

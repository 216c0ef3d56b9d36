// SPDX-License-Identifier: Apache-2.0

package store

import (
	"sync/atomic"

	"lateral/cache"
)

// The policy ByFrequency is a variant of W-TinyLFU (Einziger, Friedman and Manes, 2017). A new
// element enters a window, which is the shard's heap. When it drops out of that, it stays only if
// it was used more often than the coldest element outside, so a scan displaces nothing.
//
// Unlike in the paper, a read moves nothing and writes only to its entry: an element has its own
// counter, only evicted keys are in a sketch, and the coldest element is found by a clock hand.
// benchmarks/trace compares the hit ratio with that of otter.

// The lower bits of Entry.accessed.
const (
	maxUses      = 15
	usedRecently = 16
	usageBits    = usedRecently | maxUses
)

// Doubling or halving one of these changes the mean hit ratio of public traces by about 0.1 points.
const (
	agingPeriod    = 30 // accesses per element, after which all counters are halved
	ghostsPerEntry = 3
	handSteps      = 3  // elements that one eviction inspects
	epochs         = 16 // in as many evictions as the shard has elements
)

// lfuState is the state of the policy in a shard.
type lfuState struct {
	window        int // wanted size, beyond the minimum
	hand, coldest uint32
	arrivals      uint64
	aged          uint64    // accesses at the last halving
	ghosts        []ghost   // direct-mapped; made when the shard is first full
	evicted       [2]uint64 // from outside the window, and from the window
}

// A ghost remembers an evicted key.
type ghost struct {
	check uint16 // bits of its hash
	uses  uint8  // << 1, | 1 if it was evicted from the window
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

// epoch advances whenever one side has evicted a part of the shard's capacity.
func (f *lfuState) epoch(side uint8) uint8 {
	return uint8(f.evicted[side] * epochs * ghostsPerEntry / uint64(len(f.ghosts)))
}

func (s *shard) windowSize() int { return 1 + s.count()/100 + s.lfu.window }

// admit puts a new entry into the window. If its key was evicted a moment ago, the side that
// evicted it grows.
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

// chooseLFUVictim chooses the element to evict, and remembers its key. The shard must have one.
func (s *shard) chooseLFUVictim() uint32 {
	f, side := &s.lfu, uint8(0)
	if !s.ranked {
		s.rankAll(ByFrequency)
	}
	if f.ghosts == nil {
		f.ghosts = make([]ghost, ghostsPerEntry*s.count())
	}
	s.ageFrequencies()
	slot, found := s.findColdest()
	for !found || len(s.live.slots) >= s.windowSize() {
		oldest := s.live.slots[0]
		e := s.at(oldest)
		s.unrank(&s.live, oldest)
		if e.accessed&usedRecently != 0 { // a second chance, which approximates LRU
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

// findColdest returns the least used element outside the window, among its last result and the
// next few at the hand.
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

// ageFrequencies halves all counters if that is due, so that what was popular long ago can be displaced.
func (s *shard) ageFrequencies() {
	f := &s.lfu
	accesses := s.hits.Load() + s.edits + f.evicted[0] + f.evicted[1]
	if accesses-f.aged < uint64(agingPeriod*s.count()) {
		return
	}
	f.aged = accesses
	for slot := range s.used {
		e := s.at(slot)
		e.accessed -= (e.uses() + 1) / 2
	}
	for i, g := range f.ghosts {
		f.ghosts[i].uses = g.uses>>2<<1 | g.uses&1
	}
}

// evictBeforeInsert evicts from a locked shard that is about to get an element, if the table is full and the
// shard has its share. Writers of different shards then do not wait for each other in evict.
func (t *Table) evictBeforeInsert(s *shard, arriving *cache.Attributes) {
	full := t.elements.Load() >= int64(t.maxObjects) && s.elements() >= max(t.maxObjects/len(t.shards), 1)
	frozen := t.budget.freeze.at.Load() != 0
	if full && !frozen && !t.isMixed(s, arriving) {
		t.evictForBounds(s, s.chooseLFUVictim())
	}
}

// evictCold evicts from the next shard that has more than its share.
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
	return t.elements.Load() > int64(t.maxObjects) && t.maxObjects >= 0 // a shard has grown behind the search
}

// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math"
	"math/rand/v2"
	"slices"

	"lateral/internal/base/cache"
)

// A shard remembers the earliest expiry in each block of its slots, which costs a bit per key. So the
// expired elements can be found without visiting the others, even in the middle of a write.

// expiryBlock is the number of slots in a block.
const expiryBlock = 64

// noteExpiry must be called when the element in a slot gets a TTL, or an earlier one.
func (s *shard) noteExpiry(slot uint32, e *cache.Element) {
	if at, ok := e.Ends(); ok {
		s.lowerExpiry(slot, at)
	}
}

func (s *shard) lowerExpiry(slot uint32, at int64) {
	block := int(slot / expiryBlock)
	for len(s.blockExpiry) <= block {
		s.blockExpiry = append(s.blockExpiry, math.MaxInt64)
	}
	s.blockExpiry[block] = min(s.blockExpiry[block], at)
	if at < s.earliestExpiry.Load() {
		s.earliestExpiry.Store(at)
	}
}

// ends returns the time from which the entry is expired, unless it is used before.
func (e *Entry) ends() (at int64, ok bool) {
	if e.free() || !isLive(e.state) || e.attr.Eternal {
		return 0, false
	}
	var attr cache.Attributes
	el := cache.Element{Attr: e.AttrIn(&attr), Stamp: e.Stamp(), Accessed: e.LastAccess()}
	return el.Ends()
}

// ExpireDue passes all elements that had expired by Horizon(now) to Hooks.Expire, and returns how
// many it found. It calls pause after each small step, with no shard locked.
func (t *Table) ExpireDue(now int64, pause func()) (due int) {
	for i := range t.shards {
		due += t.expireShard(&t.shards[i], now, func() (more bool) {
			t.Evict() // expiry may have created too many tombstones
			pause()
			return true
		})
	}
	return due
}

// reclaim removes expired elements for as long as isFull reports true. It runs before any write is
// refused and before anything is evicted. The caller must not hold a shard's lock.
func (t *Table) reclaim(isFull func() bool) {
	if !t.hadVolatile.Load() || !isFull() {
		return
	}
	// Each new time may need a search through all blocks, so a huge table takes larger steps.
	const keysPerMillisecond = 1 << 20
	now := t.budget.now()
	now -= now % int64(1+t.Len()/keysPerMillisecond)
	first := rand.IntN(len(t.shards))
	for i := 0; i < len(t.shards) && isFull(); i++ {
		t.expireShard(&t.shards[(first+i)%len(t.shards)], now, isFull)
	}
}

// expireShard removes the expired elements of a shard, and returns how many it found. After each block
// it unlocks the shard and calls more, and stops if that returns false.
func (t *Table) expireShard(s *shard, now int64, more func() bool) (due int) {
	if now < s.earliestExpiry.Load() || t.Horizon(now) < s.earliestExpiry.Load() {
		return 0
	}
	s.lock()
	for block := 0; ; block++ {
		horizon := t.Horizon(now)
		for block < len(s.blockExpiry) && horizon < s.blockExpiry[block] {
			block++
		}
		if block >= len(s.blockExpiry) {
			break
		}
		due += t.expireBlock(s, block, horizon)
		s.unlock()
		if !more() {
			return due
		}
		s.lock()
	}
	earliest := int64(math.MaxInt64)
	if len(s.blockExpiry) > 0 {
		earliest = slices.Min(s.blockExpiry)
	}
	s.earliestExpiry.Store(earliest)
	s.unlock()
	return due
}

// idleRetry is the time, in ms, after which an expired element that has stayed is tried again.
const idleRetry = 1000

// expireBlock removes the elements of a block that have expired by horizon, and recomputes the block's
// earliest expiry. The caller holds the write lock.
func (t *Table) expireBlock(s *shard, block int, horizon int64) (due int) {
	s.blockExpiry[block] = math.MaxInt64
	first := uint32(block) * expiryBlock
	for slot := first; slot < min(first+expiryBlock, s.used); slot++ {
		s.prefetchAhead(slot)
		e := s.at(slot)
		at, ok := e.ends()
		if ok && at <= horizon {
			due++
			key := e.Key()
			t.hooks.Expire(horizon, key, t.Hash(key), math.MaxInt)
			// A replica keeps an idle element until the primary removes it.
			if at, ok = e.ends(); at <= horizon {
				at = horizon + idleRetry
			}
		}
		if ok {
			s.lowerExpiry(slot, at)
		}
	}
	t.reportWeight(s)
	return due
}

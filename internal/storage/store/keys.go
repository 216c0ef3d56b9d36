// SPDX-License-Identifier: Apache-2.0

package store

import "slices"

// Keys returns the live keys for which match returns true, without duplicates. Every key that
// exists throughout the call is considered. Keys that do not match cost no allocation. match runs
// without a lock, so an expensive pattern does not block writers.
//
// Keys that were written at about the same time are adjacent on the heap, and have similar slot
// numbers in different shards. Keys therefore visits the shards round-robin, a few slots at a time,
// so that each memory page is loaded once rather than once per shard. The result keeps that order,
// because writing the reply reads the keys again.
func (t *Table) Keys(now int64, match func(key string) bool) []string {
	// Collect the keys in pieces, because growing a single slice would leave four times its size as
	// garbage.
	var found [MaxShards][][]string
	var turns []int // for each piece, in the order found, the number of its shard
	var removals [MaxShards]uint32
	// Block compaction, which moves entries between slots, for the duration of the walk. Remember
	// each shard's removal count, to detect below whether a key may have been seen twice.
	for i := range t.shards {
		t.shards[i].activePasses.Add(1)
		removals[i] = t.shards[i].removalsSoFar()
	}
	live := make([]string, 0, walkSlots)
	for from, more := uint32(0), true; more; from += walkSlots {
		more = false
		for i := range t.shards {
			keys, last := t.shards[i].appendLive(live, now, from)
			more = more || !last
			keys = slices.DeleteFunc(keys, func(key string) bool { return !match(key) })
			if len(keys) > 0 {
				found[i], turns = append(found[i], slices.Clone(keys)), append(turns, i)
			}
		}
	}
	seen := map[string]bool{}
	for i := range t.shards {
		t.shards[i].activePasses.Add(-1)
		// A key that was removed and written again may have moved to a slot that the walk had not
		// reached yet, and so appear twice.
		if t.shards[i].removalsSoFar() != removals[i] {
			dropRepeats(found[i], seen)
		}
	}
	// Join the pieces in the order in which they were found.
	pieces := make([][]string, len(turns))
	for at, i := range turns {
		pieces[at], found[i] = found[i][0], found[i][1:]
	}
	return slices.Concat(pieces...)
}

// appendLive appends the live keys in the walkSlots slots starting at from, and reports whether
// these were the shard's last slots. The keys stay valid after the shard is unlocked.
func (s *shard) appendLive(keys []string, now int64, from uint32) (_ []string, last bool) {
	s.rlock()
	defer s.mu.RUnlock()
	for slot := from; slot < min(from+walkSlots, s.used); slot++ {
		s.prefetchAhead(slot)
		if e := s.at(slot); !e.free() && e.liveAt(now) {
			keys = append(keys, e.Key())
		}
	}
	return keys, from+walkSlots >= s.used
}

func (s *shard) removalsSoFar() uint32 {
	s.rlock()
	defer s.mu.RUnlock()
	return s.removals
}

// dropRepeats removes duplicate keys from pieces. seen is scratch space, which the caller reuses
// for all shards.
func dropRepeats(pieces [][]string, seen map[string]bool) {
	clear(seen)
	for i := range pieces {
		pieces[i] = slices.DeleteFunc(pieces[i], func(key string) bool {
			repeats := seen[key]
			seen[key] = true
			return repeats
		})
	}
}

// SPDX-License-Identifier: Apache-2.0

package store

import "slices"

// Keys returns the live keys that match, each once. It allocates nothing for the others. A key that is there during
// the whole call is among them. match runs under no lock, so a costly pattern holds up no writer.
//
// Keys that were written together are neighbours on the heap, and have about the same slots in different shards.
// So the shards take turns, and each page of memory is loaded once and not for each shard. The result has that order
// too, since a reply reads the keys again.
func (t *Table) Keys(now int64, match func(key string) bool) []string {
	var found [MaxShards][][]string // in pieces, since appending to one list would leave four times its size as garbage
	var turns []int                 // the shard of each piece
	var removals [MaxShards]uint32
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
		// A key that was removed and written again may have moved from a slot behind the walk to one ahead of it.
		if t.shards[i].removalsSoFar() != removals[i] {
			dropRepeats(found[i], seen)
		}
	}
	pieces := make([][]string, len(turns))
	for at, i := range turns {
		pieces[at], found[i] = found[i][0], found[i][1:]
	}
	return slices.Concat(pieces...)
}

// appendLive appends the live keys of walkSlots slots. They outlast the lock.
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

// dropRepeats uses a map of the caller's, so that all shards share its memory.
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

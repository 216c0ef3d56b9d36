// SPDX-License-Identifier: Apache-2.0

package region

import "lateral/cache"

// A grave is a tombstone as its shard remembers it, so that those that have
// done their work are found without looking at everything.
type grave struct {
	time  uint64 // of its stamp
	until uint64 // what must be stable before it goes
	slot  uint32
}

// graves are those of a shard, about in the order in which they go. Some are
// empty by now: something else is in that slot.
type graves struct {
	list []grave
	next int // those before it are done with
}

// minGraves is up to how many may be empty before they are looked through.
const minGraves = 64

// bury notes a tombstone. What empty graves take is bounded by the number of
// entries.
func (s *shard) bury(time, until uint64, slot uint32) {
	g := &s.graves
	g.list = append(g.list, grave{time, until, slot})
	if len(g.list) <= 2*s.count()+minGraves {
		return
	}
	kept := g.list[:0]
	for _, x := range g.list[g.next:] {
		if s.dug(x) {
			kept = append(kept, x)
		}
	}
	g.list, g.next = kept, 0
}

// dug reports whether the tombstone of a grave is still there.
func (s *shard) dug(x grave) bool {
	if x.slot >= s.used {
		return false
	}
	e := s.at(x.slot)
	return e.attr != nil && (e.state == cache.Tombstone && e.shared || e.state == pushedOut) && e.stamp.Time == x.time
}

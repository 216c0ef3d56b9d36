// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/mutant"
)

// conflicts reports whether a conditional write finds another version than its writer saw.
func (r *Region) conflicts(c *cache.Command, w *write) bool {
	switch {
	case c.Seen == nil:
		return false
	case !w.live && c.SeenGeneration != 0:
		return r.invalid.generation(w.hash) != c.SeenGeneration && !mutant.Off(mutant.WriteChecksGeneration)
	case !w.live:
		return !c.Seen.IsZero()
	}
	return w.prev.Stamp != *c.Seen
}

// admit decides between a foreign version and the one that is held. It returns keep if the foreign
// one wins, tombstone if it wins and a range tombstone covers it, and else drop. It advances the
// clock, and counts a refused change of a peer.
func (r *Region) admit(now int64, c *cache.Command, prev *record) verdict {
	peer := fromPeer(c.Origin)
	current := prev.Stamp
	if r.mode.Replicated() && peer {
		current = prev.sharedStamp() // a local value does not stand in the way of a replicated one
	}
	followed := r.observe(now, c)
	fate := drop
	if followed {
		fate = r.compare(now, c, current)
	}
	if fate == drop && peer {
		r.count.stale.Add(1)
		if !followed {
			r.count.skewed.Add(1)
		}
		r.recordRefusal(now, c, current, followed)
	}
	return fate
}

// compare is the decision of admit, for a stamp that the clock has followed. It changes nothing.
func (r *Region) compare(now int64, c *cache.Command, current cache.Stamp) verdict {
	peer := fromPeer(c.Origin)
	newer := current.Before(c.Stamp)
	if mutant.Off(mutant.MergeKeepsLargerStamp) {
		newer = c.Stamp != current
	}
	if !newer {
		return drop
	}
	if mutant.Off(mutant.RangeTombstoneRefusesOlder) {
		return keep
	}
	fate := r.ranges.verdictOn(c.Key, tagsOf(c), c.Stamp)
	if fate == tombstone && !peer {
		return drop // a tier's copy says nothing about what peers hold
	}
	return fate
}

// observe advances the clock beyond a command's stamp and the time of its lifetime. It returns
// false if one of them is too far ahead to follow.
func (r *Region) observe(now int64, c *cache.Command) (followed bool) {
	followed = r.clock.Observe(now, c.Stamp)
	if followed && c.Attr != nil {
		followed = r.clock.Observe(now, cache.Stamp{Time: c.Attr.LifeFrom})
	}
	return followed
}

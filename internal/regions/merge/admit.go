// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"lateral/cache"
	"lateral/internal/storage/store"
)

// Admit decides between a foreign version and the one that is held. It returns Keep if the foreign
// one wins, Tombstone if it wins and a range tombstone covers it, and else Drop. It advances the
// clock, and counts a refused change of a peer.
func (l *Layer) Admit(c *cache.Command, w *store.Write) store.Verdict {
	peer := FromPeer(c.Origin)
	current := w.Prev.Stamp
	if peer {
		current = w.Prev.SharedStamp() // a local value does not stand in the way of a replicated one
	}
	followed := Observe(l.clock, w.Now, c)
	fate := store.Drop
	if followed {
		fate = l.compare(c, current)
	}
	if fate == store.Drop && peer {
		l.refuse(c, w, current, followed)
	}
	return fate
}

// compare is the decision of Admit, for a stamp that the clock has followed. It changes nothing.
func (l *Layer) compare(c *cache.Command, current cache.Stamp) store.Verdict {
	peer := FromPeer(c.Origin)
	if !current.Before(c.Stamp) {
		return store.Drop
	}
	fate := l.ranges.verdictOn(c.Key, store.TagsOf(c), c.Stamp)
	if fate == store.Tombstone && !peer {
		return store.Drop // a tier's copy says nothing about what peers hold
	}
	return fate
}

// Observe advances the clock beyond a command's stamp and the time of its lifetime. It returns
// false if one of them is too far ahead to follow.
func Observe(clock *cache.Clock, now int64, c *cache.Command) (followed bool) {
	followed = clock.Observe(now, c.Stamp)
	if followed && c.Attr != nil {
		followed = clock.Observe(now, cache.Stamp{Time: c.Attr.LifeFrom})
	}
	return followed
}

// FromPeer reports whether a change comes by the log of a peer, or by a sync.
func FromPeer(o cache.Origin) bool { return o == cache.FromLateral || o == cache.FromSync }

// LastAccessOf returns when the element of a foreign command was last used on any replica. Its
// write counts as a use.
func LastAccessOf(now int64, c *cache.Command) int64 {
	return min(now, max(c.Accessed, c.Stamp.UnixMilli()))
}

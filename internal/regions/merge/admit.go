// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
)

// Admit compares a foreign version (one that arrives with a stamp) with the stored version. It
// returns Keep if the foreign version wins, Tombstone if it wins but a range tombstone covers it,
// and Drop otherwise. It advances the clock, and counts the change as refused if it came from a
// peer and is dropped.
func (l *Layer) Admit(c *cache.Command, w *store.Write) store.Verdict {
	peer := FromPeer(c.Origin)
	current := w.Prev.Stamp
	if peer {
		// Compare with the replicated version only: a value that exists only on this node never
		// blocks a peer's write.
		current = w.Prev.SharedStamp()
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

// compare returns the verdict for Admit, once the clock has accepted the stamp. It has no side
// effects.
func (l *Layer) compare(c *cache.Command, current cache.Stamp) store.Verdict {
	peer := FromPeer(c.Origin)
	if !current.Before(c.Stamp) {
		return store.Drop
	}
	fate := l.ranges.verdictOn(c.Key, store.TagsOf(c), c.Stamp)
	if fate == store.Tombstone && !peer {
		// A tier's copy does not show that any peer holds this version, so drop it without leaving
		// a tombstone.
		return store.Drop
	}
	return fate
}

// Observe advances the clock past a command's stamp and past the time at which its TTL was set. It
// returns false if either is too far in the future to accept.
func Observe(clock *cache.Clock, now int64, c *cache.Command) (followed bool) {
	followed = clock.Observe(now, c.Stamp)
	if followed && c.Attr != nil {
		followed = clock.Observe(now, cache.Stamp{Time: c.Attr.LifeFrom})
	}
	return followed
}

// FromPeer reports whether a change came from a peer, through its log or through a sync.
func FromPeer(o cache.Origin) bool { return o == cache.FromLateral || o == cache.FromSync }

// LastAccessOf returns when the element in a command from a peer or tier was last accessed on any
// replica (Unix ms, at most now). The write itself counts as an access.
func LastAccessOf(now int64, c *cache.Command) int64 {
	return min(now, max(c.Accessed, c.Stamp.UnixMilli()))
}

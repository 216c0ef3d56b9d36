// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/collection"
)

// A Join merges two versions of a key where the larger stamp alone would lose
// what the older one has: values whose form is cache.FormHash, whose fields
// have stamps of their own. Of older only a live hash gives fields; anything
// else, a tombstone too, takes away the fields that were written before it, and
// is what remains if newer was written into a hash that it had ended. It then gets a
// larger stamp, by which it replaces that hash everywhere, and keeps the one that it
// had as Attributes.Written: what was written between the two is not lost.
//
// same says that newer is what remains, as it is. Else joined has a stamp that is
// larger than both and the same on every node that joins these two, so that
// replicas which met different versions first stay comparable; a sync brings
// together what no two of them have joined yet.
//
// Join must be idempotent, commutative and associative in what values hold.
type Join func(older, newer cache.Element) (joined cache.Element, same bool)

// joins reports whether the newer of two versions is to be joined with the other: it
// is a hash, or has won against one. Whatever else is newer replaces all that is
// older, field by field too.
func (r *Region) joins(newer *cache.Element) bool {
	return r.mode.Replicated() && r.s.Join != nil &&
		(newer.State == cache.Live && newer.Value.Form == cache.FormHash || newer.Written() != newer.Stamp)
}

// trace is what a version takes part in a join as: a value over its lifetime
// is as good as removed.
func (h *held) trace(live bool) cache.Element {
	e := h.Element
	if !live && e.State == cache.Live {
		e.State, e.Value = cache.Tombstone, cache.Value{}
	}
	return e
}

// joinPut makes of a put from elsewhere what this node is to hold after it, if
// that is neither of the two versions as they are.
func (r *Region) joinPut(now int64, c *cache.Command, prev *held, found bool) {
	if !found || prev.State == cache.Live && !prev.live(now) && prev.Stamp.Before(c.Stamp) {
		return // its writer knew it alive: a lifetime that ended here only takes nothing from it
	}
	r.joinInto(now, c, prev, cache.Element{Key: c.Key, Value: c.Value, Attr: r.attributes(c.Attr), Stamp: c.Stamp, Accessed: c.Accessed})
}

// joinInto makes a command store the join of what is here with what arrives, unless
// that leaves things as the stamps alone would.
func (r *Region) joinInto(now int64, c *cache.Command, prev *held, arrived cache.Element) bool {
	if !fromPeer(c.Origin) || prev.under != nil || !prev.shared || prev.Stamp == arrived.Stamp || isCollection(&prev.Value) && arrived.Value.Form != cache.FormHash {
		return false
	}
	older, newer := prev.trace(prev.live(now)), arrived
	if newer.Stamp.Before(older.Stamp) {
		older, newer = newer, older
	}
	if !r.joins(&newer) || r.floors.covers(c.Key, tagsOf(c), arrived.Written()) != keep {
		return false
	}
	e, same := r.s.Join(older, newer)
	if same {
		return false
	}
	c.Op, c.Value, c.Attr, c.Stamp, c.Accessed = cache.Put, e.Value, e.Attr, e.Stamp, e.Accessed
	if e.State == cache.Tombstone {
		c.Op = cache.Remove
	}
	return true
}

// joinOwn gives a hash that is written here anew what its fields must be newer
// than, so that peers drop what they hold of an older one.
func (r *Region) joinOwn(h, prev *held, found, live bool) {
	if !found || !r.joins(&h.Element) || live && collection.KindOf(&prev.Value) == collection.Hash {
		return
	}
	if e, same := r.s.Join(prev.trace(false), h.Element); !same && e.Value.Form == cache.FormHash {
		h.Value = e.Value
	}
}

// crossed reports whether a caller writes fields of a hash that a peer has just removed, and cannot
// know that yet. The write counts as the earlier of the two; otherwise a single field of the object
// would remain.
func (r *Region) crossed(now int64, c *cache.Command, prev *held, was bool) bool {
	return c.Seen != nil && c.Value.Form == cache.FormHash && !was && prev.State == cache.Tombstone && prev.shared && prev.under == nil &&
		!foreign(c) && r.s.Unanswered != nil && prev.Written().Node != r.clock.Node &&
		now-prev.Accessed < r.s.Unanswered(prev.Written().Node).Milliseconds()
}

// joinedAway carries out what a join made a removal.
func (r *Region) joinedAway(now int64, c *cache.Command, prev *held, was, found bool, hash uint64) cache.Reply {
	r.clock.Observe(now, c.Stamp)
	r.noteLateRemoval(c.Origin, was && prev.shared)
	r.leave(now, c.Key, hash, c.Origin, c.Stamp, prev, found, c.Attr)
	r.tellDisks(cache.Remove, c.Key, c.Stamp)
	r.notifyRemoved(c, cache.Remove, c.Key, c.Stamp, was)
	return cache.Reply{Found: was, Stamp: c.Stamp}
}

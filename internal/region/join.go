// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/store/collection"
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

// joins reports whether the newer of two versions is to be joined with the other: it is a hash, or
// has won against one. Whatever else is newer replaces all that is older, field by field too.
func (r *Region) joins(newer *cache.Element) bool {
	if !r.mode.Replicated() || r.settings.Join == nil {
		return false
	}
	isHash := newer.State == cache.Live && newer.Value.Form == cache.FormHash
	return isHash || newer.Written() != newer.Stamp
}

// forJoin returns the record as an argument of a Join. A value that is not live counts as removed.
func (rec *record) forJoin(live bool) cache.Element {
	e := rec.Element
	if !live && e.State == cache.Live {
		e.State, e.Value = cache.Tombstone, cache.Value{}
	}
	return e
}

// joinPut turns a foreign put into the command that stores its join with what is held, if that is
// neither of the two versions. The command may become a removal.
func (r *Region) joinPut(c *cache.Command, w *write) {
	if !w.found {
		return
	}
	expired := w.prev.State == cache.Live && !w.live
	if expired && w.prev.Stamp.Before(c.Stamp) {
		return // its writer saw the element live: a lifetime that ended only here takes no fields
	}
	incoming := r.elementOf(c)
	r.joinInto(c, w, &incoming)
}

// joinRemoval joins a peer's removal with what is held. If it comes too late for a newer hash, it
// takes the fields that are older. joined is false if the stamps alone decide.
func (r *Region) joinRemoval(c *cache.Command, w *write) (rep cache.Reply, joined bool) {
	if !w.found {
		return rep, false
	}
	result := cache.Command{Origin: c.Origin, Key: c.Key, Caller: c.Caller}
	joined = r.joinInto(&result, w, &cache.Element{Key: c.Key, Attr: c.Attr, Stamp: c.Stamp, State: cache.Tombstone})
	if !joined {
		return rep, false
	}
	if result.Op == cache.Remove {
		return r.applyJoinedRemoval(&result, w), true
	}
	rep, _ = r.putLocked(w.now, &result, w.hash)
	return rep, true
}

// joinInto makes c store the join of what is held with an incoming version. It returns false, and
// leaves c alone, if the stamps alone give the same result.
func (r *Region) joinInto(c *cache.Command, w *write, incoming *cache.Element) bool {
	prev := &w.prev
	if !fromPeer(c.Origin) || prev.hidden != nil || !prev.shared {
		return false // only replicated versions are joined
	}
	if prev.Stamp == incoming.Stamp {
		return false // a duplicate
	}
	if isCollection(&prev.Value) && incoming.Value.Form != cache.FormHash {
		return false // mergeCollection has decided
	}
	older, newer := prev.forJoin(w.live), *incoming
	if newer.Stamp.Before(older.Stamp) {
		older, newer = newer, older
	}
	if !r.joins(&newer) {
		return false
	}
	if r.ranges.verdictOn(c.Key, tagsOf(c), incoming.Written()) != keep {
		return false // its fields were removed with the range
	}
	joined, same := r.settings.Join(older, newer)
	if same {
		return false
	}
	c.Op = cache.Put
	if joined.State == cache.Tombstone {
		c.Op = cache.Remove
	}
	c.Value = joined.Value
	c.Attr = joined.Attr
	c.Stamp = joined.Stamp
	c.Accessed = joined.Accessed
	return true
}

// joinOwn gives a hash that this node creates the stamp that its fields must be newer than, so that
// peers drop what they hold of an older one.
func (r *Region) joinOwn(rec *record, w *write) {
	if !w.found || !r.joins(&rec.Element) {
		return
	}
	if w.live && collection.KindOf(&w.prev.Value) == collection.Hash {
		return // the hash continues
	}
	joined, same := r.settings.Join(w.prev.forJoin(false), rec.Element)
	if !same && joined.Value.Form == cache.FormHash {
		rec.Value = joined.Value
	}
}

// crossesRemoval reports whether a caller on this node writes fields of a hash that a peer has just
// removed, and cannot know that yet. The write counts as the earlier of the two; otherwise a single
// field of the object would remain.
func (r *Region) crossesRemoval(c *cache.Command, w *write) bool {
	if c.Seen == nil || c.Value.Form != cache.FormHash {
		return false // it does not change a hash that it has read
	}
	prev := &w.prev
	if prev.State != cache.Tombstone || !prev.shared || prev.hidden != nil {
		return false
	}
	remover := prev.Written().Node
	if remover == r.clock.Node || r.settings.Unanswered == nil {
		return false
	}
	arrived := prev.Accessed
	return w.now-arrived < r.settings.Unanswered(remover).Milliseconds()
}

// applyJoinedRemoval carries out a command that a join has made a removal.
func (r *Region) applyJoinedRemoval(c *cache.Command, w *write) cache.Reply {
	r.clock.Observe(w.now, c.Stamp)
	r.noteLateRemoval(c.Origin, w.liveShared())
	r.putAsRemoval(c, w)
	return cache.Reply{Found: w.live, Stamp: c.Stamp}
}

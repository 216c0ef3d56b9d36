// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"lateral/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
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
func (l *Layer) joins(newer *cache.Element) bool {
	if l.join == nil {
		return false
	}
	isHash := newer.State == cache.Live && newer.Value.Form == cache.FormHash
	return isHash || newer.Written() != newer.Stamp
}

// forJoin returns the record as an argument of a Join. A value that is not live counts as removed.
func forJoin(rec *store.Record, live bool) cache.Element {
	e := rec.Element
	if !live && e.State == cache.Live {
		e.State, e.Value = cache.Tombstone, cache.Value{}
	}
	return e
}

// joinPut turns a foreign put into the command that stores its join with what is held, if that is
// neither of the two versions. The command may become a removal.
func (l *Layer) joinPut(c *cache.Command, w *store.Write) {
	if !w.Found {
		return
	}
	expired := w.Prev.State == cache.Live && !w.Live
	if expired && w.Prev.Stamp.Before(c.Stamp) {
		return // its writer saw the element live: a lifetime that ended only here takes no fields
	}
	incoming := l.elementOf(c)
	l.joinInto(c, w, &incoming)
}

// joinRemoval joins a peer's removal with what is held. If it comes too late for a newer hash, it
// takes the fields that are older. joined is false if the stamps alone decide.
func (l *Layer) joinRemoval(c *cache.Command, w *store.Write, d *Decision) (joined bool) {
	if !w.Found {
		return false
	}
	result := cache.Command{Origin: c.Origin, Key: c.Key, Caller: c.Caller}
	joined = l.joinInto(&result, w, &cache.Element{Key: c.Key, Attr: c.Attr, Stamp: c.Stamp, State: cache.Tombstone})
	if !joined {
		return false
	}
	*c = result
	if c.Op == cache.Remove {
		l.decideJoinedRemoval(c, w, d)
	} else {
		d.Action = PutJoined
	}
	return true
}

// joinInto makes c store the join of what is held with an incoming version. It returns false, and
// leaves c alone, if the stamps alone give the same result.
func (l *Layer) joinInto(c *cache.Command, w *store.Write, incoming *cache.Element) bool {
	prev := &w.Prev
	if !FromPeer(c.Origin) || prev.Hidden != nil || !prev.Shared {
		return false // only replicated versions are joined
	}
	if prev.Stamp == incoming.Stamp {
		return false // a duplicate
	}
	if store.IsCollection(&prev.Value) && incoming.Value.Form != cache.FormHash {
		return false // mergeCollection has decided
	}
	older, newer := forJoin(prev, w.Live), *incoming
	if newer.Stamp.Before(older.Stamp) {
		older, newer = newer, older
	}
	if !l.joins(&newer) {
		return false
	}
	if l.Covers(c.Key, store.TagsOf(c), incoming.Written()) {
		return false // its fields were removed with the range
	}
	joined, same := l.join(older, newer)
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

// JoinOwn gives a hash that this node creates the stamp that its fields must be newer than, so that
// peers drop what they hold of an older one.
func (l *Layer) JoinOwn(rec *store.Record, w *store.Write) {
	if l == nil || !w.Found || !l.joins(&rec.Element) {
		return
	}
	if w.Live && collection.KindOf(&w.Prev.Value) == collection.Hash {
		return // the hash continues
	}
	joined, same := l.join(forJoin(&w.Prev, false), rec.Element)
	if !same && joined.Value.Form == cache.FormHash {
		rec.Value = joined.Value
	}
}

// CrossesRemoval reports whether a caller on this node writes fields of a hash that a peer has just
// removed, and cannot know that yet. The write counts as the earlier of the two; otherwise a single
// field of the object would remain.
func (l *Layer) CrossesRemoval(c *cache.Command, w *store.Write) bool {
	if l == nil || c.Seen == nil || c.Value.Form != cache.FormHash {
		return false // it does not change a hash that it has read
	}
	prev := &w.Prev
	if prev.State != cache.Tombstone || !prev.Shared || prev.Hidden != nil {
		return false
	}
	remover := prev.Written().Node
	if remover == l.clock.Node || l.peers.Unanswered == nil {
		return false
	}
	arrived := prev.Accessed
	return w.Now-arrived < l.peers.Unanswered(remover).Milliseconds()
}

// decideJoinedRemoval decides on a command that a join has made a removal.
func (l *Layer) decideJoinedRemoval(c *cache.Command, w *store.Write, d *Decision) {
	l.clock.Observe(w.Now, c.Stamp)
	l.NoteRemoval(c.Origin, w.LiveShared())
	d.set(RemoveHere, c.Stamp)
	d.Reply.Found = w.Live
}

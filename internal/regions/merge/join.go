// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// A Join merges two versions of a key when letting the larger stamp win would lose data. That
// applies to flat hashes (cache.FormHash): small hashes that are encoded as a single string, with a
// stamp for each field. Its arguments are the older and the newer version.
//
// If older is a live hash, it contributes its fields. Any other older version, including a
// tombstone, removes the fields that were written before it. If newer was written into a hash that
// older had already replaced or removed, the result is older. It then gets a larger stamp, so that
// it replaces the hash on every node, and keeps its original stamp in Attributes.Written, so that
// writes between the two stamps are not lost.
//
// If same is true, the result is newer, unchanged. Otherwise joined has a stamp that is larger than
// both and identical on every node that joins these two versions. This keeps replicas comparable
// when they receive versions in different orders; a sync joins any versions that no node has joined
// yet.
//
// With respect to the contents of the values, Join must be idempotent, commutative and associative.
type Join func(older, newer cache.Element) (joined cache.Element, same bool)

// joins reports whether the newer of two versions must be merged field by field with the older one
// (see Join). That is so if it is a flat hash, or the result of an earlier merge with one. Any
// other newer version simply replaces the older one, including all fields.
func (l *Layer) joins(newer *cache.Element) bool {
	if l.join == nil {
		return false
	}
	isHash := newer.State == cache.Live && newer.Value.Form == cache.FormHash
	return isHash || newer.Written() != newer.Stamp
}

// forJoin converts a record into an argument for Join. If live is false, a value is passed as a
// tombstone.
func forJoin(rec *store.Record, live bool) cache.Element {
	e := rec.Element
	if !live && e.State == cache.Live {
		e.State, e.Value = cache.Tombstone, cache.Value{}
	}
	return e
}

// joinPut merges a peer's put with the stored version field by field, if a flat hash is involved
// (see Join). If the result differs from the newer of the two, it rewrites c to store the result,
// which may turn c into a removal.
func (l *Layer) joinPut(c *cache.Command, w *store.Write) {
	if !w.Found {
		return
	}
	expired := w.Prev.State == cache.Live && !w.Live
	if expired && w.Prev.Stamp.Before(c.Stamp) {
		// The writer still saw the element as live, so an expiry on this node alone must not remove
		// any fields.
		return
	}
	incoming := l.elementOf(c)
	l.joinInto(c, w, &incoming)
}

// joinRemoval merges a peer's removal with a stored flat hash (see Join). If the hash is newer than
// the removal, only its older fields are removed. joined is false if comparing stamps is enough.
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

// joinInto merges the stored version and incoming with Join, and rewrites c to store the result. If
// comparing stamps gives the same result, it leaves c unchanged and returns false.
func (l *Layer) joinInto(c *cache.Command, w *store.Write, incoming *cache.Element) bool {
	prev := &w.Prev
	if !FromPeer(c.Origin) || prev.Hidden != nil || !prev.Shared {
		return false // only replicated versions are joined
	}
	if prev.Stamp == incoming.Stamp {
		return false // a duplicate
	}
	if store.IsCollection(&prev.Value) && incoming.Value.Form != cache.FormHash {
		return false // mergeCollection has already handled this case.
	}
	older, newer := forJoin(prev, w.Live), *incoming
	if newer.Stamp.Before(older.Stamp) {
		older, newer = newer, older
	}
	if !l.joins(&newer) || hashOutlivesExpiry(&newer, &older) {
		return false
	}
	if l.Covers(c.Key, store.TagsOf(c), incoming.Written()) {
		return false // A range tombstone has removed the incoming fields.
	}
	joined, same := l.join(older, newer)
	if same {
		return false
	}
	// A sync sends only the newer of two versions, so the peer may never make this merge itself.
	if c.Origin == cache.FromSync {
		l.resyncDue.Store(true)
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

// JoinOwn adjusts a flat hash (see Join) that this node creates over an earlier entry of the key.
// It records in the hash the stamp that all fields must be newer than, so that peers drop the
// fields of the earlier hash.
func (l *Layer) JoinOwn(rec *store.Record, w *store.Write) {
	if l == nil || !w.Found || !l.joins(&rec.Element) {
		return
	}
	if w.Live && collection.KindOf(&w.Prev.Value) == collection.Hash {
		return // The write updates an existing hash.
	}
	joined, same := l.join(forJoin(&w.Prev, false), rec.Element)
	if !same && joined.Value.Form == cache.FormHash {
		rec.Value = joined.Value
	}
}

// CrossesRemoval reports whether a local caller is writing fields of a hash that a peer removed so
// recently that the caller cannot know of the removal. Such a write is ordered before the removal
// and discarded. Otherwise a fragment of the removed object would remain.
func (l *Layer) CrossesRemoval(c *cache.Command, w *store.Write) bool {
	if l == nil || c.Seen == nil || c.Value.Form != cache.FormHash {
		return false // The command is not an update of a hash that the caller has read.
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

// decideJoinedRemoval fills in d for a command that a merge of hashes (see Join) has turned into a
// removal.
func (l *Layer) decideJoinedRemoval(c *cache.Command, w *store.Write, d *Decision) {
	l.clock.Observe(w.Now, c.Stamp)
	l.NoteRemoval(c.Origin, w.LiveShared())
	d.set(RemoveHere, c.Stamp)
	d.Reply.Found = w.Live
}

// SPDX-License-Identifier: Apache-2.0

package region

import (
	"math"

	"lateral/cache"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// beginWrite looks a key up for a zero write. The caller has locked its shard. It fills w in, because a
// record is too large to be returned cheaply. What it finds has no expired fields.
func (r *Region) beginWrite(w *store.Write, now int64, key string, hash uint64) {
	r.sendDeferred(key, hash)
	w.Now, w.LogTime, w.Hash = now, now, hash
	w.Found = r.mem.PeekInto(&w.Prev, key, hash)
	w.Live = w.Found && w.Prev.Live(now)

	if c := w.Prev.Collection(); c != nil && w.Live && c.Due(now) {
		r.onExpiry(now, key, hash, math.MaxInt)
		*w = store.Write{}
		r.beginWrite(w, now, key, hash)
	}
}

// beginCommand is begin for a put or a removal. In a mirror a foreign change finds the key
// as its writer did, however late it arrives: expired if the change creates it anew, and otherwise live.
func (r *Region) beginCommand(w *store.Write, now int64, c *cache.Command, hash uint64) {
	if r.settings.RegionAdapter == nil || !isForeign(c) {
		r.beginWrite(w, now, c.Key, hash)
		return
	}
	logTime := r.mem.LogTime(now)
	r.beginWrite(w, logTime, c.Key, hash)
	if written := c.Stamp.UnixMilli(); w.Live && written > logTime && recreates(c, &w.Prev) {
		*w = store.Write{}
		r.beginWrite(w, written, c.Key, hash)
	}
	w.Now, w.LogTime = now, logTime
}

// recreates reports whether the writer of a peer's put has kept nothing of an element.
func recreates(c *cache.Command, prev *store.Record) bool {
	if c.Op == cache.Remove || !c.Replaced.IsZero() {
		return false
	}
	if h, ok := c.Value.Held.(merge.History); ok {
		return prev.Stamp.Before(h.Born())
	}
	return prev.Stamp.Before(c.Stamp)
}

// publish is the first half of a put: it sends rec to the auxiliaries, and accounts for it in the
// digest. Of a collection peers get the delta, unless that is nil.
func (r *Region) publish(c *cache.Command, w *store.Write, rec *store.Record, delta *collection.Delta) {
	var replaced cache.Stamp // as peers know it
	if w.LiveShared() {
		replaced = w.Prev.Stamp
	}
	sent := r.aux.sendPut(c, rec, replaced, delta)
	if r.Merge() != nil {
		r.setPeerState(c, rec, &w.Prev, sent)
		r.Merge().UpdateDigest(&w.Prev, rec)
	}
	r.notifyExpired(w)
}

// commit is the second half: it stores a live record and notifies the watchers.
func (r *Region) commit(c *cache.Command, w *store.Write, rec *store.Record) {
	r.journal.written(w, rec)
	r.mem.Store(*rec, w.Hash, w.Now)
	r.aux.invalidateDiskCopies(c, rec)
	r.notifyWritten(c, rec, w.Hash, w.Live)
}

// setPeerState records in a new record what peers hold under its key, given what they were sent.
func (r *Region) setPeerState(c *cache.Command, rec, prev *store.Record, sent Sending) {
	rec.ShortensLife = merge.ShortensLife(rec, prev)
	switch {
	case sent == TheValue, merge.FromPeer(c.Origin):
		rec.Shared = true
	case isForeign(c) && rec.Attr.Lateral: // a tier's copy of a replicated element
		rec.Shared = true
	case sent == TheRemoval:
		rec.Hidden = &store.HiddenVersion{Stamp: rec.Stamp, Attr: r.attrs.Default, State: cache.Tombstone}
	default:
		rec.Hidden = merge.AsHidden(prev)
	}
}

// isForeign reports whether a command comes with its stamp: from a peer, a disk or a remote tier.
// Any other gets one from this node's clock.
func isForeign(c *cache.Command) bool { return !c.Stamp.IsZero() }

// conflicts reports whether a conditional write finds another version than its writer saw.
func (r *Region) conflicts(c *cache.Command, w *store.Write) bool {
	switch {
	case c.Seen == nil:
		return false
	case !w.Live && c.SeenGeneration != 0:
		return r.invalidations.generation(w.Hash) != c.SeenGeneration
	case !w.Live:
		return !c.Seen.IsZero()
	}
	return w.Prev.Stamp != *c.Seen
}

// notifyWritten reports a put. The element is taken from memory, which owns its
// strings: those of the command may be parts of a large frame.
func (r *Region) notifyWritten(c *cache.Command, rec *store.Record, hash uint64, found bool) {
	r.watchers.NotifyKey(rec.Key)
	if !r.watchers.Want(store.Keys) {
		return
	}
	e := rec.Element
	if kept, ok := r.mem.Peek(c.Key, hash); ok {
		e = kept.Element
	}
	r.watchers.Send(&cache.Event{Kind: cache.Written, Element: e, Found: found, Origin: c.Origin, Caller: c.Caller})
}

// notifyExpired reports an expiry that a write or a removal was the first to notice.
func (r *Region) notifyExpired(w *store.Write) {
	if w.FoundDead() {
		r.notifyGone(cache.Expired, &w.Prev)
	}
}

// notifyGone reports an eviction or an expiry, unless the record has no value.
func (r *Region) notifyGone(kind cache.EventKind, rec *store.Record) {
	if rec.State == cache.Live {
		r.watchers.NotifyGone(kind, rec.Key, rec.Stamp)
	}
}

// SPDX-License-Identifier: Apache-2.0

package region

import (
	"math"

	"lateral/internal/base/cache"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// beginWrite looks up a key and fills in w, which must be zero. The shard must be locked. It first
// logs any deferred change of the key, and it removes expired hash fields. w is an out parameter
// because a record is too large to return cheaply.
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

// beginCommand looks up the key of a put or removal, and fills in w.
//
// In a database (RegionAdapter), a change from a peer must see the key as its writer saw it,
// however late the change arrives. So expiry is evaluated at the time that the replicated log has
// reached, not at the local time. If the change recreates the key, it is evaluated at the time of
// that write.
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

// recreates reports whether a peer's put creates the key anew instead of building on prev.
func recreates(c *cache.Command, prev *store.Record) bool {
	if c.Op == cache.Remove || !c.Replaced.IsZero() {
		return false
	}
	if h, ok := c.Value.Held.(merge.History); ok {
		return prev.Stamp.Before(h.Born())
	}
	return prev.Stamp.Before(c.Stamp)
}

// publish is the first half of a put: it sends rec to the auxiliaries and updates the digest. For a
// collection, peers receive delta if it is not nil.
func (r *Region) publish(c *cache.Command, w *store.Write, rec *store.Record, delta *collection.Delta) {
	var replaced cache.Stamp // the version that this put replaces on peers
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

// commit is the second half of a put: it journals and stores a live record, invalidates older
// copies on disk, and notifies the watchers.
func (r *Region) commit(c *cache.Command, w *store.Write, rec *store.Record) {
	r.journal.written(w, rec)
	r.mem.Store(*rec, w.Hash, w.Now)
	r.aux.invalidateDiskCopies(c, rec)
	r.notifyWritten(c, rec, w.Hash, w.Live)
}

// setPeerState records in rec what peers hold under the key, given what they were sent. Either they
// hold this version (rec.Shared), or they hold another one, which this local value hides
// (rec.Hidden).
func (r *Region) setPeerState(c *cache.Command, rec, prev *store.Record, sent Sending) {
	rec.ShortensLife = merge.ShortensLife(rec, prev)
	switch {
	case sent == SendValue, merge.FromPeer(c.Origin):
		rec.Shared = true
	case isForeign(c) && rec.Attr.Lateral: // a tier's copy of a replicated element
		rec.Shared = true
	case sent == SendRemoval:
		rec.Hidden = &store.HiddenVersion{Stamp: rec.Stamp, Attr: r.attrs.Default, State: cache.Tombstone}
	default:
		rec.Hidden = merge.AsHidden(prev)
	}
}

// isForeign reports whether a command already has a stamp, because it comes from a peer, a disk or
// a remote tier. Other commands get their stamp from this node's clock.
func isForeign(c *cache.Command) bool { return !c.Stamp.IsZero() }

// conflicts reports whether a conditional write must fail because the key has changed since the
// writer read it.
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

// notifyWritten reports a put to the watchers. It uses the element from the table, which owns its
// strings, because the command's strings may be slices of a large network frame.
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

// notifyExpired notifies the watchers if a write or removal found an element that had expired
// unnoticed.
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

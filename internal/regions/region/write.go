// SPDX-License-Identifier: Apache-2.0

package region

import (
	"math"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// beginWrite looks up a key and fills in w, which must be zero. The shard must be locked. It first
// logs any deferred change of the key, and it removes expired hash fields. w is an out parameter
// because a record is too large to return cheaply.
func (r *Region) beginWrite(w *store.Write, now int64, key string, hash uint64) {
	r.sendDeferred(key, hash)
	w.Now, w.Hash = now, hash
	w.Found = r.mem.PeekInto(&w.Prev, key, hash)
	w.Live = w.Found && w.Prev.Live(now)

	if c := w.Prev.Collection(); c != nil && w.Live && c.Due(now) {
		r.onExpiry(now, key, hash, math.MaxInt)
		*w = store.Write{}
		r.beginWrite(w, now, key, hash)
	}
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
		return r.invalidations.Generation(w.Hash) != c.SeenGeneration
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

// put executes Put, PutIfAbsent and Update, in place if possible and otherwise on the general path.
func (r *Region) put(now int64, c *cache.Command) (rep cache.Reply) {
	if store.IsCollection(&c.Value) {
		r.planForeign(now, c)
	}
	hash := r.mem.Hash(c.Key)
	r.mem.Lock(hash)
	var stored bool
	rep.Stamp, stored = r.putInPlace(now, c, hash)
	switch {
	case stored:
		r.watchers.NotifyKey(c.Key)
	// This put is not logged for peers, so it need not be registered with the clock.
	case isForeign(c) || r.mode == coherence.Local:
		rep, stored = r.putLocked(now, c, hash)
	default:
		turn := r.clock.Begin()
		rep, stored = r.putLocked(now, c, hash)
		r.clock.End(turn)
	}
	if stored {
		r.invalidations.Add(hash, now)
		r.countPut(c.Origin, c.Key, hash)
	}
	r.mem.Unlock(hash)

	// Even a rejected put may have reloaded an element from disk; see reload.
	if stored || r.tiered {
		r.mem.Evict()
	}
	// If a peer's put lost against a concurrent write of this node, let the application's Merger
	// combine the two values.
	if !stored && c.Origin == cache.FromLateral {
		merged := r.Merge().MergeConcurrent(c, &rep)
		if merged != nil {
			r.put(now, merged)
		}
	}
	return rep
}

// putLocked applies a put on the general path. The caller must hold the shard lock, and must evict
// after releasing it.
func (r *Region) putLocked(now int64, c *cache.Command, hash uint64) (rep cache.Reply, stored bool) {
	var w store.Write
	r.beginWrite(&w, now, c.Key, hash)
	if r.tiered && !w.Found {
		r.reload(c, &w)
	}
	prev := &w.Prev
	// Check the put's conditions against the current version.
	if c.Op == cache.PutIfAbsent && w.Live {
		return cache.Reply{Found: true, Element: prev.Element, Stamp: prev.Stamp}, false
	}
	if r.conflicts(c, &w) {
		return cache.Reply{Conflict: true, Found: w.Live, Element: prev.Element, Stamp: prev.Stamp}, false
	}
	if isForeign(c) {
		return r.putForeign(c, &w)
	}
	dependency := merge.DependencyOf(c) // Read this first, because putOwn may replace c.Value.
	rep.Stamp, stored = r.putOwn(c, &w)
	if stored {
		r.collisions.NoteDependent(hash, dependency, prev.Stamp, rep.Stamp)
	}
	return rep, stored
}

// putOwn stores a write that originates on this node, with a stamp newer than any that the node has
// seen.
func (r *Region) putOwn(c *cache.Command, w *store.Write) (stamp cache.Stamp, stored bool) {
	keepFieldTTLs(c, w)
	if store.IsCollection(&c.Value) {
		r.dropOutdatedPlan(c, w)
		stamp, done := r.editCollection(c, w)
		if done {
			return stamp, true
		}
	}
	if r.Merge().CrossesRemoval(c, w) {
		return w.Prev.Stamp, false
	}
	var rec store.Record
	r.fillRecord(&rec, w.Now, c)
	rec.Stamp = r.clock.Next(w.Now)
	rec.Attr = store.OwnAttr(rec.Attr)
	if r.needsPlainTTL(rec.Attr, w) {
		rec.Attr = rec.PlainAttr()
	}
	r.Merge().JoinOwn(&rec, w)
	return r.storePut(c, w, &rec), true
}

// needsPlainTTL reports whether the TTL of a write by this node must count from the write's own
// stamp. Otherwise the TTL keeps a separate start time and version in Attributes.LifeFrom.
func (r *Region) needsPlainTTL(a *cache.Attributes, w *store.Write) bool {
	// LifeFrom is OwnLife if the write would keep an existing TTL, as INCR does. In a merge, such a
	// TTL loses against any TTL that was set explicitly. If the key's previous element has expired
	// or been removed here, a peer may still hold it, and its old TTL would then be applied to the
	// new value.
	return a.LifeFrom == cache.OwnLife && w.FoundDead()
}

// fillRecord initializes a zero record from a put command.
func (r *Region) fillRecord(rec *store.Record, now int64, c *cache.Command) {
	rec.Key = c.Key
	rec.Value = c.Value
	rec.Attr = r.attrs.Of(c.Attr)
	rec.Stamp = c.Stamp
	rec.Accessed = now
	rec.Whole = c.Whole
}

// storePut publishes and commits a value that is not a collection, and returns its stamp.
func (r *Region) storePut(c *cache.Command, w *store.Write, rec *store.Record) cache.Stamp {
	r.Merge().CountOverwrite(c, w)
	r.publish(c, w, rec, nil)
	r.commit(c, w, rec)
	return rec.Stamp
}

// countPut updates the statistics for a stored put. The shard must be locked.
func (r *Region) countPut(o cache.Origin, key string, hash uint64) {
	switch {
	case merge.FromPeer(o):
		r.mem.CountReceived()
	case o == cache.Application || o == cache.LocalOnly:
		r.mem.CountPut(key, hash)
	}
}

// A foreign change is one that arrives with a stamp, from a peer, a disk or a remote tier. The
// merge layer resolves changes from peers. For values from tiers, and in regions without a merge
// layer, the newer value replaces the older one entirely.

func (r *Region) putForeign(c *cache.Command, w *store.Write) (rep cache.Reply, stored bool) {
	if r.Merge() != nil && merge.FromPeer(c.Origin) {
		var d merge.Decision
		r.Merge().DecidePut(c, w, &d)
		r.applyDecision(c, w, &d)
		return d.Reply, d.Counts
	}
	delta, isDelta := c.Value.Held.(*collection.Delta)
	admitted := r.admitWhole(c, w)
	switch {
	case !admitted:
		return cache.Reply{Stamp: w.Prev.Stamp}, isDelta
	case isDelta:
		r.loadCollection(c, w, delta)
	default:
		r.storeForeign(c, w)
	}
	return cache.Reply{Stamp: c.Stamp}, true
}

// admitWhole reports whether a value from a peer or tier should replace the key's current version.
// It advances the clock past the value's stamp.
func (r *Region) admitWhole(c *cache.Command, w *store.Write) bool {
	if r.Merge() != nil {
		return r.Merge().Admit(c, w) == store.Keep
	}
	followed := merge.Observe(r.clock, w.Now, c)
	admitted := followed && w.Prev.Stamp.Before(c.Stamp)
	if !admitted && merge.FromPeer(c.Origin) {
		r.refusals.Add(c, w, w.Prev.Stamp, followed)
	}
	return admitted
}

// storeForeign stores a value from a peer or tier that is not a collection.
func (r *Region) storeForeign(c *cache.Command, w *store.Write) {
	var rec store.Record
	r.fillRecord(&rec, w.Now, c)
	// Replicas keep the sender's access time. In other modes the put counts as an access, as in
	// JCS.
	if r.mode.Replicated() {
		rec.Accessed = merge.LastAccessOf(w.Now, c)
	}
	r.storePut(c, w, &rec)
}

// loadCollection stores a collection from a peer or tier, replacing the key's current value.
func (r *Region) loadCollection(c *cache.Command, w *store.Write, delta *collection.Delta) {
	next := collection.Empty(delta.Kind())
	// If Replaced is set, the delta is only a partial change, from a peer that replicates the
	// region. It cannot be stored as the whole collection, so store an empty one, which invalidates
	// the key.
	if c.Replaced.IsZero() {
		next = r.members().Merge(next, delta, c.Stamp.Time)
		next = next.Cut(r.Merge().RemovedUpTo(c.Key, store.TagsOf(c)))
	}
	rec := store.Record{Element: cache.Element{Key: c.Key, Attr: r.attrs.Of(c.Attr), Stamp: c.Stamp, Accessed: w.Now}}
	if r.mode.Replicated() {
		rec.Accessed = merge.LastAccessOf(w.Now, c)
	}
	rec.Attr = r.attrs.ForCollection(&rec.Element, false)
	r.storeCollection(c, w, &rec, next, nil)
}

// removeForeign applies a removal from a peer or tier. A region that is not replicated applies it
// regardless of its stamp.
func (r *Region) removeForeign(c *cache.Command, w *store.Write) cache.Reply {
	// Work on a copy, because merging with a stored hash may overwrite the command.
	removal := *c
	d := merge.Decision{Action: merge.StoreRemoval}
	if r.Merge() != nil {
		d.Action = merge.Ignore
		r.Merge().DecideRemoval(&removal, w, &d)
	}
	r.applyDecision(&removal, w, &d)
	if d.Action == merge.PutJoined {
		d.Reply, _ = r.putLocked(w.Now, &removal, w.Hash)
	}
	return d.Reply
}

// applyDecision applies a decision of the merge layer to memory, the journal, the tiers and the
// watchers.
func (r *Region) applyDecision(c *cache.Command, w *store.Write, d *merge.Decision) {
	rec := &d.Record
	switch d.Action {
	case merge.StoreValue:
		r.storeForeign(c, w)
	case merge.StoreCollection:
		r.storeCollection(c, w, rec, rec.Collection(), nil)
	case merge.StoreTTL:
		r.storeTTL(c, w, rec)
		if !rec.Live(w.Now) {
			r.expireLocked(&store.Write{Now: w.Now, Hash: w.Hash, Prev: *rec, Found: true})
		}
	case merge.StoreRemoval:
		r.clock.Observe(w.Now, c.Stamp)
		r.mem.CountReceived()
		d.Reply = r.storeRemoval(c, w, c.Stamp, c.Attr)
	case merge.StoreCovered:
		r.leaveTombstone(w, c.Key, c.Origin, c.Stamp, c.Attr)
		r.watchers.NotifyRemoved(c, cache.Remove, c.Key, c.Stamp, w.Live)
	case merge.RemoveHere:
		r.leaveTombstone(w, c.Key, c.Origin, c.Stamp, c.Attr)
		r.aux.dropFromDisks(cache.Remove, c.Key, c.Stamp)
		r.watchers.NotifyRemoved(c, cache.Remove, c.Key, c.Stamp, w.Live)
	case merge.DropFromDisks:
		r.aux.dropFromDisks(cache.Remove, c.Key, c.Stamp)
	case merge.RemoveFromDisks:
		r.aux.removeFromDisks(cache.Remove, c.Key, c.Stamp)
	}
}

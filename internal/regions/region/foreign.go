// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/internal/base/cache"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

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
		if !rec.Live(w.LogTime) {
			r.expireLocked(&store.Write{Now: w.LogTime, Hash: w.Hash, Prev: *rec, Found: true})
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

// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/internal/base/cache"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// Merging a large change into a collection is slow, so the merge is computed ("planned") before the
// shard is locked. See collection.Delta.Plan.

// Plan prepares the put of a large edit without holding a lock. The edit's members are stamped now,
// and the element gets a later stamp from the put. The caller must call end after the put. Until
// then this node does not tell its peers that it has logged all writes up to that stamp, so they
// keep the tombstones that are newer than these members.
func (r *Region) Plan(now int64, key string, edit *collection.Edit) (end func()) {
	turn := r.clock.Begin()
	encoded := edit.Plan(r.clock.Next(now), r.mode.Replicated())
	r.aux.reserveInLog(len(key) + encoded)
	return func() {
		r.aux.reserveInLog(0)
		r.clock.End(turn)
	}
}

// A logReserver is an auxiliary that can allocate buffer space for a large change in advance.
type logReserver interface{ Reserve(bytes int) }

func (x *auxiliaries) reserveInLog(bytes int) {
	for _, b := range x.bindings() {
		if log, ok := b.Aux.(logReserver); ok {
			log.Reserve(bytes)
		}
	}
}

// dropOutdatedPlan discards the merge that Plan has precomputed for an edit, if the key has changed
// since: its value, its TTL or a range removal is at least as new as the planned stamp. The members
// then get a new stamp.
func (r *Region) dropOutdatedPlan(c *cache.Command, w *store.Write) {
	edit := c.Value.Held.(*collection.Edit)
	planned := edit.Planned()
	if planned.IsZero() {
		return
	}
	latest := max(w.Prev.Stamp.Time, r.Merge().RemovedUpTo(c.Key, store.TagsOf(c)).Time)
	if w.Found {
		latest = max(latest, w.Prev.Attr.LifeFrom)
	}
	if latest >= planned.Time {
		edit.Unplan()
	}
}

// planForeign precomputes the merge of a large delta from a peer, a disk or a remote tier, before
// the shard is locked.
func (r *Region) planForeign(now int64, c *cache.Command) {
	delta, ok := c.Value.Held.(*collection.Delta)
	if !ok || !delta.Large() {
		return
	}
	snapshot := collection.Empty(delta.Kind())
	if !r.members().KeepsRemoved() {
		delta.Plan(snapshot, 0)
		return
	}
	if r.mode.Replicated() && merge.FromPeer(c.Origin) {
		rec, _, _ := r.lookup(c.Key)
		if held := rec.Collection(); held != nil && held.Kind() == delta.Kind() {
			snapshot = held
		}
	}
	delta.Plan(snapshot, r.clock.Reached(now))
}

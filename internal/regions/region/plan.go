// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// A large change of a collection is merged before its shard is locked; see collection.Delta.Plan.

// Plan prepares the put of a large edit, under no lock. Its members get their stamp now, and the
// element a later one with the put. end must be called after that: until then the clock settles no
// later time, so no tombstone that is newer than these members is purged.
func (r *Region) Plan(now int64, key string, edit *collection.Edit) (end func()) {
	turn := r.clock.Begin()
	encoded := edit.Plan(r.clock.Next(now), r.mode.Replicated())
	r.aux.reserveInLog(len(key) + encoded)
	return func() {
		r.aux.reserveInLog(0)
		r.clock.End(turn)
	}
}

// A logReserver is an auxiliary that can allocate the room for a large change before it is sent that.
type logReserver interface{ Reserve(bytes int) }

func (x *auxiliaries) reserveInLog(bytes int) {
	for _, b := range x.bindings() {
		if log, ok := b.Aux.(logReserver); ok {
			log.Reserve(bytes)
		}
	}
}

// dropOutdatedPlan makes the members of an edit get a new stamp if their planned one is not newer
// than all that the key has seen: a value, a lifetime or a removal.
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

// planForeign plans the merge of a large delta from a peer, a disk or a remote tier.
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

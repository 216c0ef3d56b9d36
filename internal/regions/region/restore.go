// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"
	"strings"

	"lateral/cache"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// Restore repeats a record of a Journal or a Snapshot, and sends nothing. It keeps no string of the change.
// The journal must ignore what it is given meanwhile. EndRestore follows the last record.
func (r *Region) Restore(now int64, kind byte, c *cache.Change) error {
	r.mem.SetRestoring(true)
	r.pace(c)
	return r.restore(now, kind, c, ofFiles)
}

// Salvage is Restore after records have been lost. It keeps the change of a collection whose earlier members are
// missing, because the other keys of that transaction are kept too.
func (r *Region) Salvage(now int64, kind byte, c *cache.Change) error {
	if kind == recordMerged {
		kind = recordRefilled
	}
	r.mem.SetRestoring(true)
	r.pace(c)
	return r.restore(now, kind, c, ofDamaged)
}

func (r *Region) restore(now int64, kind byte, c *cache.Change, from replay) error {
	e := &c.Element
	if kind == recordTouched {
		r.mem.RecordAccess(now, e.Key, e.Stamp.UnixMilli())
		return nil
	}
	// The clock follows even a time that is far ahead: else later writes would lose against these.
	newest := cache.Stamp{Time: max(e.Stamp.Time, e.LifeTime())}
	r.clock.Observe(newest.UnixMilli(), newest)
	if kind == recordRange {
		r.restoreRange(now, c.Op, strings.Clone(e.Key), e.Stamp)
		return nil
	}
	if kind == recordEffect && changelog.IsEffect(c) && e.Key != "" {
		return r.repeat(now, &cache.Command{Op: cache.Put, Origin: cache.FromLateral, Key: e.Key, Value: e.Value, Attr: e.Attr,
			Stamp: e.Stamp, Hash: c.Hash, Replaced: c.Replaced, Accessed: e.Accessed}, from)
	}
	if kind < recordStored || kind > recordTouched || e.Key == "" {
		return fmt.Errorf("a record of the unknown kind %d, or without a key", kind)
	}
	hash := r.mem.Hash(e.Key)
	r.mem.Lock(hash)
	defer r.mem.Unlock(hash)
	var prev store.Record
	r.mem.PeekInto(&prev, e.Key, hash)
	if from != ofRefill && prev.State == cache.Live && !e.Stamp.IsZero() && e.Stamp.Before(prev.Stamp) {
		return nil // the journal may be unable to make that version again: see Copies
	}
	if kind == recordRefilled && from == ofRefill && r.tiered && prev.Collection() == nil { // its first part has been evicted
		r.dropPartial(now, strings.Clone(e.Key), e.Stamp, hash)
		return nil
	}
	rec := store.Record{Element: *e, Shared: r.mode.Replicated()}
	if store.IsCollection(&e.Value) {
		members, err := r.restoredCollection(kind, &prev, e)
		if members == nil {
			return err
		}
		rec.Value = members.Value()
		if kind == recordRefilled && members.Len() == 0 {
			rec.State = cache.Tombstone
		}
	}
	if kind == recordDropped || (rec.State != cache.Live && !rec.Shared) {
		r.merge.RemoveFromDigest(&prev)
		r.mem.Drop(e.Key, hash)
		return nil
	}
	if rec.State == cache.Live {
		rec.Attr = r.attrs.Of(e.Attr)
	} else {
		rec.Attr = r.attrs.ForTombstone(e.Attr)
	}
	r.merge.UpdateDigest(&prev, &rec)
	r.mem.Store(rec, hash, now)
	return nil
}

// restoredCollection returns the collection after a record, or nil if the record does not apply.
func (r *Region) restoredCollection(kind byte, prev *store.Record, e *cache.Element) (*collection.Collection, error) {
	delta, err := collection.Decode(e.Value.Bytes)
	if err != nil {
		return nil, err
	}
	onto := prev.Collection()
	continues := kind != recordStored && onto != nil && onto.Kind() == delta.Kind()
	if !continues && kind == recordMerged {
		return nil, nil // the snapshot is later than the end of that collection
	}
	if !continues {
		onto = collection.Empty(delta.Kind())
	}
	return r.members.Merge(onto, delta, e.Stamp.Time), nil
}

func (r *Region) restoreRange(now int64, op cache.Op, name string, stamp cache.Stamp) {
	if r.merge == nil {
		r.mem.Sweep(func(rec *store.Record) store.Verdict {
			if merge.InRange(op, name, rec.Key, rec.Attr) && rec.Stamp.Before(stamp) {
				return store.Drop
			}
			return store.Keep
		})
		return
	}
	r.merge.AddRange(op, name, stamp) // the snapshot may have it already, but not its effect on earlier records
	r.applyRangeTombstone(now, op, name, stamp)
}

// pace precedes a record of a file or a refill.
func (r *Region) pace(c *cache.Change) {
	r.mem.Budget().Allocated(garbageOf(&c.Element.Value))
	r.mem.Budget().Pace()
}

// LimitRestore is called between records. It drops the tombstones that all nodes had by then. It evicts only far
// above the memory limit, because the records say themselves what was evicted at the limit.
func (r *Region) LimitRestore(stable uint64) {
	r.merge.SettleUpTo(stable)
	if r.mem.Budget().FarOverLimit() {
		r.mem.Evict()
	}
}

// EndRestore drops what has expired while the node was stopped, and applies the bounds.
func (r *Region) EndRestore(now int64) {
	if r.mem.MayExpire() {
		r.Shrink(now)
	}
	r.mem.SetRestoring(false)
	r.parts.drop()
	r.remnants.Clear()
	r.mem.Evict()
}

// Bytes estimates the size of a Snapshot.
func (r *Region) Bytes(tombstones bool) int64 {
	const perRecord, perTombstone = 24, 48
	live, dead, bytes := r.mem.Counts()
	if !tombstones {
		dead = 0
	}
	return bytes + int64(live)*perRecord + int64(dead)*perTombstone
}

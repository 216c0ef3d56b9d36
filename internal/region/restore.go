// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"
	"strings"

	"lateral/cache"
	"lateral/internal/store/collection"
)

// Restore repeats a record of a Journal or a Snapshot, and sends nothing. It keeps no string of the change.
// The journal must ignore what it is given meanwhile. EndRestore follows the last record.
func (r *Region) Restore(now int64, kind byte, c *cache.Change) error {
	e := &c.Element
	r.mem.restoring = true
	if kind == recordTouched {
		r.touch(now, e.Key, e.Stamp.UnixMilli())
		return nil
	}
	// The clock follows even a time that is far ahead: else later writes would lose against these.
	newest := cache.Stamp{Time: max(e.Stamp.Time, e.LifeTime())}
	r.clock.Observe(newest.UnixMilli(), newest)
	if kind == recordRange {
		r.restoreRange(now, c.Op, strings.Clone(e.Key), e.Stamp)
		return nil
	}
	if kind < recordStored || kind > recordTouched || e.Key == "" {
		return fmt.Errorf("a record of the unknown kind %d, or without a key", kind)
	}
	hash := hashOf(e.Key, r.seed)
	r.mem.lock(hash)
	defer r.mem.unlock(hash)
	var prev record
	r.mem.peekInto(&prev, e.Key, hash)
	rec := record{Element: *e, shared: r.mode.Replicated()}
	if isCollection(&e.Value) {
		members, err := r.restoredCollection(kind, &prev, e)
		if members == nil {
			return err
		}
		rec.Value = members.Value()
	}
	if kind == recordDropped || (rec.State != cache.Live && !rec.shared) {
		r.removeFromDigest(&prev)
		r.mem.drop(e.Key, hash)
		return nil
	}
	if rec.State == cache.Live {
		rec.Attr = r.attributes(e.Attr)
	} else {
		rec.Attr = r.tombstoneAttr(e.Attr)
	}
	r.updateDigest(&prev, &rec)
	r.mem.store(rec, hash, now)
	return nil
}

// restoredCollection returns the collection after a record, or nil if the record does not apply.
func (r *Region) restoredCollection(kind byte, prev *record, e *cache.Element) (*collection.Collection, error) {
	delta, err := collection.Decode(e.Value.Bytes)
	if err != nil {
		return nil, err
	}
	onto := prev.collection()
	continues := kind != recordStored && onto != nil && onto.Kind() == delta.Kind()
	if !continues && kind == recordMerged {
		return nil, nil // the snapshot is later than the end of that collection
	}
	if !continues {
		onto = collection.Empty(delta.Kind())
	}
	return r.mergeDelta(onto, delta, e.Stamp.Time), nil
}

func (r *Region) restoreRange(now int64, op cache.Op, name string, stamp cache.Stamp) {
	if !r.mode.Replicated() {
		r.sweep(func(rec *record) verdict {
			if inRange(op, name, rec.Key, rec.Attr) && rec.Stamp.Before(stamp) {
				return drop
			}
			return keep
		})
		return
	}
	r.addRangeTombstone(op, name, stamp) // the snapshot may have it already, but not its effect on earlier records
	r.applyRangeTombstone(now, op, name, stamp)
}

// LimitRestore is called between records. It drops the tombstones that all nodes had by then. It evicts only far
// above the memory limit, because the records say themselves what was evicted at the limit.
func (r *Region) LimitRestore(stable uint64) {
	r.settleUpTo(stable)
	b := r.mem.budget
	limit := b.limit.Load()
	if limit > 0 && b.used.Load() > limit+syncHeadroom(limit) {
		r.mem.evict()
	}
}

// EndRestore drops what has expired while the node was stopped, and applies the bounds.
func (r *Region) EndRestore(now int64) {
	if r.mem.hadVolatile.Load() || r.mem.timedHashes.Load() > 0 {
		r.Shrink(now)
	}
	r.mem.restoring = false
	r.mem.evict()
}

// Bytes estimates the size of a Snapshot.
func (r *Region) Bytes(tombstones bool) int64 {
	const perRecord, perTombstone = 24, 48
	live, dead, bytes := r.mem.size()
	if !tombstones {
		dead = 0
	}
	return bytes + int64(live)*perRecord + int64(dead)*perTombstone
}

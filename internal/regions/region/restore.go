// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// Dataset returns the region's keys for snapshots, and for restoring them. The journal must ignore what it is given
// during a restore, and EndRestore follows its last record.
func (r *Region) Dataset() *journal.Dataset { return &r.dataset }

// journalHistory is the region as a journal.History.
type journalHistory struct{ Region *Region }

func (r journalHistory) Replaced(key string, before, after cache.Stamp) {
	if r.Region.Built().Counting() {
		r.Region.Merge().ReplaceInDigest(key, before, after)
	}
}

func (r journalHistory) MergeMembers(onto *collection.Collection, d *collection.Delta, at uint64) *collection.Collection {
	return r.Region.members().Merge(onto, d, at)
}

func (r journalHistory) Ranges() []cache.Element {
	if stamp := r.Region.flushed.Load(); stamp != nil && r.Region.Built() == nil {
		return []cache.Element{{Key: cache.FloorKey(cache.RemoveAll, ""), Stamp: *stamp, State: cache.Floor}}
	}
	return r.Region.Built().Ranges()
}

func (r journalHistory) OnDisk(key string) (cache.Element, bool) { return r.Region.diskCopy(key) }

func (r journalHistory) RestoreRange(now int64, op cache.Op, name string, stamp cache.Stamp) {
	if op == cache.RemoveAll && r.Region.canSkipMergeLayer() {
		_, dropped := r.Region.mem.Reset(stamp.Time, func() {})
		r.Region.mem.Forgot().Raise(stamp.Time)
		if last := r.Region.flushed.Load(); last == nil || last.Before(stamp) {
			r.Region.flushed.Store(&stamp)
		}
		if dropped != nil && r.Region.Built() == nil { // only the layer can spare later writes
			return
		}
	}
	if r.Region.Merge() == nil {
		r.Region.mem.Sweep(func(rec *store.Record) store.Verdict {
			if store.InRange(op, name, rec.Key, rec.Attr) && rec.Stamp.Before(stamp) {
				return store.Drop
			}
			return store.Keep
		})
		return
	}
	r.Region.Merge().AddRange(op, name, stamp) // the snapshot may have it already, but not its effect on earlier records
	r.Region.applyRangeTombstone(now, op, name, stamp)
}

// LimitRestore is called between records. It drops the tombstones that all nodes had by then. It evicts only far
// above the memory limit, because the records say themselves what was evicted at the limit.
func (r *Region) LimitRestore(stable uint64) {
	if !r.canSkipMergeLayer() {
		r.Merge().SettleUpTo(stable)
	}
	if r.mem.Budget().FarOverLimit() {
		r.mem.Evict()
	}
}

// EndRestore drops what has expired while the node was stopped, and applies the bounds.
func (r *Region) EndRestore(now int64) {
	switch {
	case !r.mem.MayExpire():
	case r.canSkipMergeLayer():
		r.ExpireDue(now)
	default:
		r.Shrink(now)
	}
	r.dataset.EndRestore()
	r.mem.Evict()
}

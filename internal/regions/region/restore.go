// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// Dataset returns the journal.Dataset through which the region is exported to snapshots and
// restored from files. During a restore, the journal must ignore the records it receives. Call
// EndRestore after the last record.
func (r *Region) Dataset() *journal.Dataset { return &r.dataset }

// journalHistory implements journal.History for a region.
type journalHistory struct{ Region *Region }

func (r journalHistory) Replaced(key string, before, after cache.Stamp) {
	if l := r.Region.Merge(); l != nil {
		l.ReplaceInDigest(key, before, after)
	}
}

func (r journalHistory) MergeMembers(onto *collection.Collection, d *collection.Delta, at uint64) *collection.Collection {
	return r.Region.members().Merge(onto, d, at)
}

func (r journalHistory) Ranges() []cache.Element { return r.Region.Merge().Ranges() }

func (r journalHistory) OnDisk(key string) (cache.Element, bool) { return r.Region.diskCopy(key) }

func (r journalHistory) RestoreRange(now int64, op cache.Op, name string, stamp cache.Stamp) {
	if r.Region.Merge() == nil {
		r.Region.mem.Sweep(func(rec *store.Record) store.Verdict {
			if store.InRange(op, name, rec.Key, rec.Attr) && rec.Stamp.Before(stamp) {
				return store.Drop
			}
			return store.Keep
		})
		return
	}
	// Sweep even if the snapshot already had this range tombstone, because the records replayed
	// before it still need to be removed.
	r.Region.Merge().AddRange(op, name, stamp)
	r.Region.applyRangeTombstone(now, op, name, stamp)
}

// LimitRestore limits memory use during a restore, and is called between records. It purges the
// tombstones up to the given stamp time, which every node has received. It evicts only when memory
// is far above the limit, because the records themselves include the evictions that happened at the
// limit.
func (r *Region) LimitRestore(stable uint64) {
	r.Merge().SettleUpTo(stable)
	if r.mem.Budget().FarOverLimit() {
		r.mem.Evict()
	}
}

// EndRestore finishes a restore. It drops the elements that expired while the node was stopped, and
// evicts down to the region's limits.
func (r *Region) EndRestore(now int64) {
	if r.mem.MayExpire() {
		r.Shrink(now)
	}
	r.dataset.EndRestore()
	r.mem.Evict()
}

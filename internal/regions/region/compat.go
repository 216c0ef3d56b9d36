// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/storage/store"
)

// maxRenewed is how many elements one pass of housekeeping rewrites.
const maxRenewed = 10_000

// renew rewrites the elements that still need it.
func (r *Region) renew(now int64, keys []string) {
	for _, key := range keys {
		hash := r.mem.Hash(key)
		r.mem.Lock(hash)
		// The stamp is older than anything that this node may not have received, so a concurrent
		// write or removal wins.
		stamp := cache.Stamp{Time: r.Merge().Stable(), Node: r.clock.Node}
		old, found := r.mem.Peek(key, hash)
		if found && old.Stamp.Before(stamp) && r.Merge().NeedsRenewal(now, &old) {
			r.restamp(now, &old, hash, stamp)
		}
		r.mem.Unlock(hash)
	}
}

func (r *Region) restamp(now int64, old *store.Record, hash uint64, stamp cache.Stamp) {
	rec := *old
	rec.Stamp, rec.Attr = stamp, store.OwnAttr(old.Attr)
	if !rec.Attr.Eternal && rec.Attr.MaxLife > 0 {
		rec.Attr = rec.Attr.WithLife(&old.Element) // else it would count from the new stamp
	}
	delta := rec.EmptyDelta()
	if now-old.Stamp.UnixMilli() > r.settings.Retention.Milliseconds() {
		delta = nil // the older build has none of the members
	}
	r.aux.sendPut(&cache.Command{Op: cache.Put, Key: rec.Key}, &rec, old.Stamp, delta)
	r.Merge().UpdateDigest(old, &rec)
	r.journal.written(&store.Write{Prev: *old, Found: true, Live: true}, &rec)
	r.mem.Store(rec, hash, now)
}

// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
)

// maxRenewed limits how many elements one housekeeping pass gives a newer stamp.
const maxRenewed = 10_000

// renew gives a newer stamp to each key that still needs one, because older releases drop elements
// whose stamps are older than the retention. See merge.Layer.NeedsRenewal.
func (r *Region) renew(now int64, keys []string) {
	for _, key := range keys {
		hash := r.mem.Hash(key)
		r.mem.Lock(hash)
		// As the new stamp, use the time up to which every node has received every change. Any
		// change that is still on its way here is newer than that, so a concurrent write or removal
		// wins.
		stamp := cache.Stamp{Time: r.Merge().Stable(), Node: r.clock.Node}
		old, found := r.mem.Peek(key, hash)
		if found && old.Stamp.Before(stamp) && r.Merge().NeedsRenewal(now, &old) {
			r.restamp(now, &old, hash, stamp)
		}
		r.mem.Unlock(hash)
	}
}

// restamp stores an element again with a newer stamp and sends it to the auxiliaries. The shard
// must be locked.
func (r *Region) restamp(now int64, old *store.Record, hash uint64, stamp cache.Stamp) {
	rec := *old
	rec.Stamp, rec.Attr = stamp, store.OwnAttr(old.Attr)
	if !rec.Attr.Eternal && rec.Attr.MaxLife > 0 {
		rec.Attr = rec.Attr.WithLife(&old.Element) // Keep the expiry time, which would otherwise count from the new stamp.
	}
	delta := rec.EmptyDelta()
	if now-old.Stamp.UnixMilli() > r.settings.Retention.Milliseconds() {
		delta = nil // The older release has already dropped the members, so send them all.
	}
	r.aux.sendPut(&cache.Command{Op: cache.Put, Key: rec.Key}, &rec, old.Stamp, delta)
	r.Merge().UpdateDigest(old, &rec)
	r.journal.written(&store.Write{Prev: *old, Found: true, Live: true}, &rec)
	r.mem.Store(rec, hash, now)
}

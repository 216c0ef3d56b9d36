// SPDX-License-Identifier: Apache-2.0

package region

import "lateral/cache"

// The builds 282077b, 513e499 and c582e3b drop and refuse every version that is older than
// Settings.Retention. While one of them is linked, elements get a newer stamp after half of that time.

// maxRenewed is how many elements one pass of housekeeping rewrites.
const maxRenewed = 10_000

// renewsInPass returns Settings.Renews with its answers cached, since a pass asks for every old element.
func (r *Region) renewsInPass() func(writer cache.NodeID) bool {
	answers := map[cache.NodeID]bool{}
	return func(writer cache.NodeID) bool {
		renews, known := answers[writer]
		if !known {
			renews = r.settings.Renews != nil && r.settings.Renews(writer)
			answers[writer] = renews
		}
		return renews
	}
}

// needsRenewal reports whether an older build would drop an element before its lifetime ends, and
// the stable time is late enough to prevent that.
func (r *Region) needsRenewal(now int64, rec *record) bool {
	written, retention := rec.Stamp.UnixMilli(), r.settings.Retention.Milliseconds()
	if !rec.shared || rec.State != cache.Live || now-written <= retention/2 {
		return false
	}
	mayOutlive := rec.Attr.LifeFrom > cache.OwnLife || r.lifeEnd(&rec.Element) > written+retention
	return mayOutlive && cache.Stamp{Time: r.stable()}.UnixMilli()-written > retention/4
}

// renew rewrites the elements that still need it.
func (r *Region) renew(now int64, keys []string) {
	for _, key := range keys {
		hash := hashOf(key, r.seed)
		r.mem.lock(hash)
		// The stamp is older than anything that this node may not have received, so a concurrent
		// write or removal wins.
		stamp := cache.Stamp{Time: r.stable(), Node: r.clock.Node}
		old, found := r.mem.peek(key, hash)
		if found && old.Stamp.Before(stamp) && r.needsRenewal(now, &old) {
			r.restamp(now, &old, hash, stamp)
		}
		r.mem.unlock(hash)
	}
}

func (r *Region) restamp(now int64, old *record, hash uint64, stamp cache.Stamp) {
	rec := *old
	rec.Stamp, rec.Attr = stamp, ownAttr(old.Attr)
	if !rec.Attr.Eternal && rec.Attr.MaxLife > 0 {
		rec.Attr = rec.Attr.WithLife(&old.Element) // else it would count from the new stamp
	}
	delta := rec.emptyDelta()
	if now-old.Stamp.UnixMilli() > r.settings.Retention.Milliseconds() {
		delta = nil // the older build has none of the members
	}
	r.sendPut(&cache.Command{Op: cache.Put, Key: rec.Key}, &rec, old.Stamp, delta)
	r.updateDigest(old, &rec)
	r.journalWrite(&write{prev: *old, found: true, live: true}, &rec)
	r.mem.store(rec, hash, now)
}

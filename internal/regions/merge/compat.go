// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// Releases 282077b, 513e499 and c582e3b drop and refuse every version that is older than
// Config.Retention. While a node with such a release is linked, elements are renewed (given a newer
// stamp) after half the retention.

// renewsInPass returns a memoizing wrapper of Peers.Renews, because a housekeeping pass calls it
// for every old element.
func (l *Layer) renewsInPass() func(writer cache.NodeID) bool {
	answers := map[cache.NodeID]bool{}
	return func(writer cache.NodeID) bool {
		renews, known := answers[writer]
		if !known {
			renews = l.peers.Renews != nil && l.peers.Renews(writer)
			answers[writer] = renews
		}
		return renews
	}
}

// NeedsRenewal reports whether rec needs a newer stamp, because an older release would drop it
// before it expires. The new stamp is the time up to which every node has every change (Stable), so
// the result is false unless that time is recent enough to help.
func (l *Layer) NeedsRenewal(now int64, rec *store.Record) bool {
	written, retention := rec.Stamp.UnixMilli(), l.retention.Milliseconds()
	if !rec.Shared || rec.State != cache.Live || now-written <= retention/2 {
		return false
	}
	mayOutlive := rec.Attr.LifeFrom > cache.OwnLife || store.LifeEnd(&rec.Element) > written+retention
	return mayOutlive && cache.Stamp{Time: l.Stable()}.UnixMilli()-written > retention/4
}

// flattenForLegacyPeer converts the stored hash from a collection to a single encoded string (a
// flat hash), and reports whether it did. It does so when a flat hash arrives while a node of
// release 282077b is linked. That release supports only flat hashes, and all nodes must merge the
// same two versions.
func (l *Layer) flattenForLegacyPeer(incoming *cache.Element, w *store.Write) bool {
	if !bothHashes(incoming, &w.Prev) || !l.peers.HasLegacy() {
		return false
	}
	flat, ok := collection.Flatten(w.Prev.Element)
	if !ok {
		return false
	}
	rec := w.Prev
	rec.Element = flat
	l.clock.Observe(w.Now, rec.Stamp)
	l.UpdateDigest(&w.Prev, &rec)
	l.table.Store(rec, w.Hash, w.Now)
	w.Prev = rec
	return true
}

// Renews reports whether this node should give rec a newer stamp.
func (p *Pass) Renews(rec *store.Record) bool {
	return p.layer != nil && p.layer.NeedsRenewal(p.now, rec) && p.renews(rec.Stamp.Node)
}

// MayRenew is a cheap filter for Renews that needs only the stamp. If it returns false, so would
// Renews.
func (p *Pass) MayRenew(s cache.Stamp) bool {
	return p.layer != nil && p.now-s.UnixMilli() > p.layer.retention.Milliseconds()/2 && p.renews(s.Node)
}

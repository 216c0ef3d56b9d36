// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"lateral/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// The builds 282077b, 513e499 and c582e3b drop and refuse every version that is older than
// Config.Retention. While one of them is linked, elements get a newer stamp after half of that time.

// renewsInPass returns Peers.Renews with its answers cached, since a pass asks for every old element.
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

// NeedsRenewal reports whether an older build would drop an element before its lifetime ends, and
// the stable time is late enough to prevent that.
func (l *Layer) NeedsRenewal(now int64, rec *store.Record) bool {
	written, retention := rec.Stamp.UnixMilli(), l.retention.Milliseconds()
	if !rec.Shared || rec.State != cache.Live || now-written <= retention/2 {
		return false
	}
	mayOutlive := rec.Attr.LifeFrom > cache.OwnLife || store.LifeEnd(&rec.Element) > written+retention
	return mayOutlive && cache.Stamp{Time: l.Stable()}.UnixMilli()-written > retention/4
}

// flattenForLegacyPeer stores the held hash in flat form if a flat one arrives while a node of 282077b knows
// no other, so that all nodes join the same two versions. It reports whether it has.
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

// Renews reports whether this node is to give an element a newer stamp.
func (p *Pass) Renews(rec *store.Record) bool {
	return p.layer != nil && p.layer.NeedsRenewal(p.now, rec) && p.renews(rec.Stamp.Node)
}

// MayRenew is false for most versions for which Renews is, and needs no record.
func (p *Pass) MayRenew(s cache.Stamp) bool {
	return p.layer != nil && p.now-s.UnixMilli() > p.layer.retention.Milliseconds()/2 && p.renews(s.Node)
}

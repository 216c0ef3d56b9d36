// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"lateral/internal/base/cache"
	"lateral/internal/base/invariant"
	"lateral/internal/storage/store"
)

// Suppose an element replaces a version with a later expiry time, and then expires. A node that
// missed the replacement still holds the older version, and a sync would copy it back. To prevent
// that, such an element leaves a tombstone when it expires, unless all nodes have received it.

// ShortensLife reports whether rec may expire before a replicated version that it replaces,
// directly or indirectly.
func ShortensLife(rec, prev *store.Record) bool {
	if prev.SharedStamp().IsZero() {
		return false
	}
	old := prev.SharedElement()
	if prev.ShortensLife || old.State == cache.Tombstone { // A version before prev may expire later than rec.
		return true
	}
	return old.Attr != rec.Attr && store.LifeEnd(&old) > store.LifeEnd(&rec.Element)
}

// ExpiryLeavesTombstone reports whether an expired element must leave a tombstone. If not, it may
// raise the times that Forgot and Unseen report, so that older versions on the disks of other nodes
// are not trusted.
func (l *Layer) ExpiryLeavesTombstone(now int64, rec *store.Record) bool {
	if !rec.Shared {
		return false
	}
	everywhere := max(rec.Stamp.Time, rec.LifeTime()) <= l.Stable()
	if !rec.ShortensLife {
		if l.spills && !everywhere {
			// An older version may be on the disk of a node that has not received this one.
			l.unseen.Raise(rec.Stamp.Time)
			l.expired.add(l.table.Hash(rec.Key), rec.Stamp.Time)
		}
		return false
	}
	onlyIdle := now <= store.LifeEnd(&rec.Element) // An element that is only idle here may be in use on another node.
	if everywhere || onlyIdle {
		l.Forget(rec.Stamp.Time) // A node that restores from its disk may still have the older version.
		return false
	}
	return true
}

// expiryStamp returns the stamp for the tombstone of an expired element. If the TTL was set after
// the value, peers may hold the same value with a longer TTL. The result is then the next larger
// stamp, which removes that version but no later write.
func expiryStamp(rec *store.Record) cache.Stamp {
	if rec.Attr.LifeFrom > cache.OwnLife {
		return store.Successor(rec.Stamp)
	}
	return rec.Stamp
}

// Tombstone returns the record that the removal of a key leaves in the table; leaves is false if
// there is none. A LocalOnly removal leaves a placeholder for the version that peers hold, so that
// the digest does not change. attr may be nil.
func (l *Layer) Tombstone(w *store.Write, key string, origin cache.Origin, stamp cache.Stamp, attr *cache.Attributes) (rec store.Record, leaves bool) {
	if l == nil {
		return rec, false
	}
	prev := &w.Prev
	rec.Element = cache.Element{Key: key, Attr: l.attrs.ForTombstone(attr), Stamp: stamp, Accessed: w.Now, State: cache.Tombstone}
	rec.Shared = true
	if prev.State == cache.Tombstone && prev.Written() == rec.Written() {
		rec.Accessed = prev.Accessed // Keep the time at which this removal first arrived; see CrossesRemoval.
	}
	// A tombstone this old would be purged at once, although other nodes may lack it (see isLate).
	// Keep it until every node has all changes up to now.
	if stamp.Time <= l.Stable() {
		rec.PurgeAfter = l.clock.Reached(w.Now)
	}
	if origin != cache.LocalOnly {
		return rec, true
	}
	hidden := AsHidden(prev)
	if hidden == nil {
		return rec, false
	}
	rec.Attr = hidden.Attr
	rec.Stamp = hidden.Stamp
	rec.State = hidden.State
	if rec.State == cache.Forgotten {
		// The placeholder is not persisted, so after a restart this version is simply missing.
		l.NoteMissing(rec.Stamp)
	}
	return rec, true
}

// A Pass decides which tombstones and placeholders to purge during one housekeeping pass.
type Pass struct {
	layer   *Layer
	now     int64
	oldest  int64 // start of the retention period (Unix ms)
	horizon int64 // tombstones before this time may be purged (Unix ms)
}

// BeginPass starts a pass over the table.
func (l *Layer) BeginPass(now int64) Pass {
	if l == nil {
		return Pass{}
	}
	retention := l.peers.RetentionOf(l.retention).Milliseconds()
	oldest := now - retention - retention/50 // Add 2% as a margin for clocks that differ.
	horizon := max(oldest, cache.Stamp{Time: l.Stable()}.UnixMilli())
	return Pass{layer: l, now: now, oldest: oldest, horizon: horizon}
}

// DropHidden removes the replicated version that the local value rec hides, if that version can be
// purged.
func (p *Pass) DropHidden(rec *store.Record) {
	if hidden := rec.Hidden; hidden != nil && isPurgeable(hidden.State, hidden.Attr, hidden.Stamp, p.now, p.horizon) {
		p.layer.RemoveFromDigest(rec)
		rec.Hidden = nil
	}
}

// TombstoneVerdict returns whether to keep or drop a tombstone, or the placeholder of an element
// that was removed only on this node. For a drop, it updates the digest.
func (p *Pass) TombstoneVerdict(rec *store.Record) store.Verdict {
	if !isPurgeable(rec.State, rec.Attr, rec.Stamp, p.now, p.horizon) {
		return store.Keep
	}
	if rec.State == cache.Tombstone {
		if rec.Accessed >= p.horizon && rec.Stamp.UnixMilli() < p.oldest {
			// The tombstone has an old stamp but was created recently, for example when an old
			// element expired. Other nodes may not have it yet.
			return store.Keep
		}
		p.layer.Forget(rec.Stamp.Time)
	}
	p.layer.RemoveFromDigest(rec)
	return store.Drop
}

// End finishes the pass by purging the range tombstones that are no longer needed.
func (p *Pass) End() {
	l := p.layer
	if l == nil {
		return
	}
	l.expireRanges(max(p.oldest, l.rangesStableUpTo()))
	if invariant.Enabled {
		l.checkDigest()
	}
}

// isPurgeable reports whether a tombstone or placeholder can be dropped. A tombstone can be dropped
// once it is older than horizon. The placeholder of an element that was removed only on this node
// (Forgotten) must stay until the peers' copies have expired, because a sync would otherwise bring
// the element back.
func isPurgeable(state cache.State, a *cache.Attributes, s cache.Stamp, now, horizon int64) bool {
	if state == cache.Forgotten {
		return a.Expired(s.UnixMilli(), now, now)
	}
	return s.UnixMilli() < horizon
}

// AsHidden returns the version that must stay in the digest when a local change hides rec, or nil
// if peers do not share rec.
func AsHidden(rec *store.Record) *store.HiddenVersion {
	switch {
	case rec.Hidden != nil:
		return rec.Hidden
	case !rec.Shared:
		return nil
	case rec.State == cache.Live:
		return &store.HiddenVersion{Stamp: rec.Stamp, Attr: rec.Attr, State: cache.Forgotten}
	}
	return &store.HiddenVersion{Stamp: rec.Stamp, Attr: rec.Attr, State: rec.State}
}

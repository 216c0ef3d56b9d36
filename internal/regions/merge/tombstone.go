// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"lateral/cache"
	"lateral/internal/base/invariant"
	"lateral/internal/storage/store"
)

// If an element replaces one with a longer lifetime and then expires, a node that missed it still
// holds the older one, which a sync would copy back. Such an element therefore leaves a tombstone
// until all nodes have it.

// ShortensLife reports whether a replicated version that rec replaces may outlive it.
func ShortensLife(rec, prev *store.Record) bool {
	if prev.SharedStamp().IsZero() {
		return false
	}
	old := prev.SharedElement()
	if prev.ShortensLife || old.State == cache.Tombstone { // an earlier version may
		return true
	}
	return old.Attr != rec.Attr && store.LifeEnd(&old) > store.LifeEnd(&rec.Element)
}

// ExpiryLeavesTombstone reports whether an expired element must leave a tombstone. Where it need
// not, it records what that means for disks (Forgot, Unseen).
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
	onlyIdle := now <= store.LifeEnd(&rec.Element) // it may be in use elsewhere
	if everywhere || onlyIdle {
		l.Forget(rec.Stamp.Time) // a node that comes back with elements from a disk may have the older one
		return false
	}
	return true
}

// expiryStamp returns the stamp of the tombstone that an expired element leaves. If the lifetime was
// set after the value, peers may hold the same version with a longer one. The tombstone is then the
// least that is newer, so that it removes that version and no later write.
func expiryStamp(rec *store.Record) cache.Stamp {
	if rec.Attr.LifeFrom > cache.OwnLife {
		return store.Successor(rec.Stamp)
	}
	return rec.Stamp
}

// Tombstone returns what the removal of a key leaves in the table, if anything. After a LocalOnly removal
// that is a placeholder for the version that peers hold, so that the digest stays. attr may be nil.
func (l *Layer) Tombstone(w *store.Write, key string, origin cache.Origin, stamp cache.Stamp, attr *cache.Attributes) (rec store.Record, leaves bool) {
	if l == nil {
		return rec, false
	}
	prev := &w.Prev
	rec.Element = cache.Element{Key: key, Attr: l.attrs.ForTombstone(attr), Stamp: stamp, Accessed: w.Now, State: cache.Tombstone}
	rec.Shared = true
	if prev.State == cache.Tombstone && prev.Written() == rec.Written() {
		rec.Accessed = prev.Accessed // when that removal arrived: see CrossesRemoval
	}
	if stamp.Time <= l.Stable() { // see isLate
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
		l.NoteMissing(rec.Stamp) // a restart leaves no trace of it
	}
	return rec, true
}

// A Pass judges the traces of elements during one pass of housekeeping.
type Pass struct {
	layer   *Layer
	now     int64
	oldest  int64 // the start of the retention
	horizon int64 // earlier tombstones may go
	renews  func(writer cache.NodeID) bool
}

// BeginPass starts a pass over the table.
func (l *Layer) BeginPass(now int64) Pass {
	if l == nil {
		return Pass{}
	}
	retention := l.peers.RetentionOf(l.retention).Milliseconds()
	oldest := now - retention - retention/50 // a margin for clocks that differ
	horizon := max(oldest, cache.Stamp{Time: l.Stable()}.UnixMilli())
	return Pass{layer: l, now: now, oldest: oldest, horizon: horizon, renews: l.renewsInPass()}
}

// DropHidden takes the version that a record hides out of it, if that may go.
func (p *Pass) DropHidden(rec *store.Record) {
	if hidden := rec.Hidden; hidden != nil && isPurgeable(hidden.State, hidden.Attr, hidden.Stamp, p.now, p.horizon) {
		p.layer.RemoveFromDigest(rec)
		rec.Hidden = nil
	}
}

// JudgeTombstone returns the verdict on a record without a value, and keeps the digest in step.
func (p *Pass) JudgeTombstone(rec *store.Record) store.Verdict {
	if !isPurgeable(rec.State, rec.Attr, rec.Stamp, p.now, p.horizon) {
		return store.Keep
	}
	if rec.State == cache.Tombstone {
		if rec.Accessed >= p.horizon && rec.Stamp.UnixMilli() < p.oldest {
			return store.Keep // the expiry or denial of an old element has its stamp, but is recent
		}
		p.layer.Forget(rec.Stamp.Time)
	}
	p.layer.RemoveFromDigest(rec)
	return store.Drop
}

// End drops the range tombstones that may go.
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

// isPurgeable reports whether the trace of an element may go: a tombstone once it is
// older than the retention, or every node has it; what was only forgotten here once its peers'
// copies are over their lifetime, since before that they would bring it back.
func isPurgeable(state cache.State, a *cache.Attributes, s cache.Stamp, now, horizon int64) bool {
	if state == cache.Forgotten {
		return a.Expired(s.UnixMilli(), now, now)
	}
	return s.UnixMilli() < horizon
}

// AsHidden returns what remains in the digest if this node hides rec, nil if nothing does.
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

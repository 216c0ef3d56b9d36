// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
)

// DecideRange decides how to apply a range removal from a peer or tier, and returns StoreRemoval,
// RemoveFromDisks or Ignore. It advances the clock.
func (l *Layer) DecideRange(now int64, c *cache.Command, op cache.Op, name string) Action {
	if l.isLate(c) {
		if !l.hasOlderInRange(op, name, c.Stamp) {
			l.refusals.stale.Add(1)
			l.Forget(c.Stamp.Time)
			return RemoveFromDisks
		}
		l.resyncDue.Store(true)
	}
	followed := l.clock.Observe(now, c.Stamp)
	// Refuse a stamp that is too far in the future. Its range tombstone would hide all writes until
	// that time.
	if !followed {
		l.refusals.stale.Add(1)
		l.refusals.skewed.Add(1)
		return Ignore
	}
	return StoreRemoval
}

// AdmitRange adds the range tombstone of a command and reports whether it is new. If it is not, the
// command is counted as refused.
func (l *Layer) AdmitRange(now int64, c *cache.Command, op cache.Op, name string, stamp cache.Stamp) (added bool) {
	if l.isLate(c) {
		l.ranges.purgeAfter.Store(l.clock.Reached(now))
	}
	added = l.AddRange(op, name, stamp)
	if !added {
		l.refusals.stale.Add(1)
	}
	return added
}

// hasOlderInRange reports whether a range removal would delete any replicated value or collection
// member.
func (l *Layer) hasOlderInRange(op cache.Op, name string, stamp cache.Stamp) (found bool) {
	l.table.Each(func(rec store.Record) bool {
		if rec.State == cache.Live && rec.Shared {
			found = store.InRange(op, name, rec.Key, rec.Attr) && rec.Began().Before(stamp)
		}
		return !found
	})
	return found
}

// AddRange adds a range tombstone. It returns false if an existing tombstone for the same range, or
// for the whole region, is at least as new. If there are then more than maxRangeTombstones, it
// evicts the older half.
func (l *Layer) AddRange(op cache.Op, name string, stamp cache.Stamp) bool {
	added := l.ranges.add(op, name, stamp, l.digest)
	if !added {
		return false
	}
	if median, tooMany := l.ranges.median(); tooMany {
		l.ranges.drop(median, l.digest)
		l.Forget(median.Time)
		l.evictedRemoval.Raise(median.Time)
	}
	return true
}

// SweepRange removes the entries that a new range tombstone covers, and returns how many were live.
// newer lists the collections in the range that survive but may contain older members.
func (l *Layer) SweepRange(op cache.Op, name string, stamp cache.Stamp) (removed int, newer []string) {
	if op == cache.RemoveAll {
		removed, dropped := l.table.Reset(stamp.Time, l.ResetDigest)
		if dropped != nil {
			return removed, nil
		}
	}
	l.table.Sweep(func(rec *store.Record) store.Verdict {
		v := rangeVerdict(rec, op, name, stamp)
		if v != store.Keep && rec.State == cache.Live {
			removed++
		}
		switch {
		case v == store.Drop:
			l.RemoveFromDigest(rec)
		case v == store.Tombstone:
			l.DigestAsTombstone(rec)
		case v == store.Keep && rec.Collection() != nil && store.InRange(op, name, rec.Key, rec.Attr):
			newer = append(newer, rec.Key)
		}
		return v
	})
	return removed, newer
}

// rangeVerdict returns what to do with rec when a range tombstone is applied; see rangeTombstones
// for the rules.
func rangeVerdict(rec *store.Record, op cache.Op, name string, stamp cache.Stamp) store.Verdict {
	switch {
	case op == cache.RemoveTag:
		return tagVerdict(rec, name, stamp)
	case stamp.Before(rec.OrderStamp()), !store.InRange(op, name, rec.Key, nil):
		return store.Keep
	case op == cache.RemoveAll:
		return store.Drop
	case rec.State == cache.Tombstone:
		return store.Keep
	case rec.SharedStamp().IsZero(): // Peers do not hold the key, so no tombstone is needed.
		return store.Drop
	}
	return store.Tombstone
}

// tagVerdict returns what to do with rec when a tag is removed. Tags belong to a version rather
// than a key, so the tag may be on the replicated version, on the local value that hides it, or on
// both.
func tagVerdict(rec *store.Record, tag string, stamp cache.Stamp) store.Verdict {
	covered := func(a *cache.Attributes, s cache.Stamp, state cache.State) bool {
		return state != cache.Tombstone && s.Compare(stamp) <= 0 && a.Tagged(tag)
	}
	hidden := rec.Hidden
	switch {
	case hidden != nil && covered(hidden.Attr, hidden.Stamp, hidden.State):
		return store.Tombstone // This drops the local value too, which is acceptable in a cache.
	case !covered(rec.Attr, rec.Stamp, rec.State):
		return store.Keep
	case hidden != nil:
		return store.Uncover
	case !rec.Shared:
		return store.Drop
	}
	return store.Tombstone
}

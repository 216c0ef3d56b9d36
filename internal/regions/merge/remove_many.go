// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"lateral/cache"
	"lateral/internal/storage/store"
)

// DecideRange decides on a foreign removal of many: StoreRemoval, RemoveFromDisks or Ignore. It advances the clock.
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
	if !followed { // its range tombstone would hide writes until that time
		l.refusals.stale.Add(1)
		l.refusals.skewed.Add(1)
		return Ignore
	}
	return StoreRemoval
}

// AdmitRange is AddRange for a command, which it counts if it is refused.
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

// hasOlderInRange reports whether a removal of many would delete a replicated value or a member.
func (l *Layer) hasOlderInRange(op cache.Op, name string, stamp cache.Stamp) (found bool) {
	l.table.Each(func(rec store.Record) bool {
		if rec.State == cache.Live && rec.Shared {
			found = store.InRange(op, name, rec.Key, rec.Attr) && rec.Began().Before(stamp)
		}
		return !found
	})
	return found
}

// AddRange records a removal of many, and reports whether it is newer than those that
// cover its range. Over maxRangeTombstones it evicts the older half.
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

// SweepRange removes what a new range tombstone covers, and counts the values. It returns the keys of the
// collections that stay, and may have older members.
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

// rangeVerdict returns what a range tombstone makes of an element; see rangeTombstones.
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
	case rec.SharedStamp().IsZero(): // peers know nothing of the key
		return store.Drop
	}
	return store.Tombstone
}

// tagVerdict is rangeVerdict for a tag. Unlike a key, a tag belongs to one version: the replicated
// one may have it, or the local value that hides that, or both.
func tagVerdict(rec *store.Record, tag string, stamp cache.Stamp) store.Verdict {
	covered := func(a *cache.Attributes, s cache.Stamp, state cache.State) bool {
		return state != cache.Tombstone && s.Compare(stamp) <= 0 && a.Tagged(tag)
	}
	hidden := rec.Hidden
	switch {
	case hidden != nil && covered(hidden.Attr, hidden.Stamp, hidden.State):
		return store.Tombstone // the local value goes, too: a cache may forget
	case !covered(rec.Attr, rec.Stamp, rec.State):
		return store.Keep
	case hidden != nil:
		return store.Uncover
	case !rec.Shared:
		return store.Drop
	}
	return store.Tombstone
}

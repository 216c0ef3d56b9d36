// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/mutant"
)

// removeMany removes everything, a group, a prefix or a tag. In a replicated region it leaves a
// range tombstone. It locks one shard at a time, so it is not atomic for readers.
func (r *Region) removeMany(now int64, c *cache.Command, op cache.Op, name string) cache.Reply {
	stamp := c.Stamp
	if foreign(c) {
		admitted := r.admitRange(now, c, op, name)
		if !admitted {
			return cache.Reply{}
		}
	} else {
		turn := r.clock.Begin()
		defer r.clock.End(turn)
		stamp = r.clock.Next(now)
		r.count.removes.Add(1)
	}
	r.invalidateAll(now)

	var n int
	switch {
	case !r.mode.Replicated():
		n = r.dropRange(op, name)
	case c.Origin == cache.LocalOnly:
		n = r.forgetRange(now, op, name)
	default:
		if r.isLate(c) {
			r.ranges.purgeAfter.Store(r.clock.Reached(now))
		}
		added := r.addRangeTombstone(op, name, stamp)
		if !added {
			r.count.stale.Add(1)
			return cache.Reply{Stamp: stamp}
		}
		n = r.applyRangeTombstone(now, op, name, stamp)
		r.mem.evict() // of tombstones
		r.noteLateRemoval(c.Origin, n > 0)
		if op == cache.RemoveAll && n > 0 {
			r.flush.Store(&Flush{Keys: n, Writer: stamp.Node})
		}
	}
	if foreign(c) {
		r.count.received.Add(1)
	}
	if c.Origin != cache.LocalOnly || !r.mode.Replicated() {
		r.journalRange(op, name, stamp)
	}
	r.sendRemoval(c, op, name, stamp)
	r.notifyRemoved(c, op, name, stamp, n > 0)
	return cache.Reply{Count: n, Found: n > 0, Stamp: stamp}
}

// A Flush has emptied a replicated region.
type Flush struct {
	Keys   int
	Writer cache.NodeID
}

// TakeFlush returns the last flush since the previous call, or nil.
func (r *Region) TakeFlush() *Flush { return r.flush.Swap(nil) }

// admitRange reports whether a foreign removal of many is to be applied, and counts one that is
// not. It advances the clock.
func (r *Region) admitRange(now int64, c *cache.Command, op cache.Op, name string) bool {
	if r.isLate(c) {
		if !r.hasOlderInRange(op, name, c.Stamp) {
			r.count.stale.Add(1)
			r.sendLateRemoval(op, name, c.Stamp)
			return false
		}
		r.resyncDue.Store(true)
	}
	followed := r.clock.Observe(now, c.Stamp)
	if !followed && r.mode.Replicated() { // its range tombstone would hide writes until that time
		r.count.stale.Add(1)
		r.count.skewed.Add(1)
		return false
	}
	return true
}

// hasOlderInRange reports whether a removal of many would delete a replicated value or a member.
func (r *Region) hasOlderInRange(op cache.Op, name string, stamp cache.Stamp) (found bool) {
	r.mem.each(func(rec record) bool {
		if rec.State == cache.Live && rec.shared {
			found = inRange(op, name, rec.Key, rec.Attr) && rec.began().Before(stamp)
		}
		return !found
	})
	return found
}

// sweep applies the verdicts of judge, keeps the digest in step and counts the removed values.
func (r *Region) sweep(judge func(rec *record) verdict) (n int) {
	r.mem.sweep(func(rec *record) verdict {
		v := judge(rec)
		if v != keep && rec.State == cache.Live {
			n++
		}
		switch v {
		case drop:
			r.removeFromDigest(rec)
		case tombstone:
			r.digestAsTombstone(rec)
		}
		return v
	})
	return n
}

// dropRange drops the elements of a range, whatever their stamps, and leaves no tombstones.
func (r *Region) dropRange(op cache.Op, name string) (n int) {
	return r.sweep(func(rec *record) verdict {
		if inRange(op, name, rec.Key, rec.Attr) {
			return drop
		}
		return keep
	})
}

// forgetRange removes the values of a range on this node only.
func (r *Region) forgetRange(now int64, op cache.Op, name string) (n int) {
	var keys []string
	r.mem.each(func(rec record) bool {
		if rec.State == cache.Live && inRange(op, name, rec.Key, rec.Attr) {
			keys = append(keys, rec.Key)
		}
		return true
	})
	for _, key := range keys {
		hash := hashOf(key, r.seed)
		r.mem.lock(hash)
		var w write
		w.begin(r, now, key, hash)
		if w.found && w.prev.State == cache.Live {
			r.forgetLocally(&w)
			n++
		}
		r.mem.unlock(hash)
	}
	return n
}

// addRangeTombstone records a removal of many, and reports whether it is newer than those that
// cover its range. Over maxRangeTombstones it evicts the older half.
func (r *Region) addRangeTombstone(op cache.Op, name string, stamp cache.Stamp) bool {
	if !mutant.Off(mutant.RemovalLeavesRangeTombstone) {
		added := r.ranges.add(op, name, stamp, r.digest)
		if !added {
			return false
		}
	}
	if median, tooMany := r.ranges.median(); tooMany {
		r.ranges.drop(median, r.digest)
		r.Forget(median.Time)
		storeMax(&r.evictedRemoval, median.Time)
	}
	return true
}

// applyRangeTombstone removes what a new range tombstone covers, and counts the values.
func (r *Region) applyRangeTombstone(now int64, op cache.Op, name string, stamp cache.Stamp) (n int) {
	var newer []string // collections that stay, and may have older members
	n = r.sweep(func(rec *record) verdict {
		v := judgeByRange(rec, op, name, stamp)
		if v == keep && rec.collection() != nil && inRange(op, name, rec.Key, rec.Attr) {
			newer = append(newer, rec.Key)
		}
		return v
	})
	for _, key := range newer {
		r.cutCollection(now, key, stamp)
	}
	return n
}

// judgeByRange returns what a range tombstone makes of an element; see rangeTombstones.
func judgeByRange(rec *record, op cache.Op, name string, stamp cache.Stamp) verdict {
	switch {
	case op == cache.RemoveTag:
		return judgeByTag(rec, name, stamp)
	case stamp.Before(rec.orderStamp()), !inRange(op, name, rec.Key, nil):
		return keep
	case op == cache.RemoveAll:
		return drop
	case rec.State == cache.Tombstone:
		return keep
	case rec.sharedStamp().IsZero(): // peers know nothing of the key
		return drop
	}
	return tombstone
}

// judgeByTag is judgeByRange for a tag. Unlike a key, a tag belongs to one version: the replicated
// one may have it, or the local value that hides that, or both.
func judgeByTag(rec *record, tag string, stamp cache.Stamp) verdict {
	covered := func(a *cache.Attributes, s cache.Stamp, state cache.State) bool {
		return state != cache.Tombstone && s.Compare(stamp) <= 0 && a.Tagged(tag)
	}
	hidden := rec.hidden
	switch {
	case hidden != nil && covered(hidden.attr, hidden.stamp, hidden.state):
		return tombstone // the local value goes, too: a cache may forget
	case !covered(rec.Attr, rec.Stamp, rec.State):
		return keep
	case hidden != nil:
		return uncover
	case !rec.shared:
		return drop
	}
	return tombstone
}

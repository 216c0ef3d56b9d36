// SPDX-License-Identifier: Apache-2.0

package region

import (
	"math"

	"lateral/cache"
	"lateral/internal/mutant"
)

// If an element replaces one with a longer lifetime and then expires, a member that missed it still
// holds the older one, which a sync would copy back. Such an element therefore leaves a tombstone
// until all members have it.

// shortensLife reports whether a replicated version that rec replaces may outlive it.
func (r *Region) shortensLife(rec, prev *record) bool {
	if prev.sharedStamp().IsZero() {
		return false
	}
	old := prev.sharedElement()
	if prev.shortensLife || old.State == cache.Tombstone { // an earlier version may
		return true
	}
	return old.Attr != rec.Attr && r.lifeEnd(&old) > r.lifeEnd(&rec.Element)
}

// lifeEnd returns when the life of an element is over (ms), however much it is used.
func (r *Region) lifeEnd(e *cache.Element) int64 {
	if a := e.Attr; !a.Eternal && a.MaxLife > 0 {
		return e.LifeBegan() + a.MaxLife.Milliseconds()
	}
	return math.MaxInt64
}

// expiryLeavesTombstone reports whether an expired element must leave a tombstone. Where it need
// not, it records what that means for disks (Forgot, Unseen).
func (r *Region) expiryLeavesTombstone(now int64, rec *record) bool {
	if !r.mode.Replicated() || !rec.shared {
		return false
	}
	everywhere := max(rec.Stamp.Time, rec.LifeTime()) <= r.stable()
	if !rec.shortensLife {
		if r.spills && !everywhere {
			// An older version may be on the disk of a node that has not received this one.
			storeMax(&r.unseen, rec.Stamp.Time)
			r.expired.add(hashOf(rec.Key, r.seed), rec.Stamp.Time)
		}
		return false
	}
	onlyIdle := now <= r.lifeEnd(&rec.Element) // it may be in use elsewhere
	if everywhere || onlyIdle {
		r.Forget(rec.Stamp.Time) // a node that comes back with elements from a disk may have the older one
		return false
	}
	return true
}

// expiryStamp returns the stamp of the tombstone that an expired element leaves. If the lifetime was
// set after the value, peers may hold the same version with a longer one. The tombstone is then the
// least that is newer, so that it removes that version and no later write.
func (rec *record) expiryStamp() cache.Stamp {
	if rec.Attr.LifeFrom > cache.OwnLife {
		return successor(rec.Stamp)
	}
	return rec.Stamp
}

// receiveExpired applies an element that arrives expired as a removal. Its writer may have dropped
// it without a tombstone and fetched the older version from here, so a resync follows.
func (r *Region) receiveExpired(c *cache.Command, w *write) {
	if w.liveShared() {
		r.resyncDue.Store(true)
	}
	r.putAsRemoval(c, w)
}

// putAsRemoval applies a foreign change that ends in the removal of the key here. Peers are sent
// nothing: they come to the same result.
func (r *Region) putAsRemoval(c *cache.Command, w *write) {
	r.leaveTombstone(w, c.Key, c.Origin, c.Stamp, c.Attr)
	r.dropFromDisks(cache.Remove, c.Key, c.Stamp)
	r.notifyRemoved(c, cache.Remove, c.Key, c.Stamp, w.live)
}

// forgetLocally removes the element that a write has found, on this node only.
func (r *Region) forgetLocally(w *write) {
	r.leaveTombstone(w, w.prev.Key, cache.LocalOnly, cache.Stamp{}, nil)
}

// leaveTombstone replaces what a key holds by a tombstone. After a LocalOnly removal it leaves a
// placeholder for the version that peers hold, if there is one, so that the digest stays. A region
// that is not replicated keeps nothing. attr may be nil; see tombstoneAttr.
func (r *Region) leaveTombstone(w *write, key string, origin cache.Origin, stamp cache.Stamp, attr *cache.Attributes) {
	prev := &w.prev
	rec := record{
		Element: cache.Element{Key: key, Attr: r.tombstoneAttr(attr), Stamp: stamp, Accessed: w.now, State: cache.Tombstone},
		shared:  true,
	}
	if prev.State == cache.Tombstone && prev.Written() == rec.Written() {
		rec.Accessed = prev.Accessed // when that removal arrived: see crossesRemoval
	}
	if stamp.Time <= r.stable() { // see isLate
		rec.purgeAfter = r.clock.Reached(w.now)
	}
	if r.mode.Replicated() && origin == cache.LocalOnly {
		hidden := prev.asHidden()
		rec.shared = hidden != nil
		if hidden != nil {
			rec.Attr = hidden.attr
			rec.Stamp = hidden.stamp
			rec.State = hidden.state
		}
	}
	if mutant.Off(mutant.RemovalLeavesTombstone) {
		rec.shared = rec.shared && origin == cache.LocalOnly
		if r.mode.Replicated() && w.found && !rec.shared {
			r.removeFromDigest(prev)
		}
	}
	if !r.mode.Replicated() || !rec.shared {
		if w.found {
			r.journalDrop(key)
			r.mem.drop(key, w.hash)
		}
		return
	}
	if rec.State == cache.Forgotten {
		storeMax(&r.evicted, rec.Stamp.Time) // a restart leaves no trace of it
	}
	r.updateDigest(prev, &rec)
	r.journalStore(&rec)
	r.mem.store(rec, w.hash, w.now)
}

// tombstoneAttr returns the region's attributes with what a tombstone must keep of a removal's or
// an element's: the tags (see Covering) and Written (see Join).
func (r *Region) tombstoneAttr(of *cache.Attributes) *cache.Attributes {
	if of == nil || (of.Tags == "" && of.Written.IsZero()) {
		return r.attr
	}
	a := *r.attr
	a.Tags, a.Written = of.Tags, of.Written
	return r.attributes(&a)
}

// onEvict is the evictFunc of the region's table.
func (r *Region) onEvict(rec record) (leavesMarker bool) {
	r.removeFromDigest(&rec)
	if rec.State == cache.Live {
		r.journalDrop(rec.Key)
	}
	if !r.mayBeOutdated(&rec) {
		r.spool(&rec)
	}
	r.notifyGone(cache.Evicted, &rec)
	r.recordEvicted(&rec)
	if !r.mode.Replicated() {
		return false
	}
	peersHoldIt := rec.State == cache.Live && !rec.sharedStamp().IsZero()
	if peersHoldIt && !r.evictedShared.Load() { // the load keeps the cache line shared
		r.evictedShared.Store(true)
	}
	return rec.shared && rec.hidden == nil && !r.Everywhere(rec.Stamp)
}

// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/mutant"
)

// Everywhere reports whether every node that holds the region has had what was
// written with a stamp.
func (r *Region) Everywhere(s cache.Stamp) bool { return s.Time <= r.stable() }

// late reports whether a peer's removal is at or below the stable time, so that all known members
// should have it. If it deletes nothing here it is a duplicate and leaves no tombstone. Otherwise
// its writer had not joined when the stable time was computed, and its tombstone is kept until the
// present is stable.
func (r *Region) late(c *cache.Command) bool { return fromPeer(c.Origin) && c.Stamp.Time <= r.stable() }

// removes reports whether a late removal finds something.
func (r *Region) removes(c *cache.Command, prev *held) bool {
	if prev.State == cache.Live && prev.shared && prev.Stamp.Before(c.Stamp) {
		r.resyncDue.Store(true)
		return true
	}
	r.count.stale.Add(1)
	return false
}

func (r *Region) removesMany(s cache.Stamp, op cache.Op, name string) (found bool) {
	r.mem.each(func(h held) bool {
		found = h.State == cache.Live && h.shared && in(op, name, h.Key, h.Attr) && h.began().Before(s)
		return !found
	})
	if found {
		r.resyncDue.Store(true)
	} else {
		r.count.stale.Add(1)
	}
	return found
}

// noteLateRemoval notes a removal that a sync brought, not the log, and that found something.
func (r *Region) noteLateRemoval(o cache.Origin, found bool) {
	if found && o == cache.FromSync {
		r.resyncDue.Store(true)
	}
}

// ResyncDue reports, once, whether replicas have to be compared: for example, a late removal has
// deleted an element that this node may have sent to peers after they purged the tombstone.
func (r *Region) ResyncDue() bool { return r.resyncDue.Load() && r.resyncDue.Swap(false) }

// floorsUpTo is the time (ms) from before which floors go, of what is stable.
func (r *Region) floorsUpTo() int64 {
	if s := r.stable(); s >= r.floors.until.Load() {
		return cache.Stamp{Time: s}.UnixMilli()
	}
	return 0
}

// Settle drops the tombstones and floors that every node has by now, and
// returns how many. It costs next to nothing where there are none.
func (r *Region) Settle() (n int) {
	s := r.stable()
	if s == 0 {
		return 0
	}
	n = r.mem.reap(s, func(h *held) { r.undigest(h); r.Forget(h.Stamp.Time) })
	r.expireFloors(r.floorsUpTo())
	return n
}

// expireFloors drops those from before a time (ms).
func (r *Region) expireFloors(upTo int64) {
	before := r.floors.count.Load()
	r.floors.expire(upTo, r.digest)
	if r.floors.count.Load() < before {
		r.Forget(r.stable())
	}
}

// recordEvicted notes what a bound pushed out: the stamp of the newest version
// that some member may lack, and of the newest such removal.
func (r *Region) recordEvicted(h *held) {
	s := h.known()
	if !r.mode.Replicated() || s.IsZero() {
		return
	}
	r.Forget(s.Time) // of a value, too: what it replaced may be on a disk elsewhere
	if s.Time <= r.stable() {
		return
	}
	raise(&r.unseen, s.Time)
	if h.common().State == cache.Tombstone {
		raise(&r.undue, s.Time)
	}
}

// undone reports whether a peer sends an element that was removed here, and whose tombstone was
// evicted while a member was unreachable. That is so if this node once had the element and has no
// trace of it. The peer then gets a tombstone with the next larger stamp, which deletes no other
// version.
func (r *Region) undone(c *cache.Command, found bool) bool {
	if mutant.Off(mutant.EvictedTombstoneHolds) {
		return false
	}
	at := r.undue.Load()
	if found || !fromPeer(c.Origin) || !r.mode.Replicated() {
		return false
	}
	if c.Stamp.Time > at || at <= r.stable() {
		return false
	}
	if mutant.Off(mutant.UnseenElementIsAdmitted) {
		return true
	}
	return r.s.Had == nil || r.s.Had(c.Stamp)
}

// full reports whether an element more, of that many bytes, would push out another.
func (r *Region) full(more int64) bool {
	live, _, bytes := r.mem.size()
	return r.s.MaxObjects >= 0 && live >= r.s.MaxObjects || r.s.MaxBytes > 0 && bytes+more > r.s.MaxBytes
}

// Lacks reports, once, whether a bounded replicated region has evicted and has room again. A peer
// that received a removal earlier may not have evicted, so the caller compares the replicas.
func (r *Region) Lacks() bool { return r.pushed.Load() && !r.full(0) && r.pushed.Swap(false) }

// remembered is how long tombstones are kept at most: the longest lifetime plus more than the
// permitted clock skew.
func (r *Region) remembered() int64 { return (r.s.Retention + r.s.Retention/50).Milliseconds() }

// overAge reports whether a peer sends what is over the longest life.
func (r *Region) overAge(now int64, c *cache.Command) bool {
	return r.mode.Replicated() && now-c.Stamp.UnixMilli() > r.s.Retention.Milliseconds()
}

// renewal returns the stamp with which this node is to write an element again
// that is eternal, or was prolonged, zero if it is not. The stamp is older than
// anything that this node may not have received: what another member writes or
// removes meanwhile wins, and while a member is cut off nothing is renewed.
func (r *Region) renewal(now int64, h *held) cache.Stamp {
	s := cache.Stamp{Time: r.stable(), Node: r.clock.Node}
	half := r.s.Retention.Milliseconds() / 2
	if !h.Attr.Eternal && h.Attr.LifeFrom <= cache.OwnLife || !h.shared || h.State != cache.Live || now-h.Stamp.UnixMilli() <= half {
		return cache.Stamp{}
	}
	if r.s.Alone != nil && r.s.Alone() {
		s.Time = r.clock.Reached(now)
	}
	if s.UnixMilli()-h.Stamp.UnixMilli() <= half/2 || !r.s.Owns(h.Stamp.Node) {
		return cache.Stamp{}
	}
	return s
}

// maxRenewed is how many elements one pass of housekeeping rewrites.
const maxRenewed = 10_000

// renew rewrites the elements whose renewal is still due.
func (r *Region) renew(now int64, keys []string) {
	for _, key := range keys {
		hash := hashOf(key, r.seed)
		r.mem.lock(hash)
		if old, found := r.mem.peek(key, hash); found {
			if s := r.renewal(now, &old); !s.IsZero() {
				h := old
				h.Stamp, h.Attr = s, ownAttr(h.Attr)
				r.tellPut(&cache.Command{Op: cache.Put, Key: key}, &h, old.Stamp, h.unchanged())
				r.redigest(&old, &h)
				r.mem.store(h, hash, now)
			}
		}
		r.mem.unlock(hash)
	}
}

// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
)

// Everywhere reports whether every node that holds the region has had what was
// written with a stamp.
func (r *Region) Everywhere(s cache.Stamp) bool { return s.Time <= r.stable() }

// late reports whether a peer's removal is one that every node should have by
// now. If it removes nothing here it says nothing new, and is not remembered
// again. Else it is of a node that was not counted when it removed, as it had
// not met the others yet: it counts, and is remembered until all have what is
// known now.
func (r *Region) late(c *cache.Command) bool { return fromPeer(c.Origin) && c.Stamp.Time <= r.stable() }

// removes reports whether a late removal finds something.
func (r *Region) removes(c *cache.Command, prev *held) bool {
	if prev.State == cache.Live && prev.shared && prev.Stamp.Before(c.Stamp) {
		r.struck.Store(true)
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
		r.struck.Store(true)
	} else {
		r.count.stale.Add(1)
	}
	return found
}

// strikes notes a removal that a sync brought, not the log, and that found something.
func (r *Region) strikes(o cache.Origin, found bool) {
	if found && o == cache.FromSync {
		r.struck.Store(true)
	}
}

// Struck reports, once, whether a removal that comes late, or by a sync, has
// found something. Then peers may have got the same from this node after they
// had forgotten the removal, and have to be compared with.
func (r *Region) Struck() bool { return r.struck.Load() && r.struck.Swap(false) }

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
	if r.mode != Replicate || s.IsZero() {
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

// undone reports whether a peer sends something that was removed here, by a
// removal that was forgotten before every member had it: a bound of the
// tombstones pushed it out while a member was away. It was so if this node has had
// the element, and has no trace of it. The peer is told to remove it, by a
// tombstone that is just newer: nothing that this node holds has to go, and
// nothing that it has never had.
func (r *Region) undone(c *cache.Command, found bool) bool {
	at := r.undue.Load()
	return !found && fromPeer(c.Origin) && r.mode == Replicate && c.Stamp.Time <= at && at > r.stable() && (r.s.Had == nil || r.s.Had(c.Stamp))
}

// full reports whether an element more, of that many bytes, would push out another.
func (r *Region) full(more int64) bool {
	live, _, bytes := r.mem.size()
	return r.s.MaxObjects >= 0 && live >= r.s.MaxObjects || r.s.MaxBytes > 0 && bytes+more > r.s.MaxBytes
}

// Lacks reports, once, whether a bounded replicated region may lack what peers
// hold: capacity pushed something out, and there is room now. A removal that
// arrived earlier elsewhere may have made room there in time. The caller has the
// replicas compared.
func (r *Region) Lacks() bool { return r.pushed.Load() && !r.full(0) && r.pushed.Swap(false) }

// remembered is how long removals are: longer than any value lives by more than
// the clocks of members may differ.
func (r *Region) remembered() int64 { return (r.s.Retention + r.s.Retention/50).Milliseconds() }

// overAge reports whether a peer sends what is over the longest life.
func (r *Region) overAge(now int64, c *cache.Command) bool {
	return r.mode == Replicate && now-c.Stamp.UnixMilli() > r.s.Retention.Milliseconds()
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

// maxRenewed is how many elements one pass of housekeeping writes anew.
const maxRenewed = 10_000

// renew writes eternal elements anew, if they still are to be.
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

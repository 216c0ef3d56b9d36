// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/mutant"
)

// If an element replaces one with a longer lifetime and then expires, a member that missed it still
// holds the older one, which a sync would copy back. Such an element therefore leaves a tombstone
// until all members have it.

// covers reports whether what peers had instead of an element may outlive it.
func (r *Region) covers(h, prev *held) bool {
	if prev.known().IsZero() {
		return false
	}
	old := prev.common()
	return prev.covers || old.State == cache.Tombstone || old.Attr != h.Attr && r.end(&old) > r.end(&h.Element)
}

// end is when the life of an element is over (ms), however much it is used.
func (r *Region) end(e *cache.Element) int64 {
	end := e.Stamp.UnixMilli() + r.s.Retention.Milliseconds()
	if a := e.Attr; !a.Eternal && a.MaxLife > 0 {
		end = min(end, e.LifeBegan()+a.MaxLife.Milliseconds())
	}
	return end
}

// outlived reports whether an element over its lifetime leaves a tombstone, and notes what
// follows where it does not (Forgot, Unseen). One that was not used for too long leaves none: it may be in use
// elsewhere.
func (r *Region) outlived(now int64, h *held) bool {
	if !r.mode.Replicated() || !h.shared {
		return false
	}
	seen := max(h.Stamp.Time, h.LifeTime()) <= r.stable()
	switch {
	case h.covers && !seen && now > r.end(&h.Element) && h.Stamp.UnixMilli() >= now-r.remembered():
		return true
	case h.covers:
		r.Forget(h.Stamp.Time) // a node that comes back with elements from a disk may have the older one
	case r.spills && !seen:
		raise(&r.unseen, h.Stamp.Time) // an older one may be on the disk of a node that has not received this one
	}
	return false
}

// receiveExpired applies an element that arrives expired as a removal. Its writer may have dropped
// it without a tombstone and fetched the older version from here, so a resync follows.
func (r *Region) receiveExpired(now int64, c *cache.Command, prev *held, was bool, hash uint64) cache.Reply {
	if was && prev.shared {
		r.resyncDue.Store(true)
	}
	r.leave(now, c.Key, hash, c.Origin, c.Stamp, prev, true, c.Attr)
	r.tellDisks(cache.Remove, c.Key, c.Stamp)
	r.notifyRemoved(c, cache.Remove, c.Key, c.Stamp, was)
	return cache.Reply{Stamp: c.Stamp}
}

// leave replaces a removed element by a tombstone, or after a LocalOnly removal by its place in the
// digest. A region that is not replicated keeps nothing. The tombstone has the tags (see Covering)
// and Written.
func (r *Region) leave(now int64, key string, hash uint64, o cache.Origin, s cache.Stamp, prev *held, found bool, of *cache.Attributes) {
	h := held{Element: cache.Element{Key: key, Attr: r.attr, Stamp: s, Accessed: now, State: cache.Tombstone}, shared: true}
	if of != nil && (of.Tags != "" || !of.Written.IsZero()) {
		a := *r.attr
		a.Tags, a.Written = of.Tags, of.Written
		h.Attr = r.attributes(&a)
	}
	if prev.State == cache.Tombstone && prev.Written() == h.Written() {
		h.Accessed = prev.Accessed // when that removal arrived: see crossed
	}
	if s.Time <= r.stable() {
		h.until = r.clock.Reached(now)
	}
	if r.mode.Replicated() && o == cache.LocalOnly {
		u := prev.aside()
		if u != nil {
			h.Attr, h.Stamp, h.State = u.attr, u.stamp, u.state
		}
		h.shared = u != nil
	}
	if mutant.Off(mutant.RemovalLeavesTombstone) {
		h.shared = h.shared && o == cache.LocalOnly
		if r.mode.Replicated() && found && !h.shared {
			r.undigest(prev)
		}
	}
	if !r.mode.Replicated() || !h.shared {
		if found {
			r.mem.drop(key, hash)
		}
		return
	}
	r.redigest(prev, &h)
	r.mem.store(h, hash, now)
}

// evicted is told by memory of an element over capacity, or of a tombstone over
// the bound of these.
func (r *Region) evicted(h held) (trace bool) {
	r.undigest(&h)
	if h.Stamp.Time > max(r.doubted.Load(), r.unseen.Load()) { // else it comes late, and what replaced it may have come and gone
		r.spool(&h)
	}
	r.notifyGone(cache.Evicted, &h)
	r.recordEvicted(&h)
	if r.mode.Replicated() && h.State == cache.Live && !h.known().IsZero() && !r.pushed.Load() {
		r.pushed.Store(true)
	}
	return r.mode.Replicated() && h.shared && h.under == nil && !r.Everywhere(h.Stamp)
}

// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
)

// The TTL of an element is versioned separately from its value (cache.Attributes.LifeFrom), and the
// TTL that was set later wins. A command that only changes the TTL carries the value for nodes that
// lack it, but never replaces a newer value and never undoes a removal.
//
// A write that sets a TTL, such as SET, replaces earlier TTLs, but loses against a TTL that was set
// later for an older value. A write that preserves the TTL, such as HSET or INCR, gives a new key
// the oldest possible TTL version (cache.OwnLife). Otherwise a counter that one node creates while
// another sets its TTL could end up without a TTL.

// mergeTTL merges the TTL of a peer's put with the TTL of the stored element. If the put has the
// newer value, c is updated to carry the later TTL. done is true if the rest of the put must not be
// applied.
func (l *Layer) mergeTTL(c *cache.Command, w *store.Write, d *Decision) (done bool) {
	if !l.mergesTTLs(c, w) {
		return false
	}
	prev := &w.Prev
	incoming := cache.Element{Key: c.Key, Attr: c.Attr, Stamp: c.Stamp}
	if prev.Stamp.Before(c.Stamp) {
		if !restartsDefaultTTL(c.Attr, prev.Attr) && w.Live {
			c.Attr = incoming.JoinLife(&prev.Element)
		}
		return false
	}
	// The stored value is at least as new, so only the put's TTL can still win.
	olderValue := c.Stamp.Before(prev.Stamp)
	if olderValue && restartsDefaultTTL(prev.Attr, c.Attr) {
		return false
	}
	wins := incoming.LaterLife(&prev.Element)
	if wins {
		wins = l.clock.Observe(w.Now, cache.Stamp{Time: incoming.LifeTime()})
	}
	if !wins {
		// An Expire for an older value is simply ignored; it does not count as a concurrent write.
		isExpire := incoming.LifeTime() > incoming.Stamp.Time
		return olderValue && isExpire
	}
	d.Record = *prev
	d.Record.Attr = prev.Attr.WithLife(&incoming)
	d.set(StoreTTL, prev.Stamp)
	return true
}

// mayOutliveRemoval reports whether a put from a peer's log sets a new TTL for a value that may
// have been removed here, with its tombstone already purged. The peer may have logged the put
// before it received the removal. Such a put is ignored; if the peer still has the value, a sync
// fetches it.
func (l *Layer) mayOutliveRemoval(c *cache.Command, w *store.Write) bool {
	if w.Found || c.Origin != cache.FromLateral || l.peers.Direct == nil {
		return false
	}
	if c.Attr == nil || c.Attr.LifeFrom <= c.Stamp.Time {
		return false
	}
	return max(c.Stamp.Time, l.peers.Direct()) < min(l.forgot.Load(), l.Stable())
}

// mergesTTLs reports whether the put's TTL must be merged with the TTL of the stored element, which
// must be live and replicated. The TTLs of collections are merged in joinCollections instead.
func (l *Layer) mergesTTLs(c *cache.Command, w *store.Write) bool {
	if c.Attr == nil {
		return false
	}
	prev := &w.Prev
	if !w.Found || prev.State != cache.Live {
		return false
	}
	return prev.Shared && prev.Hidden == nil && !store.IsCollection(&prev.Value)
}

// restartsDefaultTTL reports whether the newer write restarted the region's default TTL, which the
// older write also had. The older write's TTL must then not be carried over.
func restartsDefaultTTL(newer, older *cache.Attributes) bool {
	return newer.LifeFrom == cache.OwnLife && older.LifeFrom == 0 && store.SameTTL(newer, older)
}

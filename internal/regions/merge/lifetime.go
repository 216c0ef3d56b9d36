// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"lateral/cache"
	"lateral/internal/storage/store"
)

// The lifetime of an element has a version of its own (cache.Attributes.LifeFrom), which replicas
// merge apart from the value: the later one wins. So a command that only prolongs or shortens a
// life carries the value along for nodes that lack it, but never replaces a newer one, and never
// undoes a removal.
//
// A write that sets a lifetime (SET) replaces earlier ones, and gives way to one that was set later
// for an older value. A write that keeps the lifetime (HSET, INCR) and finds no element has the
// earliest of all: else a counter that one node creates and another gives an end could stay
// without one.

// mergeTTL merges the lifetime that a peer's put brings with that of the element held here.
// If the put has the newer value, c gets the later lifetime. done is whether nothing else of the
// put is to be applied.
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
	olderValue := c.Stamp.Before(prev.Stamp)
	if olderValue && restartsDefaultTTL(prev.Attr, c.Attr) {
		return false
	}
	wins := incoming.LaterLife(&prev.Element)
	if wins {
		wins = l.clock.Observe(w.Now, cache.Stamp{Time: incoming.LifeTime()})
	}
	if !wins {
		// An Expire that comes late for a newer value is no concurrent write.
		isExpire := incoming.LifeTime() > incoming.Stamp.Time
		return olderValue && isExpire
	}
	d.Record = *prev
	d.Record.Attr = prev.Attr.WithLife(&incoming)
	d.set(StoreTTL, prev.Stamp)
	return true
}

// mayOutliveRemoval reports whether a peer's log brings a new lifetime for a value that this node may have removed and purged.
// The peer may have got the removal after it logged the change. A comparison brings the value if the peer still has it.
func (l *Layer) mayOutliveRemoval(c *cache.Command, w *store.Write) bool {
	if w.Found || c.Origin != cache.FromLateral || l.peers.Direct == nil {
		return false
	}
	if c.Attr == nil || c.Attr.LifeFrom <= c.Stamp.Time {
		return false
	}
	return max(c.Stamp.Time, l.peers.Direct()) < min(l.forgot.Load(), l.Stable())
}

// mergesTTLs reports whether a put and the element that it meets each have a replicated
// lifetime. Collections merge theirs in joinCollections.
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

// restartsDefaultTTL reports whether a write has started the same lifetime again that an older one came
// with, the region's. The older one then has none to give.
func restartsDefaultTTL(newer, older *cache.Attributes) bool {
	return newer.LifeFrom == cache.OwnLife && older.LifeFrom == 0 && store.SameTTL(newer, older)
}

// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"cmp"

	"lateral/internal/base/cache"
	"lateral/internal/base/invariant"
	"lateral/internal/storage/store"
)

// Admit compares a foreign version (one that arrives with a stamp) with the stored version. It
// returns Keep if the foreign version wins, Tombstone if it wins but a range tombstone covers it,
// and Drop otherwise. It advances the clock, and counts the change as refused if it came from a
// peer and is dropped.
func (l *Layer) Admit(c *cache.Command, w *store.Write) store.Verdict {
	peer := FromPeer(c.Origin)
	current := w.Prev.Stamp
	if peer {
		// Compare with the replicated version only: a value that exists only on this node never
		// blocks a peer's write.
		current = w.Prev.SharedStamp()
	}
	followed := Observe(l.clock, w.Now, c)
	fate := store.Drop
	if followed {
		fate = l.compare(c, current)
	}
	if fate == store.Drop && peer {
		l.refuse(c, w, current, followed)
	}
	return fate
}

// compare returns the verdict for Admit, once the clock has accepted the stamp. It has no side
// effects.
func (l *Layer) compare(c *cache.Command, current cache.Stamp) store.Verdict {
	peer := FromPeer(c.Origin)
	if !current.Before(c.Stamp) {
		return store.Drop
	}
	fate := l.ranges.verdictOn(c.Key, store.TagsOf(c), c.Stamp)
	if fate == store.Tombstone && !peer {
		// A tier's copy does not show that any peer holds this version, so drop it without leaving
		// a tombstone.
		return store.Drop
	}
	return fate
}

// Observe advances the clock past a command's stamp and past the time at which its TTL was set. It
// returns false if either is too far in the future to accept.
func Observe(clock *cache.Clock, now int64, c *cache.Command) (followed bool) {
	followed = clock.Observe(now, c.Stamp)
	if followed && c.Attr != nil {
		followed = clock.Observe(now, cache.Stamp{Time: c.Attr.LifeFrom})
	}
	return followed
}

// FromPeer reports whether a change came from a peer, through its log or through a sync.
func FromPeer(o cache.Origin) bool { return o == cache.FromLateral || o == cache.FromSync }

// LastAccessOf returns when the element in a command from a peer or tier was last accessed on any
// replica (Unix ms, at most now). The write itself counts as an access.
func LastAccessOf(now int64, c *cache.Command) int64 {
	return min(now, max(c.Accessed, c.Stamp.UnixMilli()))
}

// An Action tells a region how to apply a change from a peer or tier.
type Action uint8

// The actions. They refer to the command after the decision, which may have modified it.
const (
	Ignore          Action = iota
	StoreValue             // store the command's value
	StoreCollection        // store Decision.Record
	StoreTTL               // store Decision.Record, in which only the TTL has changed
	StoreRemoval           // leave a tombstone, and pass the removal on to the tiers
	StoreCovered           // leave a tombstone in place of a value that a range tombstone covers
	// leave a tombstone without sending it, since each replica derives the same one
	RemoveHere
	// leave memory unchanged, and drop this and older versions from the disks
	DropFromDisks
	RemoveFromDisks // leave memory unchanged, and send the removal to the disks
	// merging with a stored hash turned the removal into a put, which must be decided next
	PutJoined
)

// A Decision is the result of a merge. It is passed as an out parameter because it is too large to
// return cheaply.
type Decision struct {
	Action Action
	Record store.Record
	Reply  cache.Reply
	Counts bool // the change counts as a received put
}

func (d *Decision) set(action Action, stamp cache.Stamp) {
	d.Action = action
	d.Reply.Stamp = stamp
	d.Counts = true
}

// DecidePut merges a peer's put with the key's stored version and writes the result to d, which
// must be zero. Each step either reaches a decision, or updates c for the next step.
func (l *Layer) DecidePut(c *cache.Command, w *store.Write, d *Decision) {
	if l.mayOutliveRemoval(c, w) {
		l.refusals.stale.Add(1)
		l.RequestResync()
		return
	}
	l.collisions.find(c, w)
	// First merge the parts that have versions of their own: members, hash fields and the TTL.
	if store.IsCollection(&c.Value) || store.IsCollection(&w.Prev.Value) {
		done := l.mergeCollection(c, w, d)
		if done {
			return
		}
	}
	l.joinPut(c, w)
	if c.Op == cache.Remove {
		l.decideJoinedRemoval(c, w, d)
		return
	}
	done := l.mergeTTL(c, w, d)
	if done {
		d.Reply.Stamp = w.Prev.Stamp
		return
	}
	// Reject a version that was superseded by a removal or write that has since been evicted.
	if l.resurrects(c, w.Found) {
		l.refuse(c, w, cache.Stamp{}, true)
		d.Reply.Gone = store.Successor(c.Stamp)
		return
	}
	if !w.Found && l.table.EvictedNewer(c.Key, w.Hash, c.Stamp) {
		l.refusals.stale.Add(1)
		return
	}
	// In the remaining cases the larger stamp wins.
	fate := l.Admit(c, w)
	switch fate {
	case store.Drop:
		d.Reply = l.staleReply(c, w)
	case store.Tombstone:
		d.set(StoreCovered, c.Stamp)
	default:
		l.decideAdmitted(c, w, d)
	}
}

// decideAdmitted decides on a version that has won by stamp. It is stored, unless it has expired in
// transit.
func (l *Layer) decideAdmitted(c *cache.Command, w *store.Write, d *Decision) {
	if invariant.Enabled {
		l.checkNewer(c, w)
	}
	incoming := cache.Element{Attr: cmp.Or(c.Attr, l.attrs.Default), Stamp: c.Stamp}
	if !incoming.Attr.Expired(c.Stamp.UnixMilli(), LastAccessOf(w.Now, c), w.Now) {
		d.set(StoreValue, c.Stamp)
		return
	}
	onlyIdle := w.Now <= store.LifeEnd(&incoming)
	switch {
	case !w.Found && (c.Replaced.IsZero() || onlyIdle):
		// The put has expired, and this node may already have dropped the element. If it were
		// stored, it would expire here and come back with every sync, until it also expires by the
		// peer's clock.
		l.refusals.stale.Add(1)
		d.Action = DropFromDisks
	case onlyIdle:
		d.set(StoreValue, c.Stamp) // An access on a peer may still extend the idle timeout.
	default:
		// Leave a tombstone even if the key is absent. The version that the put replaced may have a
		// longer TTL, and may still arrive through another peer's log.
		d.set(RemoveHere, c.Stamp)
		// Request a sync if this node still served the older version. The writer may have expired
		// the element without a tombstone, and then fetched that older version from this node.
		if w.LiveShared() {
			l.resyncDue.Store(true)
		}
	}
}

// DecideRemoval merges the removal of a key by a peer or tier with the stored version, and writes
// the result to d. It may modify c.
func (l *Layer) DecideRemoval(c *cache.Command, w *store.Write, d *Decision) {
	prev := &w.Prev
	if store.IsCollection(&prev.Value) && FromPeer(c.Origin) {
		done := l.mergeCollection(c, w, d)
		if done {
			return
		}
	}
	joined := l.joinRemoval(c, w, d)
	if joined {
		return
	}
	if !w.Found && l.table.EvictedNewer(c.Key, w.Hash, c.Stamp) {
		// A newer version was evicted, and a marker remembers its stamp. Keep the marker. With this
		// older tombstone in its place, a version between the two stamps would be accepted.
		l.refusals.stale.Add(1)
		return
	}
	// If every node should already have this removal, it is a duplicate unless it deletes
	// something; see isLate.
	if l.isLate(c) {
		deletes := prev.State == cache.Live && prev.Shared && prev.Stamp.Before(c.Stamp)
		if !deletes {
			l.refusals.stale.Add(1)
			l.Forget(c.Stamp.Time)
			d.set(RemoveFromDisks, prev.Stamp)
			return
		}
		l.resyncDue.Store(true)
	}
	fate := l.Admit(c, w)
	if fate == store.Drop {
		d.Reply.Stamp = prev.Stamp
		return
	}
	if invariant.Enabled {
		l.checkNewer(c, w)
	}
	l.NoteRemoval(c.Origin, w.LiveShared())
	d.set(StoreRemoval, c.Stamp)
}

// elementOf converts a peer's put into the element that the peer holds.
func (l *Layer) elementOf(c *cache.Command) cache.Element {
	return cache.Element{Key: c.Key, Value: c.Value, Attr: l.attrs.Of(c.Attr), Stamp: c.Stamp, Accessed: c.Accessed}
}

// Two writes to a key are concurrent if neither writer knew of the other write. The larger stamp
// wins, and the other value is lost. To detect this, each put carries the stamp of the version it
// replaced (cache.Change.Replaced). A node that holds a newer version than that counts a concurrent
// overwrite.

// A Merger combines two values that were written concurrently. ours is the value that this node
// wrote, which would otherwise win, and theirs is the peer's losing value. It returns ok=false to
// keep ours unchanged. It must not block, because the link to the peer waits for it.
type Merger func(key string, ours, theirs cache.Element) (v cache.Value, ok bool)

// SetMerger sets the function that merges concurrent overwrites in a replicated region; nil removes
// it. It must be set on all nodes. The node whose write won calls the Merger when it receives the
// losing write, and puts the result. If that node stops first, its value stays unmerged.
func (l *Layer) SetMerger(m Merger) {
	if l == nil {
		return
	}
	if m == nil {
		l.merger.Store(nil)
		return
	}
	l.merger.Store(&m)
}

// overwritesConcurrent reports whether a peer made the put c without knowing the value that this
// node holds. Only changes from the peer's log count, because a sync does not say what a version
// replaced.
func overwritesConcurrent(c *cache.Command, w *store.Write) bool {
	return c.Origin == cache.FromLateral && w.LiveShared() && c.Replaced.Before(w.Prev.Stamp)
}

// staleReply builds the reply to a peer's put that was refused. If the put lost against a
// concurrent write by this node, the reply carries the winning element for MergeConcurrent.
func (l *Layer) staleReply(c *cache.Command, w *store.Write) cache.Reply {
	rep := cache.Reply{Stamp: w.Prev.Stamp}
	ownWriteWon := w.Prev.Stamp.Node == l.clock.Node && c.Stamp.Before(w.Prev.Stamp)
	if ownWriteWon && overwritesConcurrent(c, w) {
		rep.Element = w.Prev.Element
	}
	return rep
}

// MergeConcurrent handles a peer's put that lost against a concurrent write by this node. It
// removes the winning element from rep, counts the overwrite, and calls the Merger. It returns a
// put of the merged value, or nil if there is nothing to store. No lock is held, so that put
// succeeds only if the key has not changed again.
func (l *Layer) MergeConcurrent(c *cache.Command, rep *cache.Reply) *cache.Command {
	ours := rep.Element
	rep.Element = cache.Element{}
	if l == nil || ours.Attr == nil {
		return nil
	}
	l.overwrites.Add(1)
	merge := l.merger.Load()
	if merge == nil {
		return nil
	}
	merged, ok := (*merge)(c.Key, ours, l.elementOf(c))
	if !ok {
		return nil
	}
	seen := ours.Stamp
	return &cache.Command{Op: cache.Put, Key: c.Key, Value: merged, Attr: ours.Attr, Seen: &seen}
}

// CountOverwrite counts a concurrent overwrite if c, a put that is being stored, replaces a value
// that its writer had not seen.
func (l *Layer) CountOverwrite(c *cache.Command, w *store.Write) {
	if overwritesConcurrent(c, w) {
		l.overwrites.Add(1)
	}
}

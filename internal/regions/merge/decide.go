// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"cmp"

	"lateral/internal/base/cache"
	"lateral/internal/base/invariant"
	"lateral/internal/storage/store"
)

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
	if !incoming.Attr.Expired(c.Stamp.UnixMilli(), LastAccessOf(w.Now, c), w.LogTime) {
		d.set(StoreValue, c.Stamp)
		return
	}
	onlyIdle := w.LogTime <= store.LifeEnd(&incoming)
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

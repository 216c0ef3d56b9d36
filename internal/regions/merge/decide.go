// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"cmp"

	"lateral/cache"
	"lateral/internal/base/invariant"
	"lateral/internal/storage/store"
)

// An Action is what a region must do about a foreign change.
type Action uint8

// The actions. They use the command as the decision has left it.
const (
	Ignore          Action = iota
	StoreValue             // store the command's value
	StoreCollection        // store Decision.Record
	StoreTTL               // store Decision.Record, of which only the lifetime is new
	StoreRemoval           // leave a tombstone, and pass the removal on to the tiers
	StoreCovered           // leave a tombstone in place of a value that a range tombstone covers
	RemoveHere             // leave a tombstone that each replica makes by itself
	DropFromDisks          // memory stays, and the disks must not serve this version or an older one
	RemoveFromDisks        // memory has no use for the removal, but the disks may have
	PutJoined              // the removal has become a put, which is decided on next
)

// A Decision is the result of a merge. It is filled in, being too large to be returned cheaply.
type Decision struct {
	Action    Action
	Record    store.Record
	Reply     cache.Reply
	Counts    bool // as a put that was received
	Flattened bool // the table has got Write.Prev in another form; see compat.go
}

func (d *Decision) set(action Action, stamp cache.Stamp) {
	d.Action = action
	d.Reply.Stamp = stamp
	d.Counts = true
}

// DecidePut merges a peer's put with what its key holds, into a zero decision. Each step either
// decides, or leaves in c the version that the next one decides on.
func (l *Layer) DecidePut(c *cache.Command, w *store.Write, d *Decision) {
	if l.mayOutliveRemoval(c, w) {
		l.refusals.stale.Add(1)
		l.RequestResync()
		return
	}
	l.collisions.find(c, w)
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
	if l.resurrects(c, w.Found) {
		l.refuse(c, w, cache.Stamp{}, true)
		d.Reply.Gone = store.Successor(c.Stamp)
		return
	}
	if !w.Found && l.table.EvictedNewer(c.Key, w.Hash, c.Stamp) {
		l.refusals.stale.Add(1)
		return
	}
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

// decideAdmitted has a version stored that has won, unless it has expired on its way.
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
		// This node may have dropped it already. It would come back with every sync until the
		// peer's clock has come as far.
		l.refusals.stale.Add(1)
		d.Action = DropFromDisks
	case onlyIdle:
		d.set(StoreValue, c.Stamp) // a peer's access may yet prolong it
	default:
		// Also if the key is not here: the version that it replaced may yet come, by the log of
		// another peer, and live longer.
		d.set(RemoveHere, c.Stamp)
		if w.LiveShared() { // its writer may have dropped it without a tombstone, and fetched the older one from here
			l.resyncDue.Store(true)
		}
	}
}

// DecideRemoval is DecidePut for the removal of a key by a peer or a tier.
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
		l.refusals.stale.Add(1) // a tombstone in place of the marker would let versions between the two in
		return
	}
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

// elementOf returns the element of a foreign put, as its sender had it.
func (l *Layer) elementOf(c *cache.Command) cache.Element {
	return cache.Element{Key: c.Key, Value: c.Value, Attr: l.attrs.Of(c.Attr), Stamp: c.Stamp, Accessed: c.Accessed}
}

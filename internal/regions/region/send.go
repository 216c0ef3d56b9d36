// SPDX-License-Identifier: Apache-2.0

package region

import (
	"sync/atomic"

	"github.com/zeebo/xxh3"

	"lateral/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// auxiliaries passes the changes of a region to its peers, disks and remote tiers.
type auxiliaries struct {
	region       string
	mode         coherence.Mode
	defaults     *cache.Attributes
	bound        atomic.Pointer[[]*Binding] // a list never changes
	takesNotices func() bool                // of the Settings
	doubtedUpTo  store.HighWater            // see Region.Doubts
}

func (x *auxiliaries) bindings() []*Binding { return *x.bound.Load() }

// sendPut passes a put to the auxiliaries, as Fanout says. It returns what peers were sent: the
// value, if any lateral took it. Of a collection they are sent the delta, if there is one.
func (x *auxiliaries) sendPut(c *cache.Command, rec *store.Record, replaced cache.Stamp, delta *collection.Delta) Sending {
	sent := Nothing
	for _, b := range x.bindings() {
		if b.Kind == cache.Disk && x.staysLocal(c.Origin, rec.Attr) {
			continue // see invalidateDiskCopies
		}
		op := c.Op
		if rec.State == cache.Tombstone && (b.Kind != cache.Lateral || !x.mode.Replicated()) {
			op = cache.Remove // an emptied collection; only replicas take it as a value
		}
		if b.Backing != nil && c.Origin != cache.FromRemote {
			b.Backing.Observe(cache.Put, rec.Element, c.Origin)
			continue
		}
		what := Fanout(c.Origin, b.Kind, op, rec.Attr, b.Filters)
		switch what {
		case TheValue:
			x.sendValue(b, c, rec, replaced, delta)
		case TheRemoval:
			x.sendPutAsRemoval(b, c, rec)
		case Nothing:
			if b.Kind == cache.RemoteTier && c.Origin == cache.Application && b.UseRemote {
				b.Aux.Note(x.invalidationFor(rec)) // else a miss would fetch the tier's older version
			}
		}
		if b.Kind == cache.Lateral && what != Nothing && sent != TheValue {
			sent = what
		}
	}
	return sent
}

func (x *auxiliaries) sendValue(b *Binding, c *cache.Command, rec *store.Record, replaced cache.Stamp, delta *collection.Delta) {
	ch := cache.Change{Op: cache.Put, Region: x.region, Element: rec.Element, Replaced: replaced, More: c.More}
	if b.Kind == cache.RemoteTier {
		// It knows no lifetime apart from the value, and keeps the copy of a version that was used last.
		ch.Element.Attr = rec.PlainAttr()
		ch.Element.Accessed = max(rec.Accessed, rec.LifeBegan())
	}
	if b.Kind == cache.Lateral && store.IsCollection(&rec.Value) {
		if delta != nil && !delta.IsWhole() && x.backing() != nil { // each copy has to hold the result, and may have evicted the key
			sendCollection(b.Aux, ch, nil)
		}
		sendCollection(b.Aux, ch, delta)
		return
	}
	b.Aux.Note(ch)
}

func (x *auxiliaries) sendPutAsRemoval(b *Binding, c *cache.Command, rec *store.Record) {
	ch := x.removal(cache.Remove, rec.Key, rec.Stamp)
	ch.More = c.More
	if c.Op != cache.Update { // after an update peers drop even an equal value
		ch.Hash = valueHash(&rec.Value)
	}
	if b.Kind != cache.Lateral {
		ch.Element.Value = rec.Value // an emptied collection
	}
	b.Aux.Note(ch)
}

// invalidationFor returns the change that makes a tier drop the versions before rec, without storing rec.
func (x *auxiliaries) invalidationFor(rec *store.Record) cache.Change {
	placeholder := cache.Element{Key: rec.Key, Stamp: rec.Stamp, State: cache.Forgotten}
	return cache.Change{Op: cache.Put, Region: x.region, Element: placeholder}
}

// sendCollection encodes a change of a collection for peers: the delta, or without one all of it.
func sendCollection(peers cache.Auxiliary, ch cache.Change, delta *collection.Delta) {
	if delta != nil {
		ch.Element.Value = delta.Value()
		if delta.IsWhole() {
			ch.Replaced = cache.Stamp{}
		}
		peers.Note(ch)
		return
	}
	for part := range collection.Parts(ch.Element.Value) {
		ch.Element.Value, ch.Replaced = part.Encoded(), cache.Stamp{}
		peers.Note(ch)
	}
}

// sendRemoval passes a removal to the auxiliaries, as Fanout says.
func (x *auxiliaries) sendRemoval(c *cache.Command, op cache.Op, key string, s cache.Stamp) {
	for _, b := range x.bindings() {
		if b.Backing != nil {
			b.Backing.Observe(op, cache.Element{Key: key, Stamp: s, State: cache.Tombstone}, c.Origin)
			continue
		}
		switch {
		case Fanout(c.Origin, b.Kind, op, x.defaults, b.Filters) == TheRemoval:
			ch := x.removal(op, key, s)
			if b.Kind == cache.Disk && x.staysLocal(c.Origin, x.defaults) {
				ch.Element.State = cache.Forgotten
			}
			ch.Hash, ch.More = c.Hash, c.More
			ch.Element.Value = c.Value // of a removal: the version, see VersionValue
			b.Aux.Note(ch)
		case b.Kind == cache.RemoteTier && merge.FromPeer(c.Origin):
			ch := x.removal(op, key, s) // the peer writes it, but may not have yet
			ch.Element.State = cache.Forgotten
			b.Aux.Note(ch)
		}
	}
}

// staysLocal reports whether a change of a replicated region concerns this node alone. None of
// that is kept on disk: from there it would reach peers after a restart.
func (x *auxiliaries) staysLocal(o cache.Origin, a *cache.Attributes) bool {
	return x.mode.Replicated() && (o == cache.LocalOnly || !a.Lateral)
}

// invalidateDiskCopies makes disks that were not sent a new value drop older versions, which would
// come back after an eviction or a restart. It is called after the store.
func (x *auxiliaries) invalidateDiskCopies(c *cache.Command, rec *store.Record) {
	if c.Origin == cache.FromDisk {
		return
	}
	for _, b := range x.bindings() {
		if b.Kind != cache.Disk {
			continue
		}
		hasValue := !x.staysLocal(c.Origin, rec.Attr) && Fanout(c.Origin, b.Kind, c.Op, rec.Attr, b.Filters) == TheValue
		if !hasValue {
			b.Aux.Note(x.invalidationFor(rec))
		}
	}
}

// dropFromDisks notifies the disks that elements left memory for good: expired,
// or dropped because they may be stale. Neither that version nor an older one
// must come back from there. It is no removal: peers may hold them.
func (x *auxiliaries) dropFromDisks(op cache.Op, key string, s cache.Stamp) {
	for _, b := range x.bindings() {
		if b.Kind == cache.Disk {
			ch := x.removal(op, key, s)
			ch.Element.State = cache.Forgotten
			b.Aux.Note(ch)
		}
	}
}

// removeFromDisks sends the disks a removal that memory has no use for.
func (x *auxiliaries) removeFromDisks(op cache.Op, key string, s cache.Stamp) {
	for _, b := range x.bindings() {
		if b.Kind == cache.Disk {
			b.Aux.Note(x.removal(op, key, s))
		}
	}
}

// spool hands the disks an element that memory has no room for.
func (x *auxiliaries) spool(rec *store.Record) {
	x.sendToDisks(rec, func(b *Binding) bool {
		if Spools(b.Kind, rec.Attr, b.Filters) {
			return true
		}
		return b.Kind == cache.Disk && rec.Attr.Spool && x.doubtedUpTo.Load() > 0 // even a disk that takes every put may lack it
	})
}

// sendToDisks hands an element to the auxiliaries that take it, and reports whether any did.
func (x *auxiliaries) sendToDisks(rec *store.Record, takes func(b *Binding) bool) (handed bool) {
	if rec.State != cache.Live {
		return false
	}
	if x.mode.Replicated() && (!rec.Shared || rec.Hidden != nil) {
		return false // see staysLocal
	}
	for _, b := range x.bindings() {
		if takes(b) {
			b.Aux.Note(cache.Change{Op: cache.Put, Region: x.region, Element: rec.Element})
			handed = true
		}
	}
	return handed
}

func (x *auxiliaries) removal(op cache.Op, key string, s cache.Stamp) cache.Change {
	return journal.Removal(x.region, op, key, s)
}

// ValueHash is the hash that a removal sent in place of a put carries, so that
// a peer that holds the same value need not drop it. It is never 0.
func ValueHash(value string) uint64 { return xxh3.HashStringSeed(value, 0) | 1 }

// valueHash is 0, which is never compared, for a Go value that has not been encoded
// yet: all of these would have the same hash.
func valueHash(v *cache.Value) uint64 {
	if v.Held != nil && v.Bytes == "" {
		return 0
	}
	return ValueHash(v.Bytes)
}

// hasCopies reports whether an eviction loses nothing: a tier takes the element, or the region is
// invalidated, and so only a cache of some source. For a backing tier SetBacking decides.
func (x *auxiliaries) hasCopies() bool {
	for _, b := range x.bindings() {
		if b.Kind == cache.Disk && b.UseDisk && x.defaults.Spool {
			return true
		}
		if b.Kind == cache.RemoteTier && b.UseRemote && x.defaults.Remote && b.Backing == nil {
			return true
		}
	}
	return x.mode.Invalidated()
}

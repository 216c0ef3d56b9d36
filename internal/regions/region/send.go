// SPDX-License-Identifier: Apache-2.0

package region

import (
	"github.com/zeebo/xxh3"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// Filters holds the settings that control which changes and requests pass between a region and one
// of its auxiliaries.
type Filters struct {
	// These are settings of the region (JCS: CompositeCacheAttributes). UseLateral=false and
	// UseRemote=false do not block removals, because JCS sends removals without checking them.
	// UseDisk matters only with the UPDATE pattern.
	UseLateral, UseRemote, UseDisk bool
	DiskUpdate                     bool // DiskUsagePattern=UPDATE: write on every put

	// These are settings of a lateral auxiliary (JCS: TCPLateralCacheAttributes).
	AllowPut               bool // false: no put is sent, unless IssueRemoveOnPut
	IssueRemoveOnPut       bool // a put is sent as a removal that carries the value's hash
	AllowGet               bool // a miss may ask the peers, unless PutOnlyMode is set
	PutOnlyMode            bool // a miss never asks the peers
	FilterRemoveByHashCode bool // skip a removal whose hash matches the stored value
}

// A Sending is what an auxiliary receives for a change: nothing, the value or a removal.
type Sending uint8

// The possible results of Fanout.
const (
	Nothing Sending = iota
	SendValue
	SendRemoval
)

// Fanout returns what an auxiliary of kind k receives for a change with origin o and operation op.
// It implements the rules of JCS (CompositeCache.updateAuxiliaries, CompositeCache.remove and
// LateralTCPService.update). A change that came from a peer or a remote tier is never forwarded to
// peers or remote tiers, but still goes to disks. A removal goes to every auxiliary that its origin
// allows.
//
// With IsLateral=false, a plain put is not sent to peers, not even as a removal. Applications fill
// a cache with puts after a miss, so two nodes that load the same key would otherwise invalidate
// each other forever.
func Fanout(o cache.Origin, k cache.Kind, op cache.Op, a *cache.Attributes, g Filters) Sending {
	var put bool
	switch op {
	case cache.Put, cache.PutIfAbsent, cache.Update:
		put = true
	case cache.Remove, cache.RemoveAll, cache.RemoveGroup, cache.RemoveTag:
	default:
		return Nothing
	}
	// A disk receives a put immediately only with DiskUsagePattern=UPDATE. Otherwise it receives
	// the element on eviction; see Spools.
	if k == cache.Disk {
		switch {
		case o == cache.FromDisk:
			return Nothing
		case !put:
			return SendRemoval
		case g.UseDisk && g.DiskUpdate && a.Spool:
			return SendValue
		}
		return Nothing
	}
	// Peers and remote tiers receive only the changes made by this node's application.
	switch {
	case o != cache.Application:
		return Nothing
	case !put:
		return SendRemoval
	case k == cache.RemoteTier:
		if g.UseRemote && a.Remote {
			return SendValue
		}
		return Nothing
	case g.UseLateral && a.Lateral && g.IssueRemoveOnPut:
		return SendRemoval
	case g.UseLateral && a.Lateral && g.AllowPut:
		return SendValue
	case op == cache.Update:
		return SendRemoval // The data source changed, so peers must drop their cached value.
	}
	return Nothing
}

// Spools reports whether an auxiliary receives a live element when the element is evicted for
// capacity or idleness (JCS: CompositeCache.spoolToDisk). With DiskUsagePattern=UPDATE the disk
// already has the element.
func Spools(k cache.Kind, a *cache.Attributes, g Filters) bool {
	return k == cache.Disk && a.Spool && !g.DiskUpdate
}

// Asks reports whether a miss in the region may ask this auxiliary
// (JCS: CompositeCache.get, LateralTCPService.get).
func Asks(k cache.Kind, g Filters) bool {
	switch k {
	case cache.Disk:
		return true
	case cache.RemoteTier:
		return g.UseRemote
	}
	return g.AllowGet && !g.PutOnlyMode
}

// ModeOf returns the coherence mode of a region with default attributes a and the given lateral
// auxiliaries. It is Local without laterals, Replicate if any lateral receives the values of puts,
// and Invalidate otherwise.
func ModeOf(a *cache.Attributes, laterals []Filters) coherence.Mode {
	m := coherence.Local
	for _, g := range laterals {
		m = coherence.Invalidate
		if Fanout(cache.Application, cache.Lateral, cache.Put, a, g) == SendValue {
			return coherence.Replicate
		}
	}
	return m
}

// auxiliaries sends a region's changes to its peers, disks and remote tiers.
type auxiliaries struct {
	region   string
	mode     coherence.Mode
	defaults *cache.Attributes
	bindings []*Binding
	// doubtedUpTo is the stamp time up to which evicted elements may be outdated, and so are not
	// written to disk. It is 0 unless the disks have been cleared; see
	// Region.MarkDisksStaleIfMissed.
	doubtedUpTo store.HighWater
}

// sendPut sends a put to the auxiliaries that Fanout selects. For a collection, peers receive delta
// if it is not nil. The result is what peers were sent: SendValue if any lateral received the value,
// otherwise SendRemoval or Nothing.
func (x *auxiliaries) sendPut(c *cache.Command, rec *store.Record, replaced cache.Stamp, delta *collection.Delta) Sending {
	sent := Nothing
	for _, b := range x.bindings {
		if b.Kind == cache.Disk && x.staysLocal(c.Origin, rec.Attr) {
			// Local values never go to disk; invalidateDiskCopies drops the older version there.
			continue
		}
		op := c.Op
		if rec.State == cache.Tombstone && (b.Kind != cache.Lateral || !x.mode.Replicated()) {
			// The collection was emptied. Only replicas receive the empty collection; the rest get
			// a removal.
			op = cache.Remove
		}
		what := Fanout(c.Origin, b.Kind, op, rec.Attr, b.Filters)
		switch what {
		case SendValue:
			x.sendValue(b, c, rec, replaced, delta)
		case SendRemoval:
			x.sendPutAsRemoval(b, c, rec)
		case Nothing:
			if b.Kind == cache.RemoteTier && c.Origin == cache.Application && b.UseRemote {
				// Invalidate the tier's older version, which a miss would otherwise fetch.
				b.Aux.Note(x.invalidationFor(rec))
			}
		}
		if b.Kind == cache.Lateral && what != Nothing && sent != SendValue {
			sent = what
		}
	}
	return sent
}

func (x *auxiliaries) sendValue(b *Binding, c *cache.Command, rec *store.Record, replaced cache.Stamp, delta *collection.Delta) {
	ch := cache.Change{Op: cache.Put, Region: x.region, Element: rec.Element, Replaced: replaced, More: c.More}
	if b.Kind == cache.RemoteTier {
		// A remote tier does not version the TTL separately from the value. Among copies of one
		// version, it keeps the most recently accessed.
		ch.Element.Attr = rec.PlainAttr()
		ch.Element.Accessed = max(rec.Accessed, rec.LifeBegan())
	}
	if b.Kind == cache.Lateral && store.IsCollection(&rec.Value) {
		sendCollection(b.Aux, ch, delta)
		return
	}
	b.Aux.Note(ch)
}

func (x *auxiliaries) sendPutAsRemoval(b *Binding, c *cache.Command, rec *store.Record) {
	ch := x.removal(cache.Remove, rec.Key, rec.Stamp)
	ch.More = c.More
	// A peer keeps its value if the hash matches. An Update sends no hash, so that peers drop even
	// an identical value.
	if c.Op != cache.Update {
		ch.Hash = valueHash(&rec.Value)
	}
	if b.Kind != cache.Lateral {
		ch.Element.Value = rec.Value // A tier needs the value if it is an emptied collection.
	}
	b.Aux.Note(ch)
}

// invalidationFor returns a change that makes a tier drop the versions older than rec, without
// storing rec.
func (x *auxiliaries) invalidationFor(rec *store.Record) cache.Change {
	placeholder := cache.Element{Key: rec.Key, Stamp: rec.Stamp, State: cache.Forgotten}
	return cache.Change{Op: cache.Put, Region: x.region, Element: placeholder}
}

// sendCollection sends a collection change to peers: delta if it is not nil, otherwise the whole
// collection in parts.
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

// sendRemoval sends a removal to the auxiliaries that Fanout selects.
func (x *auxiliaries) sendRemoval(c *cache.Command, op cache.Op, key string, s cache.Stamp) {
	for _, b := range x.bindings {
		switch {
		case Fanout(c.Origin, b.Kind, op, x.defaults, b.Filters) == SendRemoval:
			ch := x.removal(op, key, s)
			if b.Kind == cache.Disk && x.staysLocal(c.Origin, x.defaults) {
				ch.Element.State = cache.Forgotten
			}
			ch.Hash, ch.More = c.Hash, c.More
			ch.Element.Value = c.Value // may hold the key's version in the data source; see loads.VersionValue
			b.Aux.Note(ch)
		case b.Kind == cache.RemoteTier && merge.FromPeer(c.Origin):
			// The peer sends the removal to the tier, but may not have done so yet. Mark the tier's
			// copy as outdated in the meantime.
			ch := x.removal(op, key, s)
			ch.Element.State = cache.Forgotten
			b.Aux.Note(ch)
		}
	}
}

// staysLocal reports whether a change to a replicated region affects only this node. Such changes
// are not written to disk, because they would be replicated to peers after a restart.
func (x *auxiliaries) staysLocal(o cache.Origin, a *cache.Attributes) bool {
	return x.mode.Replicated() && (o == cache.LocalOnly || !a.Lateral)
}

// invalidateDiskCopies makes each disk that was not sent the new value drop its older version,
// which would otherwise reappear after an eviction or restart. It is called after the record is
// stored.
func (x *auxiliaries) invalidateDiskCopies(c *cache.Command, rec *store.Record) {
	if c.Origin == cache.FromDisk {
		return
	}
	for _, b := range x.bindings {
		if b.Kind != cache.Disk {
			continue
		}
		hasValue := !x.staysLocal(c.Origin, rec.Attr) && Fanout(c.Origin, b.Kind, c.Op, rec.Attr, b.Filters) == SendValue
		if !hasValue {
			b.Aux.Note(x.invalidationFor(rec))
		}
	}
}

// dropFromDisks makes the disks drop the versions up to s, because the elements expired or may be
// stale. Unlike a removal it leaves no tombstone, since peers may still hold the elements.
func (x *auxiliaries) dropFromDisks(op cache.Op, key string, s cache.Stamp) {
	for _, b := range x.bindings {
		if b.Kind == cache.Disk {
			ch := x.removal(op, key, s)
			ch.Element.State = cache.Forgotten
			b.Aux.Note(ch)
		}
	}
}

// removeFromDisks sends a removal to the disks only, for cases where memory needs no change.
func (x *auxiliaries) removeFromDisks(op cache.Op, key string, s cache.Stamp) {
	for _, b := range x.bindings {
		if b.Kind == cache.Disk {
			b.Aux.Note(x.removal(op, key, s))
		}
	}
}

// spool writes an evicted element to the disks that accept it.
func (x *auxiliaries) spool(rec *store.Record) {
	x.sendToDisks(rec, func(b *Binding) bool {
		if Spools(b.Kind, rec.Attr, b.Filters) {
			return true
		}
		// A disk that receives every put normally has the element already, but not once it has been
		// cleared.
		return b.Kind == cache.Disk && rec.Attr.Spool && x.doubtedUpTo.Load() > 0
	})
}

// sendToDisks sends a live element to each auxiliary for which takes returns true, and reports
// whether there was any.
func (x *auxiliaries) sendToDisks(rec *store.Record, takes func(b *Binding) bool) (handed bool) {
	if rec.State != cache.Live {
		return false
	}
	if x.mode.Replicated() && (!rec.Shared || rec.Hidden != nil) {
		return false // Local values never go to disk; see staysLocal.
	}
	for _, b := range x.bindings {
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

// ValueHash returns the hash carried by a removal that is sent in place of a put. A peer that holds
// the same value can then keep it. The result is never 0.
func ValueHash(value string) uint64 { return xxh3.HashStringSeed(value, 0) | 1 }

// valueHash returns the ValueHash of v. For a Go value that has not been encoded yet it returns 0,
// meaning "do not compare", because all such values would have the same hash.
func valueHash(v *cache.Value) uint64 {
	if v.Held != nil && v.Bytes == "" {
		return 0
	}
	return ValueHash(v.Bytes)
}

// hasCopies reports whether evicting an element loses no data. That is so if a tier stores the
// element, or if the region is in invalidate mode and thus only caches a data source.
func (x *auxiliaries) hasCopies() bool {
	for _, b := range x.bindings {
		if b.Kind == cache.Disk && b.UseDisk && x.defaults.Spool {
			return true
		}
		if b.Kind == cache.RemoteTier && b.UseRemote && x.defaults.Remote {
			return true
		}
	}
	return x.mode.Invalidated()
}

// SPDX-License-Identifier: Apache-2.0

package region

import (
	"cmp"

	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
)

// This file holds the preconditions of the in-place path. The comment on each check says what the
// general path would do in that case that the in-place path cannot. The checks have no side
// effects.

// InPlace reports whether the region currently allows in-place writes. It returns false while
// writes are being watched, because the in-place path creates no events.
func (r *Region) InPlace() bool { return r.log != nil && !r.watchers.Want(store.Keys) }

// holdsOrdinary reports whether the entry is a live, replicated string for which a write only has
// to change the bytes and the stamp.
func (u *inPlaceWrite) holdsOrdinary() bool {
	e := u.Entry
	if e == nil || !e.HasValue() {
		// Overwriting a tombstone moves the entry to another eviction heap and changes the table's
		// counters. It may also require a merge with a removed hash.
		return false
	}
	if e.Form() != cache.FormBytes {
		return false // The in-place path never changes the form of a value.
	}
	if e.Hidden() != nil {
		// A local value hides a replicated version, which would have to be removed from the digest.
		return false
	}
	if !e.IsShared() {
		return false // a local value is not in the digest, and a write would not be sent
	}
	a := e.Attr()
	if !a.Lateral {
		// The element came from a peer, but a write with its attributes must stay local.
		return false
	}
	if !a.Written.IsZero() {
		// The element got its stamp from a merge of hashes, and Written holds its original stamp. A
		// new write must not inherit that.
		return false
	}
	// Leave an expired element to the general path. Its expiry must be reported, and the write must
	// neither build on its value nor tell peers that it replaces that version.
	return a.Eternal || !e.Expired(u.now)
}

// fits reports whether an element of size bytes can be stored. The general path rejects an element
// larger than MaxValue, and immediately evicts one larger than MaxBytes instead of evicting
// everything else.
func (u *inPlaceWrite) fits(size int) bool {
	limit := u.region.settings.MaxBytes
	return size <= cache.MaxValue && (limit <= 0 || int64(size) <= limit)
}

// hasAttr reports whether the entry's attributes equal attr, or the region's defaults if attr is
// nil. Different attributes would have to be stored, might shorten the TTL
// (store.Record.ShortensLife), and might lose the merge against the current TTL.
func (u *inPlaceWrite) hasAttr(attr *cache.Attributes) bool {
	attr = cmp.Or(attr, u.region.attrs.Default)
	return u.Entry.Attr() == attr || *u.Entry.Attr() == *attr
}

// hasKeptTTLAttr reports whether the entry already has the attributes that a TTL-preserving write
// would give it: the region's defaults, plus the element's own TTL if it has one.
func (u *inPlaceWrite) hasKeptTTLAttr() bool {
	a, own := u.Entry.Attr(), u.region.attrs.Default
	if a == u.region.attrs.Kept {
		return true
	}
	if a.LifeFrom <= cache.OwnLife {
		// The TTL counts from the element's stamp. The write changes the stamp, so it must store a
		// different LifeFrom.
		return false
	}
	if a.Eternal || store.SameTTL(a, own) {
		// The element has no TTL of its own, so the write must apply the region's TTL.
		return false
	}
	return store.SameApartFromTTL(a, own) // Otherwise the write must reset the tags, size and permissions.
}

// canPut reports whether put may store an element whose key and value total size bytes.
func (u *inPlaceWrite) canPut(key string, size int, attr *cache.Attributes) bool {
	if !u.fits(size) {
		return false
	}
	if u.Absent() {
		return u.canAdd(key, attr) && !u.MayHaveNoRoom(size, attr)
	}
	return u.holdsOrdinary() && u.hasAttr(attr)
}

// canAdd reports whether an absent key may be added in place with the given attributes.
func (u *inPlaceWrite) canAdd(key string, attr *cache.Attributes) bool {
	r := u.region
	if r.settings.MaxObjects == 0 {
		return false // The region keeps nothing in memory, and only Table.Store handles that.
	}
	if !store.IsOrdinaryKey(key) {
		// PutBytes skips store.Check, so let Apply validate the key and return any error.
		return false
	}
	if attr == nil {
		return true
	}
	if attr.Tags != "" {
		return false // Tags also need store.Check.
	}
	if attr.Lateral != r.attrs.Default.Lateral {
		return false // in a replicated region the value would have to stay local
	}
	// Leave these to the general path (putOwn), which may rewrite LifeFrom, includes it in the
	// digest, and clears Written.
	return attr.LifeFrom == 0 && attr.Written.IsZero()
}

// canRewrite reports whether a patch can leave the entry with the attributes of a TTL-preserving
// write.
func (u *inPlaceWrite) canRewrite() bool {
	// The patch replaces the default attributes with Attributes.Kept.
	return u.hasKeptTTLAttr() || u.Entry.Attr() == u.region.attrs.Default
}

// canReceive reports whether a peer's put directly replaces the entry's version and has not
// expired.
//
// Range tombstones need no check. If one covers the put, it also covers the older entry. Its sweep
// of the table has then either removed that entry already, or will still find the new version.
func (u *inPlaceWrite) canReceive(c *cache.Command, accessed int64) bool {
	if c.Origin != cache.FromLateral {
		return false // Only a change from a peer's log says which version it replaced.
	}
	if c.Value.Form != cache.FormBytes || !u.canPut(c.Key, len(c.Key)+len(c.Value.Bytes), c.Attr) || u.Absent() {
		return false
	}
	e := u.Entry
	if c.Replaced != e.Stamp() {
		// The peer replaced a different version. Either its write is concurrent, and must be
		// counted and merged, or a change in between is missing here.
		return false
	}
	if !e.Stamp().Before(c.Stamp) {
		return false // This is a duplicate or an Expire, so the value must not change.
	}
	return !e.Attr().Expired(c.Stamp.UnixMilli(), accessed, u.now) // An expired put may have to be applied as a removal.
}

// SPDX-License-Identifier: Apache-2.0

package region

import (
	"cmp"

	"lateral/cache"
	"lateral/internal/storage/store"
)

// These are the preconditions of the in-place path. Each guard says what the general path would do
// that the in-place path does not. None of them changes anything.

// InPlace reports whether the region allows changes in place now. It does not while writes are watched, since that path
// makes no events.
func (r *Region) InPlace() bool { return r.log != nil && !r.watchers.Want(store.Keys) }

// holdsOrdinary reports whether the entry is a live, shared string, and new bytes and a new
// stamp are all that a write changes in it.
func (u *inPlaceWrite) holdsOrdinary() bool {
	r, e := u.region, u.Entry
	if e == nil || !e.HasValue() {
		return false // a tombstone must move to the other heap and counters, and is joined with a hash
	}
	if e.Form() != cache.FormBytes {
		return false // the in-place path reads the value by its form, and never changes that
	}
	if e.Hidden() != nil {
		return false // the digest counts the hidden version, which the write must take out
	}
	if !e.IsShared() {
		return false // a local value is not in the digest, and a write would not be sent
	}
	a := e.Attr()
	if !a.Lateral {
		return false // it came from a peer, but a write with these attributes must stay local
	}
	if !a.Written.IsZero() {
		return false // the result of a join: a new write must not inherit its older stamp
	}
	if a.LifeFrom != 0 && r.settings.HasLegacy() {
		return false // that peer needs the lifetime counted from the new stamp
	}
	// The expiry must be reported, and the write must neither build on the value nor name it as
	// replaced.
	return a.Eternal || !e.Expired(u.now)
}

// fits reports whether an element of a size is stored at all. The general path refuses one that
// is over MaxValue, and evicts one at once that is over MaxBytes, rather than all others.
func (u *inPlaceWrite) fits(size int) bool {
	limit := u.region.settings.MaxBytes
	return size <= cache.MaxValue && (limit <= 0 || int64(size) <= limit)
}

// hasAttr reports whether the entry has the attributes of a write. Others would have to be stored,
// may shorten its life (Record.ShortensLife), and may lose against its lifetime.
func (u *inPlaceWrite) hasAttr(attr *cache.Attributes) bool {
	attr = cmp.Or(attr, u.region.attrs.Default)
	return u.Entry.Attr() == attr || *u.Entry.Attr() == *attr
}

// hasKeptTTLAttr reports whether the entry already has the attributes that a write gives it which keeps
// the lifetime: the region's, with the element's own lifetime if it has one.
func (u *inPlaceWrite) hasKeptTTLAttr() bool {
	a, own := u.Entry.Attr(), u.region.attrs.Default
	if a == u.region.attrs.Kept {
		return true
	}
	if a.LifeFrom <= cache.OwnLife {
		return false // the lifetime counts from the stamp, so the write must store another LifeFrom
	}
	if a.Eternal || store.SameTTL(a, own) {
		return false // it is no lifetime of its own, so the write replaces it by the region's
	}
	return store.SameApartFromTTL(a, own) // else the write resets tags, size and rights
}

// canPut reports whether put may store size bytes of key and value.
func (u *inPlaceWrite) canPut(key string, size int, attr *cache.Attributes) bool {
	if !u.fits(size) {
		return false
	}
	if u.Absent() {
		return u.canAdd(key, attr) && !u.MayHaveNoRoom(size, attr)
	}
	return u.holdsOrdinary() && u.hasAttr(attr)
}

// canAdd is canPut for a key that is absent.
func (u *inPlaceWrite) canAdd(key string, attr *cache.Attributes) bool {
	r := u.region
	if r.settings.MaxObjects == 0 {
		return false // memory keeps nothing, which only Table.Store knows
	}
	if !store.IsOrdinaryKey(key) {
		return false // PutBytes has not passed store.Check, which has the error for the caller
	}
	if attr == nil {
		return true
	}
	if attr.Tags != "" {
		return false // they need that check, too
	}
	if attr.Lateral != r.attrs.Default.Lateral {
		return false // in a replicated region the value would have to stay local
	}
	// putOwn may have to rewrite LifeFrom and clears Written, and the digest would count LifeFrom.
	return attr.LifeFrom == 0 && attr.Written.IsZero()
}

// canRewrite reports whether a patch gives an ordinary entry the attributes of a write that keeps
// the lifetime.
func (u *inPlaceWrite) canRewrite() bool {
	if u.hasKeptTTLAttr() {
		return true
	}
	// It replaces the region's attributes by Attributes.Kept, with a LifeFrom that a legacy peer
	// does not know.
	return u.Entry.Attr() == u.region.attrs.Default && !u.region.settings.HasLegacy()
}

// canReceive reports whether a foreign put directly follows the entry's version, and is live.
//
// Range tombstones need no test: one that covers the put also covers the older entry, so its sweep
// has removed that, or will find the new version.
func (u *inPlaceWrite) canReceive(c *cache.Command, accessed int64) bool {
	if c.Origin != cache.FromLateral {
		return false // only a change from the log says what it replaced
	}
	if c.Value.Form != cache.FormBytes || !u.canPut(c.Key, len(c.Key)+len(c.Value.Bytes), c.Attr) || u.Absent() {
		return false
	}
	e := u.Entry
	if c.Replaced != e.Stamp() {
		return false // a concurrent write, which is counted and merged; or a change is missing between
	}
	if !e.Stamp().Before(c.Stamp) {
		return false // a duplicate or an Expire: the value stays
	}
	return !e.Attr().Expired(c.Stamp.UnixMilli(), accessed, u.now) // else it may have to be applied as a removal
}

// SPDX-License-Identifier: Apache-2.0

package region

import (
	"cmp"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// These are the preconditions of the in-place path. Each guard says what the general path would do
// that the in-place path does not. None of them changes anything.

// InPlace reports whether the region allows changes in place now. A watched one does not: an event
// carries the element, so its value must never change, and the in-place path makes no events.
func (r *Region) InPlace() bool { return r.allowsInPlace && !r.watchers.Watched() }

// chooseInPlace sets allowsInPlace and log, which depend on the settings alone.
func (r *Region) chooseInPlace(p store.Policy) {
	auxiliaries := r.settings.Auxiliaries
	switch p {
	case store.ByAccess, store.ByFrequency:
		// The in-place path does not consult Fanout, so a tier or a peer would miss the write.
		r.allowsInPlace = len(auxiliaries) == 0
	case store.ByStamp:
		// The one auxiliary is the lateral that makes the region replicated. It must copy the
		// bytes, which the next write overwrites.
		if len(auxiliaries) == 1 {
			r.log, r.allowsInPlace = auxiliaries[0].Aux.(changeLog)
		}
	case store.ByArrival, store.ByMRU:
		// A put moves the entry in the heap, which only Table.Store does.
	}
}

// holdsOrdinary reports whether the entry is a live value of a form, and a new value and a new
// stamp are all that a write changes in it. Then entry.shared is true exactly in a replicated region.
func (u *update) holdsOrdinary(form cache.Form) bool {
	r, e := u.region, u.Entry
	if e == nil || !e.HasValue() {
		return false // a tombstone must move to the other heap and counters, and is joined with a hash
	}
	if e.Form() != form {
		return false // the in-place path reads the value by its form, and never changes that
	}
	if e.Hidden() != nil {
		return false // the digest counts the hidden version, which the write must take out
	}
	if e.IsShared() != r.mode.Replicated() {
		return false // a local value is not in the digest, and a write would not be sent
	}
	a := e.Attr()
	if e.IsShared() && !a.Lateral {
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
func (u *update) fits(size int) bool {
	limit := u.region.settings.MaxBytes
	return (size <= cache.MaxValue || u.region.Sequential()) && (limit <= 0 || int64(size) <= limit)
}

// hasAttr reports whether the entry has the attributes of a write. Others would have to be stored,
// may shorten its life (Record.ShortensLife), and may lose against its lifetime.
func (u *update) hasAttr(attr *cache.Attributes) bool {
	attr = cmp.Or(attr, u.region.attrs.Default)
	return u.Entry.Attr() == attr || *u.Entry.Attr() == *attr
}

// keepsLife reports whether the entry already has the attributes that a write gives it which keeps
// the lifetime (INCR, HSET): the region's, with the element's own lifetime if it has one.
func (u *update) keepsLife() bool {
	a, own := u.Entry.Attr(), u.region.attrs.Default
	if a == u.region.attrs.Kept {
		return true
	}
	if a.LifeFrom <= cache.OwnLife {
		return false // the lifetime counts from the stamp, so the write must store another LifeFrom
	}
	if a.Eternal || store.SameLife(a, own) {
		return false // it is no lifetime of its own, so the write replaces it by the region's
	}
	return store.SameApartFromLife(a, own) // else the write resets tags, size and rights
}

// canPut reports whether put may store size bytes of key and value.
func (u *update) canPut(key string, size int, attr *cache.Attributes) bool {
	if !u.fits(size) || size-len(key) > MaxString {
		return false
	}
	if u.Absent() {
		return u.canAdd(key, attr) && !u.MayHaveNoRoom(size, attr)
	}
	return u.holdsOrdinary(cache.FormBytes) && u.hasAttr(attr)
}

// canSwap is canPut for an entry that must hold a text.
func (u *update) canSwap(key, expected, value string, attr *cache.Attributes) bool {
	if max(len(expected), len(value)) > store.MaxPrivate {
		return false // too long to compare or copy under the lock
	}
	return !u.Absent() && u.canPut(key, len(key)+len(value), attr) && u.Entry.Bytes() == expected
}

// canAdd is canPut for a key that is absent.
func (u *update) canAdd(key string, attr *cache.Attributes) bool {
	r := u.region
	if r.settings.MaxObjects == 0 {
		return false // memory keeps nothing, which only Table.Store knows
	}
	if len(key) > cache.MaxKey || cache.IsPrefix(key) || checkKey(key) != nil {
		return false // PutBytes has not passed check, which has the error for the caller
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

// canRewrite reports whether rewrite gives an ordinary entry the attributes of a write that keeps
// the lifetime.
func (u *update) canRewrite() bool {
	if u.keepsLife() {
		return true
	}
	// rewrite replaces the region's attributes by keptAttr, with a LifeFrom that a legacy peer
	// does not know.
	return u.Entry.Attr() == u.region.attrs.Default && !u.region.settings.HasLegacy()
}

// canCount reports whether the entry may be rewritten as any number.
func (u *update) canCount(key string) bool {
	return u.holdsOrdinary(cache.FormBytes) && u.fits(len(key)+maxDigits) && u.canRewrite()
}

// canEditFlat reports whether the entry is a flat hash that editFlat may change.
func (u *update) canEditFlat() bool {
	if !u.holdsOrdinary(cache.FormHash) || !u.canRewrite() {
		return false
	}
	if u.region.Sequential() {
		return false // it becomes a plain collection
	}
	return u.Entry.Size() <= store.MaxPrivate // it is decoded, encoded and copied under the lock
}

// canEdit reports whether the entry is a collection that an Editor may change. An Editor leaves
// the attributes as they are.
func (u *update) canEdit() bool {
	if !u.holdsOrdinary(cache.FormCollection) || !u.keepsLife() {
		return false
	}
	if u.HoldsPlain() != u.region.Sequential() {
		return false // it has to change its form
	}
	return !u.FieldsDue(u.now) // expired fields must be removed first
}

// canReceive reports whether a foreign put directly follows the entry's version, and is live.
//
// Range tombstones need no test: one that covers the put also covers the older entry, so its sweep
// has removed that, or will find the new version.
func (u *update) canReceive(c *cache.Command, accessed int64) bool {
	if c.Origin != cache.FromLateral {
		return false // only a change from the log says what it replaced
	}
	if !u.holdsOrdinary(c.Value.Form) || !u.hasAttr(c.Attr) {
		return false
	}
	e := u.Entry
	if !e.IsShared() {
		return false // the region is not replicated, so the put counts as an access here
	}
	if c.Replaced != e.Stamp() {
		return false // a concurrent write, which is counted and merged; or a change is missing between
	}
	if !e.Stamp().Before(c.Stamp) {
		return false // a duplicate or an Expire: the value stays
	}
	return !e.Attr().Expired(c.Stamp.UnixMilli(), accessed, u.now) // else it may have to be applied as a removal
}

// canReplaceValue reports whether a put that canReceive allows leaves nothing of the entry's bytes.
func (u *update) canReplaceValue(c *cache.Command) bool {
	if !u.fits(len(c.Key) + len(c.Value.Bytes)) {
		return false
	}
	e, join := u.Entry, u.region.settings.Join
	if e.Form() != cache.FormHash || join == nil {
		return e.Form() == cache.FormBytes // other forms are too rare for a second path
	}
	// A Go program may put a hash that it has not derived from this one. Then fields of both stay.
	old := cache.Value{Bytes: borrow.Lend(e.Bytes()), Form: e.Form()}
	_, same := join(
		cache.Element{Key: c.Key, Value: old, Attr: e.Attr(), Stamp: e.Stamp()},
		cache.Element{Key: c.Key, Value: c.Value, Attr: e.Attr(), Stamp: c.Stamp})
	borrow.Revoke(old.Bytes)
	return same
}

// canMergeDelta reports whether a delta that canReceive allows changes nothing but members.
func (u *update) canMergeDelta(key string, d *collection.Delta) bool {
	r, e := u.region, u.Entry
	if !u.keepsLife() {
		return false // joinCollections would store other attributes
	}
	c := u.Collection()
	if c.Due(u.now) {
		return false // expired fields must be removed first
	}
	if !c.Continues(d) {
		return false // the key was replaced, or the collection may become a tombstone
	}
	if !u.fits(int(e.Size()) + d.Size()) {
		return false
	}
	if store.LifeIsVoid(e.Attr(), c) {
		return false // it must give way to the region's lifetime
	}
	// A range tombstone that the collection has not recorded yet takes some of its members.
	return !c.Cleared().Before(r.merge.RemovedUpTo(key, e.Attr().Tags))
}

// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math"
	"sync"
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
)

// maxInterned limits how many distinct attribute values a table interns. Beyond the limit, intern
// returns a separate copy for each request of a value that is not interned yet.
const maxInterned = 1024

// Attributes deduplicates the cache.Attributes of a table's elements, so that elements with equal
// attributes can share one pointer.
type Attributes struct {
	Default *cache.Attributes // the region's default attributes
	// Kept holds the default attributes for a write that keeps the key's TTL, as SET with KEEPTTL
	// does. It differs from Default only in having LifeFrom set to cache.OwnLife.
	Kept      *cache.Attributes
	ttlCaches [16]atomic.Pointer[ttlAttrCache] // one cache per attribute template, filled from index 0

	mu       sync.RWMutex
	interned map[cache.Attributes]*cache.Attributes // guarded by mu, at most maxInterned
}

func newAttributes(defaults *cache.Attributes) *Attributes {
	as := &Attributes{interned: map[cache.Attributes]*cache.Attributes{}}
	as.Default = as.intern(defaults)
	as.Kept = as.withDefaultTTL(as.Default)
	return as
}

// Of returns the attributes to store for a command that specifies a. A nil a means the region's
// defaults. Equal attributes usually yield the same pointer, which saves memory and comparisons.
func (as *Attributes) Of(a *cache.Attributes) *cache.Attributes {
	switch {
	case a == nil || a == as.Default || *a == *as.Default:
		return as.Default
	case a.LifeFrom > cache.OwnLife || !a.Written.IsZero(): // these fields are unique to one element, so interning is pointless
		return a
	}
	if ls := as.ttlCacheFor(a); ls != nil && a.LifeFrom == 0 {
		return ls.attributes(ttlOf(a))
	}
	return as.intern(a)
}

// intern returns a shared copy of a.
func (as *Attributes) intern(a *cache.Attributes) *cache.Attributes {
	as.mu.RLock()
	p := as.interned[*a]
	as.mu.RUnlock()
	if p != nil {
		return p
	}
	own := *a
	as.mu.Lock()
	defer as.mu.Unlock()
	if p := as.interned[own]; p != nil {
		return p
	}
	if len(as.interned) < maxInterned {
		as.interned[own] = &own
	}
	return &own
}

// OwnAttr returns the attributes a with the Written field cleared, making a copy if necessary.
// Written holds the original stamp of a write that a merge has given a newer stamp. A new local
// write must not inherit it.
func OwnAttr(a *cache.Attributes) *cache.Attributes {
	if a == nil || a.Written.IsZero() {
		return a
	}
	own := *a
	own.Written = cache.Stamp{}
	return &own
}

// withDefaultTTL returns a copy of a that has the region's default TTL, counted from the element's
// latest write.
func (as *Attributes) withDefaultTTL(a *cache.Attributes) *cache.Attributes {
	b := *a
	b.Eternal = as.Default.Eternal
	b.MaxLife = as.Default.MaxLife
	b.MaxIdle = as.Default.MaxIdle
	b.LifeFrom = cache.OwnLife
	b.Written = cache.Stamp{}
	return as.intern(&b)
}

// SameTTL reports whether two attributes give an element the same time to live. All values up to
// 0 mean unlimited.
func SameTTL(a, b *cache.Attributes) bool {
	if a.Eternal || b.Eternal {
		return a.Eternal == b.Eternal
	}
	return max(a.MaxLife, 0) == max(b.MaxLife, 0) && max(a.MaxIdle, 0) == max(b.MaxIdle, 0)
}

// SameApartFromTTL reports whether a and b have the same tags, size and Spool, Lateral and Remote
// flags. It ignores their TTLs.
func SameApartFromTTL(a, b *cache.Attributes) bool {
	sameRights := a.Spool == b.Spool && a.Lateral == b.Lateral && a.Remote == b.Remote
	return sameRights && a.Tags == b.Tags && a.Size == b.Size
}

// ForCollection returns the attributes to store for the collection e, with the start time of the
// TTL (LifeFrom) filled in. A TTL normally counts from the element's stamp, but a collection gets a
// new stamp with every write, which would keep extending the TTL. The exception is the region's
// default TTL, which is meant to restart with each write.
func (as *Attributes) ForCollection(e *cache.Element, written bool) *cache.Attributes {
	a := e.Attr
	switch {
	case a.LifeFrom == cache.OwnLife:
		return a
	case SameTTL(a, as.Default) && (written || a.LifeFrom == 0 || e.Value.Form == cache.FormHash):
		return as.withDefaultTTL(a)
	case a.LifeFrom == 0:
		return a.WithLife(e)
	}
	return a
}

// LifeIsVoid reports whether the TTL in a no longer applies to c, because the TTL was set on an
// earlier collection under the same key or has since been revoked.
func LifeIsVoid(a *cache.Attributes, c *collection.Collection) bool {
	return a.LifeFrom > cache.OwnLife && a.LifeFrom <= c.LifeCutoff()
}

// ValidLife returns the attributes that apply to the collection c. That is normally a. If the TTL
// in a was revoked, or was set on an earlier collection under the same key, the result has the
// region's default TTL instead.
func (as *Attributes) ValidLife(a *cache.Attributes, c *collection.Collection) *cache.Attributes {
	if LifeIsVoid(a, c) {
		return as.withDefaultTTL(a)
	}
	return a
}

// ForTombstone returns the attributes for a tombstone: the region's defaults, plus the Tags and
// Written fields of the removal or removed element.
func (as *Attributes) ForTombstone(of *cache.Attributes) *cache.Attributes {
	if of == nil || (of.Tags == "" && of.Written.IsZero()) {
		return as.Default
	}
	a := *as.Default
	a.Tags, a.Written = of.Tags, of.Written
	return as.Of(&a)
}

// LifeEnd returns the time, in Unix ms, at which e expires even if it is in constant use. It
// returns math.MaxInt64 if e has no MaxLife.
func LifeEnd(e *cache.Element) int64 {
	if a := e.Attr; !a.Eternal && a.MaxLife > 0 {
		return e.LifeBegan() + a.MaxLife.Milliseconds()
	}
	return math.MaxInt64
}

// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/storage/collection"
)

// maxInterned bounds how many different attributes a region shares between elements. Further ones
// are held by each element for itself.
const maxInterned = 1024

// Attributes makes the attributes that the elements of one table are stored with.
type Attributes struct {
	Default   *cache.Attributes                // the region's own; elements with equal ones have this pointer
	Kept      *cache.Attributes                // Default with cache.OwnLife, for a write that keeps the lifetime
	ttlCaches [16]atomic.Pointer[ttlAttrCache] // filled from the front

	mu       sync.RWMutex
	interned map[cache.Attributes]*cache.Attributes // guarded by mu, at most maxInterned
}

func newAttributes(defaults *cache.Attributes) *Attributes {
	as := &Attributes{interned: map[cache.Attributes]*cache.Attributes{}}
	as.Default = as.intern(defaults)
	as.Kept = as.withDefaultTTL(as.Default)
	return as
}

// Of returns the attributes to store for those of a command, where nil means the region's.
// Equal attributes mostly get one pointer, which saves memory and comparisons.
func (as *Attributes) Of(a *cache.Attributes) *cache.Attributes {
	switch {
	case a == nil || a == as.Default || *a == *as.Default:
		return as.Default
	case a.LifeFrom > cache.OwnLife || !a.Written.IsZero(): // no two elements have the same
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

// OwnAttr returns attributes for a write of this node, which is no older than its stamp.
func OwnAttr(a *cache.Attributes) *cache.Attributes {
	if a == nil || a.Written.IsZero() {
		return a
	}
	own := *a
	own.Written = cache.Stamp{}
	return &own
}

// withDefaultTTL returns a with the region's own lifetime, as one that starts with each write.
func (as *Attributes) withDefaultTTL(a *cache.Attributes) *cache.Attributes {
	b := *a
	b.Eternal = as.Default.Eternal
	b.MaxLife = as.Default.MaxLife
	b.MaxIdle = as.Default.MaxIdle
	b.LifeFrom = cache.OwnLife
	b.Written = cache.Stamp{}
	return as.intern(&b)
}

// SameLife reports whether two attributes give an element the same time to live. All values up to
// 0 mean unlimited.
func SameLife(a, b *cache.Attributes) bool {
	if a.Eternal || b.Eternal {
		return a.Eternal == b.Eternal
	}
	return max(a.MaxLife, 0) == max(b.MaxLife, 0) && max(a.MaxIdle, 0) == max(b.MaxIdle, 0)
}

// SameApartFromLife reports whether two attributes have the same tags, size and rights.
func SameApartFromLife(a, b *cache.Attributes) bool {
	sameRights := a.Spool == b.Spool && a.Lateral == b.Lateral && a.Remote == b.Remote
	return sameRights && a.Tags == b.Tags && a.Size == b.Size
}

// ForCollection returns the attributes of an element with a LifeFrom, since the stamp of a
// collection moves with every write. The region's own lifetime does start again with a write.
func (as *Attributes) ForCollection(e *cache.Element, written bool) *cache.Attributes {
	a := e.Attr
	switch {
	case a.LifeFrom == cache.OwnLife:
		return a
	case SameLife(a, as.Default) && (written || a.LifeFrom == 0 || e.Value.Form == cache.FormHash):
		return as.withDefaultTTL(a)
	case a.LifeFrom == 0:
		return a.WithLife(e)
	}
	return a
}

// LifeIsVoid reports whether a lifetime was set for a predecessor of a collection, or taken back.
func LifeIsVoid(a *cache.Attributes, c *collection.Collection) bool {
	return a.LifeFrom > cache.OwnLife && a.LifeFrom <= c.LifeCutoff()
}

// ValidLife returns the attributes, with the region's lifetime in place of a void one.
func (as *Attributes) ValidLife(a *cache.Attributes, c *collection.Collection) *cache.Attributes {
	if LifeIsVoid(a, c) {
		return as.withDefaultTTL(a)
	}
	return a
}

// ForTombstone returns the region's attributes with what a tombstone must keep of a removal's or
// an element's: the tags and Written.
func (as *Attributes) ForTombstone(of *cache.Attributes) *cache.Attributes {
	if of == nil || (of.Tags == "" && of.Written.IsZero()) {
		return as.Default
	}
	a := *as.Default
	a.Tags, a.Written = of.Tags, of.Written
	return as.Of(&a)
}

// LifeEnd returns when the life of an element is over (ms), however much it is used.
func LifeEnd(e *cache.Element) int64 {
	if a := e.Attr; !a.Eternal && a.MaxLife > 0 {
		return e.LifeBegan() + a.MaxLife.Milliseconds()
	}
	return math.MaxInt64
}

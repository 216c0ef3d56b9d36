// SPDX-License-Identifier: Apache-2.0

package region

import "lateral/cache"

// maxInterned bounds how many different attributes a region shares between elements. Further ones
// are held by each element for itself.
const maxInterned = 1024

// attributes returns the attributes to store for those of a command, where nil means the region's.
// Equal attributes mostly get one pointer, which saves memory and comparisons.
func (r *Region) attributes(a *cache.Attributes) *cache.Attributes {
	switch {
	case a == nil || a == r.attr || *a == *r.attr:
		return r.attr
	case a.LifeFrom > cache.OwnLife || !a.Written.IsZero(): // no two elements have the same
		return a
	}
	return r.intern(a)
}

// intern returns a shared copy of a.
func (r *Region) intern(a *cache.Attributes) *cache.Attributes {
	r.internMu.RLock()
	p := r.interned[*a]
	r.internMu.RUnlock()
	if p != nil {
		return p
	}
	own := *a
	r.internMu.Lock()
	defer r.internMu.Unlock()
	if p := r.interned[own]; p != nil {
		return p
	}
	if len(r.interned) < maxInterned {
		r.interned[own] = &own
	}
	return &own
}

// ownAttr returns attributes for a write of this node, which is no older than its stamp.
func ownAttr(a *cache.Attributes) *cache.Attributes {
	if a == nil || a.Written.IsZero() {
		return a
	}
	own := *a
	own.Written = cache.Stamp{}
	return &own
}

// withRegionLife returns a with the region's own lifetime, as one that starts with each write.
func (r *Region) withRegionLife(a *cache.Attributes) *cache.Attributes {
	b := *a
	b.Eternal = r.attr.Eternal
	b.MaxLife = r.attr.MaxLife
	b.MaxIdle = r.attr.MaxIdle
	b.LifeFrom = cache.OwnLife
	b.Written = cache.Stamp{}
	return r.intern(&b)
}

// sameLife reports whether two attributes give an element the same time to live. All values up to
// 0 mean unlimited.
func sameLife(a, b *cache.Attributes) bool {
	if a.Eternal || b.Eternal {
		return a.Eternal == b.Eternal
	}
	return max(a.MaxLife, 0) == max(b.MaxLife, 0) && max(a.MaxIdle, 0) == max(b.MaxIdle, 0)
}

// sameApartFromLife reports whether two attributes have the same tags, size and rights.
func sameApartFromLife(a, b *cache.Attributes) bool {
	sameRights := a.Spool == b.Spool && a.Lateral == b.Lateral && a.Remote == b.Remote
	return sameRights && a.Tags == b.Tags && a.Size == b.Size
}

// tagsOf returns the tags that a command's element has, or had: see leaveTombstone.
func tagsOf(c *cache.Command) string {
	if c.Attr == nil {
		return ""
	}
	return c.Attr.Tags
}

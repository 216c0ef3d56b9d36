// SPDX-License-Identifier: Apache-2.0

package store

import (
	"sync/atomic"
	"unsafe"

	"lateral/cache"
)

// traits are the parts of an entry that most entries have in common, so they are stored once.
// They are immutable, unless they have an extra: then they belong to one entry.
type traits struct {
	attr     *cache.Attributes // with lives, their template: see Entry.ttl
	ttlAttrs *ttlAttrCache     // set if the entry holds its life
	writer   cache.NodeID      // of the entry's stamp
	extra    *extra            // set if the entry is boxed
	flags
}

type flags struct {
	state  cache.State // or evictedMarker; Table.recount precedes a change
	form   cache.Form
	shared bool // see Record.Shared
	mark   bool // ByMRU: read since it was put; else Record.ShortensLife
}

// plainTraits returns the traits without what depends on the layout.
func (e *Entry) plainTraits() traits { return traits{attr: e.Attr(), writer: e.writer, flags: e.flags} }

// goldenRatio is 2^64 divided by it, a multiplier that spreads values over the upper bits.
const goldenRatio = 0x9e3779b97f4a7c15

// A traitCache has the traits that were used lately, in sets of four. A miss costs 48 bytes.
type traitCache struct {
	attrs *Attributes
	sets  [64][4]atomic.Pointer[traits]
}

// get returns traits for a packed entry.
func (c *traitCache) get(want traits) *traits {
	if ls := c.attrs.ttlCacheFor(want.attr); ls != nil {
		want.attr, want.ttlAttrs = &ls.template, ls
	}
	if want.attr.LifeFrom > cache.OwnLife { // no two elements have the same
		return new(want)
	}
	hash := uint64(uintptr(unsafe.Pointer(want.attr))) ^ uint64(want.writer) ^ uint64(want.state)<<8 ^ uint64(want.form)
	set := &c.sets[hash*goldenRatio>>58]
	for i := range set {
		if t := set[i].Load(); t != nil && t.attr == want.attr && t.writer == want.writer && t.flags == want.flags {
			return t
		}
	}
	t := new(want)
	// First in, first out. Misses depend on addresses, so a random choice would change what a
	// seeded simulation draws next.
	for i, older := 0, t; i < len(set) && older != nil; i++ {
		older = set[i].Swap(older)
	}
	return t
}

// change gives an entry a changed copy of its traits, which must need no other layout.
func (c *traitCache) change(e *Entry, to traits) {
	if e.extra == nil {
		e.traits = c.get(to)
	} else {
		*e.traits = to
	}
}

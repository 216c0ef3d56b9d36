// SPDX-License-Identifier: Apache-2.0

package store

import (
	"sync/atomic"
	"unsafe"

	"lateral/internal/base/cache"
)

// traits holds the fields that are the same for most entries, so that those entries can share one
// copy. Shared traits are immutable. Traits with a non-nil extra belong to a single entry, and may
// be modified.
type traits struct {
	// the element's attributes; if ttlAttrs is set, a template without the real TTL (see Entry.ttl)
	attr     *cache.Attributes
	ttlAttrs *ttlAttrCache // set if the entry stores its TTL inline
	writer   cache.NodeID  // the node in the entry's stamp
	// the entry's data if it is not packed into one allocation; otherwise nil
	extra *extra
	flags
}

type flags struct {
	state  cache.State // may also be evictedMarker; call Table.recount before changing it
	form   cache.Form
	shared bool // peers hold this same version; see Record.Shared
	// Under ByMRU, mark is set if the entry has been read since its last put. Under other policies
	// it holds Record.ShortensLife.
	mark bool
}

// plainTraits returns a copy of the entry's traits with full attributes, and without the fields
// that depend on the layout.
func (e *Entry) plainTraits() traits { return traits{attr: e.Attr(), writer: e.writer, flags: e.flags} }

// goldenRatio is 2^64 divided by the golden ratio. Multiplying by it spreads a value over the upper
// bits (Fibonacci hashing).
const goldenRatio = 0x9e3779b97f4a7c15

// A traitCache is a four-way set-associative cache of recently used traits. A miss allocates 48
// bytes.
type traitCache struct {
	attrs *Attributes
	sets  [64][4]atomic.Pointer[traits]
}

// get returns traits equivalent to want for a packed entry, shared with other entries if possible.
func (c *traitCache) get(want traits) *traits {
	if ls := c.attrs.ttlCacheFor(want.attr); ls != nil {
		want.attr, want.ttlAttrs = &ls.template, ls
	}
	if want.attr.LifeFrom > cache.OwnLife { // unique to one element, so not worth caching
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
	// Insert t at the front of the set, and drop the oldest. Random replacement would make seeded
	// simulations nondeterministic: whether a lookup misses depends on memory addresses, so the
	// number of random draws would vary between runs.
	for i, older := 0, t; i < len(set) && older != nil; i++ {
		older = set[i].Swap(older)
	}
	return t
}

// change sets e's traits to a modified copy. The new traits must not require a different layout.
func (c *traitCache) change(e *Entry, to traits) {
	if e.extra == nil {
		e.traits = c.get(to)
	} else {
		*e.traits = to
	}
}

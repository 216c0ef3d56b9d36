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
	attr   *cache.Attributes
	writer cache.NodeID // of the entry's stamp
	extra  *extra
}

// extra has what an entry of plain bytes does not need.
type extra struct {
	object any            // cache.Value.Held: a Go value, or a collection
	hidden *HiddenVersion // see Record.Hidden
}

// A traitCache has the traits that were used lately, in sets of four. A miss costs 24 bytes.
type traitCache [64][4]atomic.Pointer[traits]

// get returns traits with these parts.
func (c *traitCache) get(attr *cache.Attributes, writer cache.NodeID, x extra) *traits {
	switch {
	case x.object != nil || x.hidden != nil:
		both := &struct {
			traits
			x extra
		}{x: x}
		both.traits = traits{attr, writer, &both.x}
		return &both.traits
	case attr.LifeFrom > cache.OwnLife: // no two elements have the same
		return &traits{attr: attr, writer: writer}
	}
	hash := (uint64(uintptr(unsafe.Pointer(attr))) ^ uint64(writer)) * 0x9e3779b97f4a7c15
	set := &c[hash>>58]
	for i := range set {
		if t := set[i].Load(); t != nil && t.attr == attr && t.writer == writer {
			return t
		}
	}
	t := &traits{attr: attr, writer: writer}
	// First in, first out. Misses depend on addresses, so a random choice would change what a
	// seeded simulation draws next.
	for i, older := 0, t; i < len(set) && older != nil; i++ {
		older = set[i].Swap(older)
	}
	return t
}

// withWriter returns the traits for an entry that has t and gets another writer.
func (c *traitCache) withWriter(t *traits, writer cache.NodeID) *traits {
	if t.extra == nil {
		return c.get(t.attr, writer, extra{})
	}
	t.writer = writer
	return t
}

// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"unsafe"

	"lateral/internal/prefetch"
)

const (
	warmAtOnce = 32
	warmFrom   = 2048 // members; a smaller tree that is in use stays in the processor's cache
)

// Warm prefetches what lookups of some members need. It descends for all of them level by level.
func (c *Collection) Warm(names []string) {
	if c.Len() < warmFrom {
		return
	}
	var space [warmAtOnce]struct {
		n   *node
		key uint64
	}
	all := space[:min(len(names), warmAtOnce)]
	for i := range all {
		all[i].n, all[i].key = c.byName, c.kind.key(names[i])
	}
	for len(all) > 0 && all[0].n.children != nil { // all leaves have one depth
		for i, at := range all {
			all[i].n = at.n.children[at.n.near(at.key)].node
			prefetch.Line(uintptr(unsafe.Pointer(all[i].n)))
		}
		for _, at := range all {
			if at.n.size < warmFrom {
				prefetch.Slice(at.n.items)
			}
		}
	}
	for _, at := range all {
		m := uintptr(unsafe.Pointer(at.n.items[at.n.near(at.key)].member))
		prefetch.Line(m)
		prefetch.Line(m + unsafe.Sizeof(Member{})) // its name
	}
}

// near is seek without loading members.
func (n *node) near(key uint64) int { return max(countBelow(n.items, key+1)-1, 0) }

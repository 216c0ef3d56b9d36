// SPDX-License-Identifier: Apache-2.0

package changelog

import (
	"lateral/internal/base/invariant"
)

// These functions verify the log's invariants. Builds with invariant checks enabled call them with
// Log.mu held.

// checkChunks verifies that the chunks hold consecutively numbered changes, and that the log's byte
// counts equal the sums over the chunks.
func (l *Log) checkChunks() {
	next, bytes, room := l.firstLocked(), 0, 0
	for _, k := range l.chunks {
		if k.first != next {
			invariant.Fail("a chunk begins with change %d in place of %d", k.first, next)
		}
		next, bytes, room = next+k.count, bytes+k.size(), room+k.memory()
	}
	if next != l.next {
		invariant.Fail("the next change gets number %d in place of %d", l.next, next)
	}
	if bytes != l.bytes || room != l.allocated {
		invariant.Fail("the log counts %d bytes in %d, and has %d in %d", l.bytes, l.allocated, bytes, room)
	}
}

func (l *Log) checkGroup(open bool) {
	invariant.Check(open != l.grouping, "groups of the log nest, or one ends twice")
}

// checkRead verifies that a cursor has advanced by exactly the records that it returns.
func (c *Cursor) checkRead(records []byte, count uint64) {
	found := uint64(0)
	for range Records(records) {
		found++
	}
	if found != count {
		invariant.Fail("a read counts %d changes, and has %d", count, found)
	}
	if at := c.at.first + c.nth; c.seq != at || c.nth > c.at.count {
		invariant.Fail("a cursor is at change %d, and in its chunk at %d", c.seq, at)
	}
}

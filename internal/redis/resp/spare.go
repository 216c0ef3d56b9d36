// SPDX-License-Identifier: Apache-2.0

package resp

// The buffer of the last large reply is kept for the next. In a full heap, smaller objects soon take
// pages of a buffer that was freed, so each large reply would extend the heap by its size. A resource
// limit counts those pages for good.

// spareTime is for how many seconds the buffer is kept without a use.
const spareTime = 10

// A spareBuffer belongs to the budget, and is guarded by its lock. It takes only what clients leave of the share.
type spareBuffer struct {
	b     []byte // empty; nil if there is none
	since int64  // Server.second
}

// recycle is called with a buffer to which nothing refers any more.
func (s *Server) recycle(buffer []byte) {
	if !s.isLarge(cap(buffer)) {
		return
	}
	b := &s.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	b.spare = spareBuffer{buffer[:0], s.second.Load()}
	b.fitSpareLocked()
}

func (b *budget) fitSpareLocked() {
	if b.spare.b != nil && b.exceeds(int64(cap(b.spare.b)), b.share.Load()) {
		b.spare.b = nil
	}
}

func (b *budget) expireSpare(now int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now-b.spare.since > spareTime {
		b.spare.b = nil
	}
}

// takeSpare returns nil unless the buffer suits a size. It is given up in either case, which leaves its
// pages to a new one.
func (b *budget) takeSpare(size int) []byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	buffer := b.spare.b
	b.spare.b = nil
	if cap(buffer) < size || cap(buffer) > 2*size {
		return nil
	}
	return buffer
}

// reserveSpare returns the spare buffer, charged to the client, or nil.
func (c *client) reserveSpare(size int) []byte {
	if !c.server.isLarge(size) {
		return nil
	}
	buffer := c.server.budget.takeSpare(size)
	if buffer == nil {
		return nil
	}
	c.mayOverdraw = true
	granted := c.memory.reserve(replyBuffer, cap(buffer), 0)
	if !granted {
		return nil
	}
	return buffer
}

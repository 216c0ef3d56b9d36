// SPDX-License-Identifier: Apache-2.0

package mesh

import "lateral/internal/base/borrow"

// An expressQueue holds the frames queued by Outbox.SendExpress. It stores them in pooled blocks,
// because many clients may forward long values at once. A single buffer for such a burst would be
// copied each time it grew, and would end up too large to keep.
type expressQueue struct {
	full [][]byte // completed blocks, oldest first
	last []byte   // the block being filled; empty only if the queue is empty
}

func (q *expressQueue) isEmpty() bool { return len(q.last) == 0 }

// push appends a frame, copying its payload, which has at most fragmentSize bytes.
func (q *expressQueue) push(t FrameType, payload []byte) {
	if len(q.last)+HeaderSize+len(payload) > borrow.MaxPooled {
		q.full, q.last = append(q.full, q.last), borrow.Take(borrow.MaxPooled)
	}
	q.last = AppendFrame(q.last, t, payload)
}

// takeFull moves the completed blocks to the end of blocks. The caller must call takeLast next.
func (q *expressQueue) takeFull(blocks [][]byte) [][]byte {
	blocks = append(blocks, q.full...)
	clear(q.full)
	q.full = q.full[:0]
	return blocks
}

// takeLast moves the frames of the last block to the end of buf. If buf is empty, it swaps the two
// buffers instead, which saves a copy for every forwarded write.
func (q *expressQueue) takeLast(buf []byte) []byte {
	if len(buf) == 0 && len(q.last) > 0 {
		buf, q.last = q.last, buf
		return buf
	}
	buf = append(buf, q.last...)
	q.last = q.last[:0]
	return buf
}

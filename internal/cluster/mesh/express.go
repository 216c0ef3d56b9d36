// SPDX-License-Identifier: Apache-2.0

package mesh

import "lateral/internal/base/borrow"

// An expressQueue holds the frames of Outbox.SendExpress. Many clients may forward long values at once. One buffer for
// such a burst would be copied each time that it grows, and be too large to keep, so a burst fills reused blocks.
type expressQueue struct {
	full [][]byte // the oldest first
	last []byte   // is empty only if there is no frame at all
}

func (q *expressQueue) isEmpty() bool { return len(q.last) == 0 }

// push copies a payload of up to fragmentSize bytes.
func (q *expressQueue) push(t FrameType, payload []byte) {
	if len(q.last)+HeaderSize+len(payload) > borrow.MaxPooled {
		q.full, q.last = append(q.full, q.last), borrow.Take(borrow.MaxPooled)
	}
	q.last = AppendFrame(q.last, t, payload)
}

// takeFull appends all blocks but the last. takeLast must follow.
func (q *expressQueue) takeFull(blocks [][]byte) [][]byte {
	blocks = append(blocks, q.full...)
	clear(q.full)
	q.full = q.full[:0]
	return blocks
}

// takeLast appends the frames of the last block to a buffer. It exchanges an empty one for the block, which spares
// every forwarded write a copy.
func (q *expressQueue) takeLast(buf []byte) []byte {
	if len(buf) == 0 && len(q.last) > 0 {
		buf, q.last = q.last, buf
		return buf
	}
	buf = append(buf, q.last...)
	q.last = q.last[:0]
	return buf
}

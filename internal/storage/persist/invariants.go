// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"lateral/internal/base/invariant"
)

// What always holds of the log on disk. Checking builds call these, and those of the queue under its lock.

func (q *queue) checkAtomic(open bool) {
	invariant.Check(open != q.open, "transactions nest, or one ends that has not begun")
}

// checkCut verifies that the records before a point may become a block.
func (q *queue) checkCut(at streamPoint) {
	queued := 0
	for _, chunk := range q.chunks {
		queued += len(chunk)
	}
	invariant.Check(queued == q.bytes, "the queue counts %d bytes, and has %d", q.bytes, queued)
	invariant.Check(at.offset <= q.lastWholePoint().offset, "a block ends within a transaction")
}

// checkSynced precedes a new block or file. Only so is a bad block before the last one sure to be damage.
func (w *writer) checkSynced() {
	invariant.Check(w.pending == nil, "the files go on behind a block that is not synced")
}

// checkCommit verifies that the log has every change of which the complete snapshot may have a part.
func (w *writer) checkCommit() {
	w.checkSynced()
	taken, _ := w.queue.positions()
	invariant.Check(taken >= w.complete.logEnd, "a snapshot gets its name %d bytes ahead of the log", w.complete.logEnd-taken)
}

// positions returns where the queue begins and ends, in bytes since the start.
func (q *queue) positions() (taken, end int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.end.offset - int64(q.bytes), q.end.offset
}

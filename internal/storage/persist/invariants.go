// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"lateral/internal/base/invariant"
)

// These checks run only if invariant.Enabled is set. The queue's checks are called with queue.mu
// held.

func (q *queue) checkAtomic(open bool) {
	invariant.Check(open != q.open, "transactions nest, or one ends that has not begun")
}

// checkCut verifies that the queue's byte count is right, and that a block ending at the given
// point would not split a transaction.
func (q *queue) checkCut(at streamPoint) {
	queued := 0
	for _, chunk := range q.chunks {
		queued += len(chunk)
	}
	invariant.Check(queued == q.bytes, "the queue counts %d bytes, and has %d", q.bytes, queued)
	invariant.Check(at.offset <= q.lastWholePoint().offset, "a block ends within a transaction")
}

// checkSynced verifies that the previous block is synced before a new block or file is started.
// Loading relies on this to treat any bad block but the last as damage.
func (w *writer) checkSynced() {
	invariant.Check(w.pending == nil, "the files go on behind a block that is not synced")
}

// checkCommit verifies that the log has every change made while the snapshot was written. The
// snapshot may contain those changes only in part, so it is not consistent without them.
func (w *writer) checkCommit() {
	w.checkSynced()
	taken, _ := w.queue.positions()
	invariant.Check(taken >= w.complete.logEnd, "a snapshot gets its name %d bytes ahead of the log", w.complete.logEnd-taken)
}

// positions returns the offsets at which the queued records begin and end, in bytes appended since
// the process started.
func (q *queue) positions() (taken, end int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.end.offset - int64(q.bytes), q.end.offset
}

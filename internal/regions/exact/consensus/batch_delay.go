// SPDX-License-Identifier: Apache-2.0

package consensus

import "time"

// A batch costs a disk sync on a majority of the voters, regardless of its size. Clients that wait
// for each reply tend to split into cohorts: one cohort is in the current batch while the others
// queue. To merge the cohorts into larger batches, a member with a disk briefly delays its queue
// until the clients that it has just answered have sent their next requests.

const (
	maxBatchDelay      = 2 * time.Millisecond // the longest that a batch is delayed
	batchDelayPause    = 16                   // number of batches that are not delayed after a delay has timed out
	minDelayedRequests = 4                    // with fewer requests than this, a delay saves too little
)

// A batchDelay is the state of a wait for more requests to batch.
type batchDelay struct {
	want int // queue length that ends the wait; 0 if not waiting
	// until is the monotonic time at which the wait times out.
	until time.Duration
	// pause is the number of upcoming batches that are sent without waiting, because an earlier
	// wait timed out.
	pause int
}

// startBatchDelay starts waiting for the next requests of the clients that were just answered, if
// that is worthwhile. answered is the number of requests just completed, and queued the number
// already waiting.
func (m *member) startBatchDelay(g *batchDelay, answered, queued int) {
	switch {
	case m.store == nil, answered == 0:
	case g.pause > 0:
		g.pause--
	case answered+queued >= minDelayedRequests:
		g.want, g.until = queued+answered-answered/8, m.monotonic()+maxBatchDelay
		m.wakeAfter(maxBatchDelay)
	}
}

// delaysBatch reports whether the batch should keep waiting for more requests. The wait ends when
// enough are queued or when it times out.
func (m *member) delaysBatch(g *batchDelay, queued int) bool {
	if queued < g.want {
		if m.monotonic() < g.until {
			return true
		}
		g.pause = batchDelayPause
	}
	g.want = 0
	return false
}

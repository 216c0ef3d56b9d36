// SPDX-License-Identifier: Apache-2.0

package consensus

import "time"

// A batch costs a sync on most voters, whatever its size. Clients that wait for each answer fall
// into groups, of which one is in the batch while the others queue. So a member with a disk holds
// the queue back until the clients that it has just answered have sent their next requests.

const (
	maxBatchDelay      = 2 * time.Millisecond // the longest wait
	batchDelayPause    = 16                   // batches without a wait, after one that was in vain
	minDelayedRequests = 4                    // requests, below which a wait saves too little
)

// A batchDelay is the wait for more requests.
type batchDelay struct {
	want  int // 0: no wait
	until time.Duration
	pause int
}

// startBatchDelay begins a wait, when some requests have been answered and others are queued.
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

// delaysBatch reports whether a wait goes on.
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

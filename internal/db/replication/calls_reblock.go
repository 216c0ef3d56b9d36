// SPDX-License-Identifier: Apache-2.0

package replication

import "time"

// After a failover, the blocking commands of thousands of idle workers have to be sent to the new
// primary. The primary runs requests in order of arrival, so all other writes would wait behind
// them. These commands are therefore sent in batches. An empty write follows each batch, and its
// reply shows that the primary is ready for the next one.

// reblockBatch is the number of blocking commands in a batch. The primary needs a few milliseconds
// for them.
const reblockBatch = 128

// reblocking is the state of the batches. core.mu guards it.
type reblocking struct {
	epochNumber uint64    // the latest epoch with an active primary
	since       time.Time // when this host learned of that epoch's active primary
	inFlight    bool      // the empty write of a batch has no reply yet
}

// holdSurplusBlockingCalls sets Call.held for each waiting blocking command that is not part of the
// next batch. Once one is held, so are all later ones, so that blocked clients keep their order.
func (cs *Calls) holdSurplusBlockingCalls(epochNumber uint64, now time.Time) {
	r := &cs.reblocking
	if r.epochNumber != epochNumber {
		r.epochNumber, r.since = epochNumber, now
	}
	room, holds := reblockBatch, false
	if r.inFlight {
		room = 0
	}
	for _, c := range cs.waiting {
		if c.overdue == nil {
			continue
		}
		// The call was sent to an earlier primary, or has been waiting for this one.
		displaced := c.epochNumber != epochNumber && (c.epochNumber != 0 || c.since.Before(r.since))
		if displaced {
			holds = holds || room == 0
			room--
		}
		c.held = holds
	}
	if holds && !r.inFlight {
		r.inFlight = true
		cs.waiting = append(cs.waiting, &Call{service: emptyWrites, since: now, done: cs.endReblockBatch})
	}
}

// endReblockBatch sends the next batch. It ignores the result of the empty write, because the held
// calls have timeouts of their own.
func (cs *Calls) endReblockBatch([]byte, error) {
	cs.core.mu.Lock()
	defer cs.core.mu.Unlock()
	cs.reblocking.inFlight = false
	cs.core.wake()
}

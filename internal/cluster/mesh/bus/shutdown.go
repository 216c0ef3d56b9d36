// SPDX-License-Identifier: Apache-2.0

package bus

import (
	"context"
	"slices"
	"time"
)

// maxFlushTime is longer than the grace period, so that a disconnected peer has either reconnected
// or reported a loss by then. The peer may notice the end of the link a little later than this node.
const maxFlushTime = gracePeriod + time.Second/2

// Flush waits for a limited time until the peers have received this node's messages. Call it before
// the node stops. A peer that sees this process exit during the grace period would otherwise assume
// that the exit had closed the link, and that nothing was published afterwards.
func (b *Bus) Flush() {
	ctx, cancel := context.WithTimeout(context.Background(), maxFlushTime)
	defer cancel()
	b.mu.Lock()
	defer b.mu.Unlock()
	recent := slices.DeleteFunc(slices.Clone(b.peers), func(p *peer) bool { return !p.linked() && p.absence == nil })
	// After a timeout, the goodbye shows a linked peer what it has missed.
	b.awaitLocked(ctx, func() bool { return !slices.ContainsFunc(recent, (*peer).lacksMessages) })
}

// lacksMessages reports whether a running peer has not acknowledged all messages.
func (p *peer) lacksMessages() bool {
	if p.linked() {
		return slices.ContainsFunc(p.queue, func(r record) bool { return !isControl(r) })
	}
	return (p.owed || p.owedDropped) && !p.ended && !p.left
}

// lastPublished returns the number of the last message for the link's peer, which the goodbye reports.
func (l *link) lastPublished() uint64 {
	l.bus.mu.Lock()
	defer l.bus.mu.Unlock()
	if l.peer == nil {
		return 0
	}
	return l.peer.published
}

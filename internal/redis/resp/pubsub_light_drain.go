// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
)

// A full drain disconnects the subscribers of a suspected host, because the publisher's next message could reach that
// host from another node first (see bus.Settle). A light peer, however, publishes only through the primary, so its messages
// stay in order for as long as the primary stays. It therefore postpones the full drain, which gives a host that was only
// paused the time to return.

// These texts of verbDrain and of its reply are part of the wire format.
const (
	drainRespondingHosts = "responding" // leave the messages for unresponsive hosts in their queues
	drainIncomplete      = "incomplete" // the reply if there may be such messages
)

const (
	// maxDrainDelay is how long a full drain is postponed. After that time, the link to a silent host has been closed.
	maxDrainDelay = 2 * time.Second
	// primaryCheckInterval is how often a postponed drain checks that the primary is still the same.
	primaryCheckInterval = 5 * time.Millisecond
)

// answerDrain handles verbDrain on the node that has published the messages.
func (b *broker) answerDrain(text string) (reply string) {
	ctx, peers := context.Background(), b.server.config.Bus
	if text != drainRespondingHosts {
		b.settle(ctx)
		return ""
	}
	b.awaitHeld(ctx)
	peers.Await(ctx, peers.Unacknowledged())
	if peers.Unsettled() {
		return drainIncomplete
	}
	return ""
}

// drainResponding waits until the primary has delivered this light peer's messages to all hosts that respond. It returns
// false if the primary has not answered.
func (b *broker) drainResponding(ctx context.Context, primary cache.NodeID) (answered bool) {
	replies, _ := b.server.config.Bus.Survey(ctx, primary, verbDrain, drainRespondingHosts)
	if len(replies) > 0 && replies[0].Text == drainIncomplete {
		b.postponeDrain(primary)
	}
	return len(replies) > 0
}

// postponeDrain drains the primary fully after maxDrainDelay, or as soon as it is no longer the primary.
func (b *broker) postponeDrain(primary cache.NodeID) {
	if _, isPostponed := b.postponedDrains.LoadOrStore(primary, true); isPostponed {
		return
	}
	go func() {
		delay, endDelay := context.WithTimeout(b.server.stopped, maxDrainDelay)
		defer endDelay()
		for delay.Err() == nil && b.server.config.Bus.Hub() == primary {
			sleep.For(delay, primaryCheckInterval)
		}
		// The drain below does not cover later messages, so those must postpone a drain of their own.
		b.postponedDrains.Delete(primary)
		ctx, cancel := context.WithTimeout(b.server.stopped, peerReplyTimeout)
		defer cancel()
		b.drainFully(ctx, primary)
	}()
}

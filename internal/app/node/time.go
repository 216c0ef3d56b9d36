// SPDX-License-Identifier: Apache-2.0

package node

import (
	"strconv"
	"time"
)

// Now is the node's clock, ms since 1970.
func (n *Node) Now() int64 { return n.local.Now() }

// Freeze returns the time, and suspends expiry and eviction in all regions until Thaw.
func (n *Node) Freeze() int64 { return n.local.Limiter.Budget.Freeze() }

// Thaw ends Freeze.
func (n *Node) Thaw() { n.local.Limiter.Budget.Thaw() }

// Instant is Now, but stands still between Freeze and Thaw.
func (n *Node) Instant() int64 { return n.local.Limiter.Budget.Instant(n.local.Now()) }

// Ahead returns by how many ms Now is ahead of the machine's clock.
func (n *Node) Ahead() int64 { return n.local.Ahead() }

// offsetNote has the offset of a detached clock in the files, in ms.
const offsetNote = "clock"

// commonAhead is Ahead for times that clients of all hosts compare. It is 0 if another machine shows the shared clock.
func (n *Node) commonAhead() int64 {
	ahead := n.local.Ahead()
	if ahead != 0 && n.local.Time.IsDetached() && n.orderedEndpoint().mesh.MemberList().ConfirmsClock() {
		return 0
	}
	return ahead
}

// receiveClock is mesh.Config.HeardClock. Stamps are rewound before the link lets this node become the primary.
func (n *Node) receiveClock(ms int64) {
	n.local.Time.Steady.Heard(ms)
	if n.local.Time.IsDetached() {
		n.rewind()
	}
}

// followClock is replication.Host.PrimaryClock.
func (e *endpoint) followClock(ms int64, unread time.Duration) {
	trip := e.mesh.MemberList().LastTrip(e.replicator.View().Epoch().Process)
	e.n.local.Time.Follow(time.UnixMilli(ms), trip+unread)
}

// resumeClock follows the reading of the files.
func (n *Node) resumeClock(notes map[string]string) {
	offset, err := strconv.ParseInt(notes[offsetNote], 10, 64)
	if err != nil || n.orderedEndpoint() == nil || n.local.Time.Synced() {
		return
	}
	n.local.Time.Resume(time.Duration(offset) * time.Millisecond)
	if newest := n.dbs.Newest.Load(); newest != 0 {
		n.local.Time.NotBefore(time.UnixMilli(newest))
	}
}

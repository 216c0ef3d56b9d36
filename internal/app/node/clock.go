// SPDX-License-Identifier: Apache-2.0

package node

import (
	"strconv"
	"time"
)

// Now returns the node's time, in ms since 1970.
func (n *Node) Now() int64 { return n.local.Now() }

// Freeze returns the time, and suspends expiry and eviction in all regions until Thaw.
func (n *Node) Freeze() int64 { return n.local.Limiter.Budget.Freeze() }

// Thaw resumes the expiry and eviction that Freeze has suspended.
func (n *Node) Thaw() { n.local.Limiter.Budget.Thaw() }

// Instant returns the node's time in ms, except that between Freeze and Thaw it returns the frozen
// time.
func (n *Node) Instant() int64 { return n.local.Limiter.Budget.Instant(n.local.Now()) }

// Ahead returns by how many ms Now is ahead of the machine's clock.
func (n *Node) Ahead() int64 { return n.local.Ahead() }

// offsetNote is the note in the data files that stores the offset of the cluster's shared clock
// from the machine's clock, in ms.
const offsetNote = "clock"

// commonAhead returns by how many ms the node's clock is ahead of real time, for converting the
// times that clients on different hosts compare. It is 0 if a peer's machine clock agrees with the
// shared clock, and otherwise the offset from this machine's clock.
func (n *Node) commonAhead() int64 {
	ahead := n.local.Ahead()
	if ahead != 0 && n.local.Time.IsDetached() && n.orderedEndpoint().mesh.MemberList().ConfirmsClock() {
		return 0
	}
	return ahead
}

// receiveClock handles a peer's clock reading (mesh.Config.HeardClock). It rewinds future stamps at
// once, before the link can make this node the primary.
func (n *Node) receiveClock(ms int64) {
	n.local.Time.Steady.Heard(ms)
	if n.local.Time.IsDetached() {
		n.rewind()
	}
}

// followClock adjusts the shared clock to the primary's time, allowing for the round trip and for
// how long the message was unread. It implements replication.Host.PrimaryClock.
func (e *endpoint) followClock(ms int64, unread time.Duration) {
	trip := e.mesh.MemberList().LastTrip(e.replicator.View().Epoch().Process)
	e.n.local.Time.Follow(time.UnixMilli(ms), trip+unread)
}

// resumeClock restores the shared clock's offset from the data files, unless the clock is already
// synchronized with a primary.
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

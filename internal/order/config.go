// SPDX-License-Identifier: Apache-2.0

package order

import (
	"log/slog"
	"time"

	"lateral/cache"
)

// Config is the mesh as an Order uses it. All fields but Atomic are required. The functions must not block, and
// may be called under the locks of the Order.
type Config struct {
	ID   func() cache.NodeID // of this member, which changes when it rejoins
	Node cache.NodeID
	Name string

	Silence     time.Duration // after which a link with a claimant is ended
	LinkTimeout time.Duration

	Now    func() time.Time  // the clock of lifetimes
	Logged func() uint64     // the end of this member's log
	Mark   func(mark string) // appends a mark to the log, without waking its readers
	Flush  func()            // wakes them
	// Overdue is called again and again while a change waits for some peers. They are to be excluded
	// when their time is over.
	Overdue func(change uint64, waited time.Duration, late []Peer)
	// Lacking is called when the result of Order.Lacking has changed.
	Lacking func()
	// Merging is called before the first change of a member that has had another primary since a time.
	Merging func(with string, began time.Time)
	// Atomic is called at the beginning and the end of each group, of this member or another. It may be nil.
	Atomic func(open bool)

	Logger *slog.Logger
}

// A Peer is the mesh's record of another member, which outlasts links. No method blocks.
type Peer interface {
	ID() cache.NodeID
	Node() cache.NodeID
	Name() string
	Progress() Progress
	// Ended reports whether its process is known to have ended, or has said goodbye.
	Ended() bool
	// Reached returns when a dial to it last connected, or the zero time if no link has come of that.
	Reached() time.Time
	// Compare starts a comparison of all regions. done reports whether that is complete.
	Compare() (done func() bool)
	// Relay sends the peer's log, from a change on, over the link with another member.
	Relay(to Link, from uint64)
	// Release ends the holding back of synced elements that the peer has written: with all, of every
	// one and for good, and otherwise of those that have waited for too long.
	Release(all bool)
}

// Progress says how far this member and a peer have read each other's logs.
type Progress struct {
	Received uint64 // the last change of its log that has arrived or was skipped
	Intact   uint64 // the same, but not beyond a gap that no comparison has repaired yet
	Gaps     uint64 // how often changes were skipped
	Kept     uint64 // the first change that Relay can send

	Awaited bool   // it may answer reads, so writes wait for it
	Acked   uint64 // the last change of this member's log up to which it has all
}

// A Link is one connection with a peer. No method blocks.
type Link interface {
	// Send queues a message, which it does not keep. Small ones stay in order, and are sent before
	// any later acknowledgement. With now the caller may write it to the socket.
	Send(message []byte, now bool)
	// Idle reports whether all messages have been written.
	Idle() bool
	// Silence returns for how long a read of the connection has been waiting.
	Silence() time.Duration
	Abandon(why error)
}

// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"log/slog"
	"time"

	"lateral/cache"
	"lateral/internal/base/role"
	"lateral/internal/db/replication/partial"
	"lateral/internal/db/replication/replica"
	"lateral/internal/db/replication/view"
	"lateral/internal/storage/changelog"
)

// Config is the mesh as an Order uses it. All fields but Atomic are required. The functions must not block, and
// may be called under the locks of the Order.
type Config struct {
	Node cache.NodeID
	Name string

	Silence     time.Duration // after which a link with the primary is ended
	LinkTimeout time.Duration

	Now func() time.Time // the clock of lifetimes
	// Atomic is called at the beginning and the end of each group, of this member or another. It may be nil.
	Atomic func(open bool)

	// ViewsBegin is called when this member has its first view.
	ViewsBegin func()
	// Refusal names a linked member that is too old to take part, and the ways to upgrade it, or returns "". It may be nil.
	Refusal func() string

	Logger *slog.Logger
}

// A Peer is the mesh's record of another member, which outlasts links. No method blocks.
type Peer interface {
	ID() cache.NodeID
	Node() cache.NodeID
	Name() string
	// Ended reports whether its process is known to have ended, or has said goodbye.
	Ended() bool
	// Reached returns when a dial to it last connected, or the zero time if no link has come of that.
	Reached() time.Time
}

// A Link is one connection with a peer. No method blocks.
type Link interface {
	// Send queues a message, which it does not keep. Small ones stay in order, and are sent before
	// any later acknowledgement. With now the caller may write it to the socket.
	Send(message []byte, now bool)
	// Hold is Send for a message that may wait for the next Flush or Wake.
	Hold(message []byte)
	// SendLong queues a message that others may overtake, and keeps both its parts.
	SendLong(head, body []byte)
	// Idle reports whether all messages have been written.
	Idle() bool
	// Silence returns for how long a read of the connection has been waiting.
	Silence() time.Duration
	// PacketCounts returns how many packets this end has sent, and how many of them were lost. Both are 0 if unknown.
	PacketCounts() (sent, lost uint32)
	NewAlarm(ring func()) Alarm
	Abandon(why error)
	// SetRole limits what the peer may ask, and what it is sent.
	SetRole(role.Role)

	// Addrs returns where the peer may be dialled, and LocalIP the address of this end.
	Addrs() []string
	LocalIP() string
	// Wake has Order.SendLog called.
	Wake()
	// Flush is Wake for a caller that does not hold core.mu, and may call SendLog and write to the socket itself.
	Flush()
	// Bulk returns a writer of frames of the log. flush may wait for the link, and without all it may keep a few.
	Bulk(ctx context.Context) (emit replica.Emit, flush func(all bool) error)
}

// An Alarm is a rawsock.Alarm: a timer that wakes no thread unless it fires.
type Alarm interface {
	Set(after time.Duration)
	Clear()
	Close()
}

// A Host is the node as an Order uses it.
type Host struct {
	Name               string
	Witness, Ephemeral bool
	TakeoverAfter      time.Duration // negative: never
	TakeoverAtStart    bool          // see view.Config
	MaxRestartWait     time.Duration // likewise
	Discovery          time.Duration // likewise
	AckTimeout         time.Duration // a copy may take that long for every write, and half a lease for some

	Copy    Copy
	Light   partial.Store  // nil unless the host is light; Copy then stays unused
	Records *changelog.Log // empty, and for the order alone
	Files   Files          // nil unless the copy is kept in files
	Merged  bool           // without a view: the files are from a time with another mode, in which the peers got their changes

	Record []byte                    // what Save has stored last; nil at the first start
	Save   func(record []byte) error // nil without a state directory

	// These must not block.
	HasIP       func(ip string) bool
	Resolved    func() []string // the IP addresses that the platform gives for all hosts, this one among them; may be nil
	FilesLag    func() bool     // may be nil
	MayFound    func() bool
	MayGrant    func() bool   // every change of the copy passes the log; may be nil
	Awaits      func() string // why no view may be founded yet, or ""; may be nil
	Spare       func() int64  // bytes that the log may take beyond its limit; may be nil
	Room        func() Room
	PeerRoom    func(least Room) // is given the least values of the other current copies, again and again; may be nil
	WorkRoom    func() int64     // the memory that one command may take on this host, or 0 without a limit; may be nil
	LacksRoom   func() bool      // see Order.LacksRoom; may be nil
	CommonAhead func() int64     // see Order.CommonAhead; may be nil
	// PrimaryClock is given the time of the primary that this host follows. unread is how long that heartbeat may have
	// waited here for a processor, which must not pass for a clock that is ahead.
	PrimaryClock func(ms int64, unread time.Duration)
	Stall        func() time.Duration // only in simulations: for how long the process would not run from now on
	Leads        func(company bool)   // is called again and again on the primary; may be nil
}

// Room is the memory that a host has for its copy.
type Room struct {
	Bytes    int64 // as Copy.Size counts; 0 is no limit
	Headroom int64 // what commands may take beyond Bytes while they run
	TooSmall bool  // the host has lost a part of it, and is not to count as a copy any more
}

// A SplitBrain describes a history that has given way to another.
type SplitBrain = view.SplitBrain

// A Copy is the ordered regions of this host.
type Copy interface {
	// Apply and Restore are those of replica.Target. Apply and Clear are called under the gate.
	Apply(changes []replica.Change) error
	Restore(kind byte, c *cache.Change) error
	Clear()

	// Keys and Size must not block. Size is what a follower passes to Fits.
	Keys() int
	Size() int64
	// Limit gives the primary the smallest Room of the other current copies, or 0. It must not block.
	Limit(bytes int64, host string)
	Export(to *replica.FullSync) error

	// Regions returns their names, and must not block.
	Regions() []string
	// Snapshot is called under the gate. It fixes the content of a region, and calls also at that moment. sum must then be
	// called, once, and leaves out what has expired by now. It is nil if the copy may rightly differ from others.
	Snapshot(region string, now int64, also func()) (sum func() Sum)

	// Prepare, Admit and EffectCost guard this host's memory before a write is applied; see replica.Target.
	Prepare(size int)
	Admit(size int) error
	EffectCost(c cache.Change) int
	// CheckGrowth fails if the data has grown too far beyond this host's limit. It may wait for the collector.
	CheckGrowth() error

	// A refill has the steps Fits, SetAside after a fork, Clear, BeginFullSync, Restore and Apply, and Filled.
	Fits(size int64) error
	SetAside(SplitBrain) error
	BeginFullSync()
	Filled(context.Context)
}

// Files is a persist.Store.
type Files interface {
	Mark(mark []byte)
	WriteOut()
	WriteOutHere()
	Sync(context.Context) error
}

// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"log/slog"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db/replication/partial"
	"lateral/internal/db/replication/replica"
	"lateral/internal/db/replication/view"
	"lateral/internal/storage/changelog"
)

// Config holds what a Replicator needs from the mesh. All fields are required unless they say
// otherwise. The functions must not block, and may be called under the Replicator's locks.
type Config struct {
	Node cache.NodeID
	Name string

	// Silence is how long a link to the primary may go without a frame before it is closed. It is
	// also the length of the longest lease. The usual lease is shorter; see down_after.go.
	Silence     time.Duration
	LinkTimeout time.Duration

	Now func() time.Time // the clock by which keys expire
	// Atomic is called at the beginning and the end of each atomic group of changes, whether this
	// host writes the group or applies it from the log. It may be nil.
	Atomic func(open bool)

	// Running is called after each reconcile pass, with the longest time until the next pass. It may be nil.
	Running func(next time.Duration)
	// ViewsBegin is called when this host gets its first view.
	ViewsBegin func()
	// Refusal returns the message with which the mesh has just refused a peer that is too old, or "".
	Refusal func() string
	// HangUps watches the clients of calls. It may be nil if no call names a client.
	HangUps HangUps

	Logger *slog.Logger
}

// A Peer is the mesh's record of another member. It outlives individual links. No method blocks.
type Peer interface {
	ID() cache.NodeID
	Node() cache.NodeID
	Name() string
	// Ended reports whether the peer's process is known to have exited, or has announced its
	// shutdown.
	Ended() bool
	// LastConnected returns when a dial to the peer last connected, or the zero time if that connection
	// did not lead to a link.
	LastConnected() time.Time
}

// A Link is one connection to a peer. No method blocks.
type Link interface {
	// Send queues a message, and does not retain the slice. Small messages stay in order, and are
	// sent before any later acknowledgement. If now is true, Send may write to the socket on the
	// caller's goroutine.
	Send(message []byte, now bool)
	// Hold queues a message that may be held back until the next Flush or Wake. It does not retain
	// the slice.
	Hold(message []byte)
	// SendLong queues a large message, which later messages may overtake. It retains head and body.
	SendLong(head, body []byte)
	// Idle reports whether all messages have been written.
	Idle() bool
	// Silence returns how long the current read from the connection has been waiting for data.
	Silence() time.Duration
	// PacketCounts returns how many packets this end has sent, and how many of them were lost. Both are 0 if unknown.
	PacketCounts() (sent, lost uint32)
	NewAlarm(ring func()) Alarm
	// Abandon closes the link for the given reason.
	Abandon(why error)
	// SetRole limits what the peer may request, and what it is sent.
	SetRole(cache.PeerRole)

	// Addrs returns the addresses at which the peer can be dialed.
	Addrs() []string
	// LocalIP returns the IP address of this end of the connection.
	LocalIP() string
	// Wake makes the link's write loop call Lead.SendLog and send the queued messages.
	Wake()
	// Flush sends the due log records and the queued messages. It may call Lead.SendLog and write
	// to the socket on the caller's goroutine, so the caller must not hold core.mu.
	Flush()
	// Bulk returns the functions that send the frames of a full sync. emit buffers a frame. flush
	// sends the buffer, and may wait for the link; unless all is true, it may leave a small amount
	// buffered.
	Bulk(ctx context.Context) (emit replica.Emit, flush func(all bool) error)
}

// An Alarm is a timer that wakes no thread unless it fires. rawsock.Alarm implements it.
type Alarm interface {
	Set(after time.Duration)
	Clear()
	Close()
}

// A Host holds what a Replicator needs from the node that it runs in: settings, data, files and
// callbacks.
type Host struct {
	Name               string
	Witness, Ephemeral bool
	// HasOwnLinkTimeout means that a file sets LinkTimeout. This host then uses Config.Silence instead of
	// DefaultDownAfter.
	HasOwnLinkTimeout bool
	MaxRestartWait    time.Duration // how long a restarted host waits for missing hosts
	Discovery         time.Duration // how long the other hosts may need to find a host that has started
	// AckTimeout is how long a replica may regularly take to acknowledge a write. An occasional
	// write may take half of Config.Silence.
	AckTimeout time.Duration

	Copy Copy
	// Light is the key cache of a light host, which does not use Copy. It is nil on other hosts.
	Light   partial.Store
	Records *changelog.Log // storage for the log; must be empty, and used by nothing else
	Files   Files          // nil unless the data is persisted
	// Merged means that the files were written while the regions had another mode, such as
	// Mode=replicate, in which the peers received this host's changes. It matters only before the
	// first view.
	Merged bool

	// Record holds the host's stored identity, view and vote, as last passed to Save. It is nil at
	// the first start.
	Record []byte
	Save   func(record []byte) error // stores Record on disk; nil without a state directory

	// The following functions must not block. HasIP reports whether this machine has an IP address.
	HasIP func(ip string) bool
	// Resolved returns the IP addresses behind the DNS name that covers all hosts, including this
	// one, as for Kubernetes pods. It may be nil.
	Resolved func() []string
	Disk     func() DiskStatus // nil unless the data is persisted
	// MayFound reports whether this host may create the first view of a new cluster.
	MayFound func() bool
	// MayGrant reports whether every change to the data goes through the log, so that light hosts
	// may cache keys. It may be nil.
	MayGrant func() bool
	Awaits   func() string // returns why the first view may not be created yet, or ""; may be nil
	Spare    func() int64  // returns how many bytes the log may use beyond its limit; may be nil
	Room     func() Room
	// PeerRoom is called repeatedly with the smallest memory limits among the other in-sync hosts.
	// It may be nil.
	PeerRoom func(least Room)
	// WorkRoom returns the memory that one command may use on this host, or 0 for no limit. It may
	// be nil.
	WorkRoom func() int64
	// LacksRoom reports whether this replica has too little memory for its data. It may be nil.
	LacksRoom func() bool
	// CommonAhead returns how many ms the cluster's shared clock is ahead of real time. It may be
	// nil.
	CommonAhead func() int64
	// PrimaryClock receives the time on the primary's clock, in ms since 1970. unread is how long
	// the heartbeat with that time may have waited here for a CPU. That delay must not be mistaken
	// for a local clock that is ahead.
	PrimaryClock func(ms int64, unread time.Duration)
	// Stall is set only in simulations. It returns how long the process is going to be stalled.
	Stall func() time.Duration
	// Leads is called repeatedly while this host is the primary. Its argument says whether the view
	// has other hosts. It may be nil.
	Leads func(company bool)
}

// Room describes the memory that a host has for its data.
type Room struct {
	Bytes    int64 // the limit, counted like Copy.Size; 0 means no limit
	Headroom int64 // what running commands may use beyond Bytes
	// TooSmall means that the limit has dropped below the size of the data, so the host must no
	// longer count as a replica.
	TooSmall bool
}

// A Copy is this host's copy of the data: all its databases.
type Copy interface {
	// Apply and Restore store changes from the log and from a full sync; see replica.Target. Apply
	// and Clear are called under the command lock.
	Apply(changes []replica.Change) error
	Restore(kind byte, c *cache.Change) error
	Clear()

	// Keys returns the number of keys, and Size the size of the data, which a replica passes to
	// Fits before a full sync. Neither may block.
	Keys() int
	Size() int64
	// Limit tells the primary's data store the smallest memory limit among the in-sync replicas, or
	// 0, and the name of that replica. It must not block.
	Limit(bytes int64, host string)
	// Export sends all keys for a full sync.
	Export(to *replica.FullSync) error

	// Regions returns the names of all regions. It must not block.
	Regions() []string
	// Snapshot captures the content of a region, and calls the given function at the same moment.
	// It is called under the command lock. The caller must then call sum exactly once; the checksum
	// leaves out the keys that have expired at the given time. sum is nil if this host's data may
	// legitimately differ from that of other hosts. sum calls pause between small steps.
	Snapshot(region string, now int64, also func()) (sum func(pause func()) Sum)

	// Prepare, Admit and EffectCost guard this host's memory before a write is applied; see replica.Target.
	Prepare(size int)
	Admit(size int) error
	EffectCost(c cache.Change) int
	// CheckGrowth fails if the data has grown too far beyond this host's limit. It may wait for the collector.
	CheckGrowth() error

	// A replica calls these methods for a full sync, in this order: Fits, SetAside (only if the
	// cluster may lack some of this host's writes, to save them), Clear, BeginFullSync, Restore and
	// Apply, and finally Filled.
	Fits(size int64) error
	SetAside(view.Discard) error
	BeginFullSync()
	Filled(context.Context)

	// A rewind is a full sync of a few keys. If CanRewind allows it, the replica calls BeginRewind instead of
	// Fits and Clear, under the command lock. The primary calls ExportKeys instead of Export.
	CanRewind() bool
	BeginRewind(keys []replica.Key)
	ExportKeys(to *replica.FullSync, keys []replica.Key) error
}

// Files is the on-disk storage of the data. persist.Store implements it.
type Files interface {
	Mark(mark []byte)
	WriteOut()
	WriteOutHere()
	Sync(context.Context) error
	AfterSync(done func())
	Unsynced() (durable, relaxed bool)
}

// A DiskStatus says whether the files keep up with the writes; see persist.Status.
type DiskStatus struct {
	Behind           time.Duration
	Lagging, Failing bool
	Unmounted        bool
}

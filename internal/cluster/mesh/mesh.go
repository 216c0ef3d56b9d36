// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/netconn"
	"lateral/internal/storage/changelog"
)

// Logged returns the number of the last change in this endpoint's log.
func (m *Mesh) Logged() uint64 { return m.c.Log.Next() - 1 }

// AnswerTimeout is how long a client may have to wait for a silent peer: 2 s by default.
func (c *Config) AnswerTimeout() time.Duration { return c.LinkTimeout * 2 / 5 }

func (m *Mesh) isClosing() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.closing
}

func (n *memberInfoCache) get(id cache.NodeID) (memberInfo, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	s, ok := n.byID[id]
	return s, ok
}

// memberInfoCache stores the names and addresses of members, as reported by peers. They are stored
// here once, so that each peer's list of links needs to hold only IDs.
type memberInfoCache struct {
	mu   sync.Mutex // guards what follows
	byID map[cache.NodeID]memberInfo
}

// rowChanged schedules a report of this node's links to its peers.
func (m *Mesh) rowChanged() { sleep.Wake(m.rowPoke) }

// Append appends a change to the log, from which every link sends it. It does not retain c.
func (m *Mesh) Append(c *cache.Change) {
	m.samples.maybeSample(m.c.Log.Next)
	number := m.c.Log.Append(c)
	if mayBeLarge(c) {
		m.catalog.large.note(c.Region, largeChange{number, m.c.Now().UnixMilli()})
	}
}

// Reserve prepares the log for a large change; see changelog.Log.Reserve.
func (m *Mesh) Reserve(bytes int) { m.c.Log.Reserve(bytes) }

// Tell wakes the links to send changes that were appended with cache.Change.More set.
func (m *Mesh) Tell() { m.c.Log.Tell() }

// A Region is the interface through which the mesh accesses a region of this endpoint.
type Region interface {
	converge.Replica
	Name() string
	Mode() coherence.Mode
	Apply(now int64, c cache.Command) (cache.Reply, error)
	Get(now int64, key string) (cache.Element, bool)
	Warm(keys []string) // prefetches keys that are about to be applied
	Attributes() *cache.Attributes
	// Digest returns nil unless the region is replicated. A database computes its digest on demand,
	// by scanning its keys.
	Digest() *converge.Digest
	// Empty reports whether a replicated region holds nothing that its digest would include. It
	// takes no shard lock.
	Empty() bool
	// Gap is called when removals by peers may have been missed, so that the region's elements may
	// be stale. It returns the number of elements that it dropped.
	Gap() int
}

// A Peer is another endpoint, as discovery and the mesh describe it to each other.
type Peer struct {
	ID, Node                cache.NodeID // ID is 0 while only an address is known
	Host, Service, Endpoint string
	PID                     int
	Addrs                   []string // "host:port" to dial, most promising first
	Receive                 bool     // false if the peer has no listener, or is a light peer
	Heard                   time.Time
	Source                  string
	Stale                   bool
	Listed                  bool // its address is from the configuration or DNS
	// Self is set if one of its reported addresses leads to this node, and was left out of Addrs.
	Self bool
}

// A Directory tracks which peers this endpoint should be linked with. Package discovery provides
// the implementation.
type Directory interface {
	Peers() []Peer
	Peer(id cache.NodeID) (Peer, bool)
	Changed() <-chan struct{}
	Learn(p Peer)                      // reports a peer that is known from its hello or from another peer
	Bind(addr string, id cache.NodeID) // dialling addr led to id
	Linked(id cache.NodeID, up bool)   // a link came up or went down
	Left(id cache.NodeID)              // the member said goodbye
	Ended(id cache.NodeID)             // the member's process has exited without a goodbye
	NextRedial() (addr string)         // returns the next configured address to dial again, or ""
	// Retract reports that no peer mentions the member any more. The member is dropped if it was
	// known only through peers.
	Retract(id cache.NodeID)
	Unreachable(addr string, reason error) // a dial failed
}

// Config configures a Mesh. Zero durations take the defaults.
type Config struct {
	ID, Node                cache.NodeID
	Cluster, Group          string
	Host, Service, Endpoint string
	PID                     int
	Advertise               string
	Receive                 bool
	// LightPeer is set on a light host whose regions are all databases (member_light_peer.go). Such
	// a node has Receive=false, but still has a Listener.
	LightPeer bool
	Siblings  []cache.Sibling // the process's other endpoints
	// Settings is compared with the peers' settings; if nil, only region modes are compared.
	Settings *cache.EndpointSettings

	Listener net.Listener // nil if Receive is false, except on a light peer
	Dial     func(ctx context.Context, addr string) (net.Conn, error)
	Log      *changelog.Log
	// Clock assigns the versions of changes. If it is nil, the mesh cannot tell when all members
	// have a removal, and tombstones are kept for the full retention period.
	Clock Clock

	Directory Directory
	Regions   func() []Region // the regions of this endpoint
	// Region looks up a region, creating it if jcs.default assigns it to this endpoint.
	Region func(name string) (Region, bool)

	// Offered is called for each region in a peer's hello before the link is used. It reports
	// whether it created the region on this endpoint. It may be nil.
	Offered func(region string) bool

	// Started is the time from which leases are counted, shared by all endpoints of a process; zero
	// means now.
	Started time.Time

	Heartbeat   time.Duration // interval between heartbeats; default 1 s
	LinkTimeout time.Duration // silence after which a link is dead; default 5 s
	// OpenTimeout is the timeout for connecting, and for the hellos (JCS: OpenTimeOut); default 2
	// s.
	OpenTimeout time.Duration
	// DialGrace is how long the larger ID waits for the smaller to dial; default 300 ms; negative
	// disables the wait.
	DialGrace time.Duration
	// A peer whose clock is more than MaxSkew ahead is refused. 0 disables the check.
	MaxSkew time.Duration

	Now func() time.Time // the wall clock, for versions, TTLs and heartbeats; nil means time.Now
	// HeardClock is called with the time on a peer's clock (ms since 1970), even if the peer
	// is refused; may be nil.
	HeardClock func(ms int64)
	Shared     SharedClock // the cluster-wide clock; nil if the node replicates no databases
	// Message is called with messages that peers publish to the clients of this node; it must
	// not block. nil: messages are dropped.
	Message func(from cache.NodeID, channel, message string)

	// Persists says that the node keeps regions in files.
	Persists    bool
	Rotates     bool        // package rotation is registered, and unencrypted links are not allowed
	SecretStore SecretStore // "" unless Rotates is set

	Logger *slog.Logger

	// Linking is called after the handshake and before the link is used. forgot says, by region,
	// how recent the removals are that the peer no longer has a record of. The LinkHistory says
	// whether there were earlier links with the peer. Linking may write to disk, and may be nil.
	Linking func(forgot map[string]Forgotten, m LinkHistory)
	// NewID generates a new ID for this endpoint after other members have declared it dead. If
	// NewID is nil, the endpoint does not rejoin and stays refused. Rejoined is called when all
	// links have closed, just before the new ID is used.
	NewID    func() cache.NodeID
	Rejoined func(id cache.NodeID, was Absence)

	// Guard authenticates accepted connections, whereas Dial authenticates dialled connections. If
	// Guard is nil, connections are not encrypted, and only Admit limits the clients.
	Guard Guard
	// Admit returns an error if the node at an address may not open a link without TLS. It may be nil.
	Admit func(from netip.Addr) error
	// AllowPlain accepts connections without TLS although there is a Guard.
	AllowPlain bool
	// Rejected is called when a member refuses this node because this node has no cluster secret.
	// It may be nil.
	Rejected func(addr netip.Addr, why error)
	// Refused is called when the hellos of a dial have shown that the two sides cannot link; may be nil.
	Refused func(addr string)
	// Refuse is called with the address and the reason when a connection fails to
	// authenticate.
	Refuse func(addr netip.Addr, why error)

	// Question is the probe that a dialler sends to find out whether a member listens at an
	// address. The reply is Magic. Question must be longer than Magic.
	Question string

	// Keys returns the number of keys, as the reply to netconn.KeysQuestion. If Keys is nil, the
	// question is refused.
	Keys func() int64

	// Other serves connections that do not start with Magic, or that send nothing for OpenTimeout.
	// head holds the bytes already read. Other returns when it has finished with the connection. If
	// Other is nil, these connections are refused.
	Other func(ctx context.Context, conn net.Conn, head []byte)

	// Followed reports whether the log has readers other than mesh peers, in which case the log is
	// not trimmed. If Followed is nil, there are no such readers.
	Followed func() bool
}

// IdentifiedListener is implemented by a net.Listener that has a listener ID. At most one listener
// with a given ID is open at a time, across all hosts. An empty ID means unknown.
type IdentifiedListener interface{ ListenerID() string }

// A Guard secures an accepted connection before anything else is sent on it, within the
// connection's deadline. Its errors are shown to operators.
type Guard interface {
	Server(ctx context.Context, raw net.Conn) (net.Conn, error)
}

// A Mesh manages one endpoint's links to all other endpoints of its group. It acts as the lateral
// auxiliary of the regions bound to the endpoint. It works only while Run is running.
type Mesh struct {
	c          Config
	self       identity // ID is left unset, because a rejoin changes it
	memberList MemberList

	// On holds the events that protocols subscribe to before Run.
	On           Events
	frames       frameTable
	linkStates   []func(*Link) any   // see PerLink
	memberStates []func(*Member) any // see PerMember
	tasks        []func(context.Context) error

	mu          sync.Mutex // guards what follows; not held while waiting for a link
	closing     bool
	switchingID bool // set while a rejoin replaces the ID; no link is adopted meanwhile
	// the highest Absence.Acked that the pending rejoin may report; 0 if there is no limit
	rejoinAckedLimit uint64
	// ackedByDropped is the highest change of our log acknowledged by a member whose record has
	// been dropped.
	ackedByDropped uint64
	// trimmedUnackedTime is the result of ackedTimeLocked, saved just before the log dropped
	// changes that no peer had acknowledged.
	trimmedUnackedTime uint64
	joined             time.Time // when the current ID replaced an earlier one; zero for the first ID

	// clockAgreedAt is the wall clock minus Mesh.Age, in ms, when a peer's clock last agreed with
	// ours. That difference changes only if the wall clock is stepped, which is how ClockAgreed
	// detects a step.
	clockAgreedAt atomic.Int64
	allAhead      atomic.Bool // the clocks of all members were ahead; see WithdrawStable
	rejoining     atomic.Bool

	silences   silences
	lastTooOld atomic.Pointer[tooOldRefusal]

	layer Layer

	dials          atomic.Uint64
	rowPoke        chan struct{} // signals that this node's links have changed, and peers must be told
	row            ownRow
	memberInfos    memberInfoCache
	frontier       *converge.Frontier
	unmetCheckedAt atomic.Int64 // Mesh.Age, in ns, when awaitUnmet last ran
	apart          atomic.Bool  // there is a member that this node was never linked with
	ackNotifier    Notifier
	catalog        Catalog
	dialer         Dialer
	samples        latencySampler
	pauses         PauseDetector
	monitored      atomic.Bool   // Vitals has been called
	pausePoke      chan struct{} // wakes watchPauses
	leases         Leases
	repairs        Repairs
	counters       counters
	// halfOpen holds the accepted connections that are not links yet; after a valid hello they can
	// no longer be evicted.
	halfOpen   netconn.Set[net.Conn]
	handshakes handshakeLimiter // limits TLS handshakes per address
	logLimiter *rate.Limiter    // limits the log lines that peers, even unauthenticated ones, can cause
	group      *errgroup.Group
	work       context.Context // the context of group; set by Run
}

// counters holds the endpoint's link statistics, which Status reports.
type counters struct {
	dialled, accepted, refused, bad, duplicates, gaps, resumes, fallen atomic.Int64
	framesIn, bytesIn, bytesOut                                        atomic.Int64
	unapplied                                                          atomic.Int64
	skewed, fragmentBytesIn                                            atomic.Int64
	messagesOut, messagesIn, messagesDropped                           atomic.Int64
}

// ID returns the current id of this endpoint.
func (m *Mesh) ID() cache.NodeID { return m.memberList.self() }

// MemberList returns the records of the other members.
func (m *Mesh) MemberList() *MemberList { return &m.memberList }

// Config returns the configuration with its defaults. It must not be changed.
func (m *Mesh) Config() *Config { return &m.c }

// Age is the time since Config.Started by the monotonic clock.
func (m *Mesh) Age() time.Duration { return time.Since(m.c.Started) }

// ExistingRegion returns the named region if it exists on this endpoint, or nil. It never creates a region.
func (m *Mesh) ExistingRegion(name string) Region {
	for _, r := range m.c.Regions() {
		if r.Name() == name {
			return r
		}
	}
	return nil
}

// Frontier returns the frontier, which tracks the member set and each member's replication
// progress.
func (m *Mesh) Frontier() *converge.Frontier { return m.frontier }

// Acknowledgements returns the notifier that fires when a peer acknowledges changes, or a link
// comes up or goes down.
func (m *Mesh) Acknowledgements() *Notifier { return &m.ackNotifier }

// Dialer returns the endpoint's dialer.
func (m *Mesh) Dialer() *Dialer { return &m.dialer }

// FragmentBytes returns how many bytes of large frames and bursts have arrived on all links.
func (m *Mesh) FragmentBytes() uint64 { return uint64(m.counters.fragmentBytesIn.Load()) }

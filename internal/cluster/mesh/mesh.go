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

	"lateral/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/netconn"
	"lateral/internal/storage/changelog"
)

// Logged returns the number of the last change in this endpoint's log.
func (m *Mesh) Logged() uint64 { return m.c.logged() }

// AnswerTimeout is how long a client may have to wait for a silent peer: 2 s by default.
func (c *Config) AnswerTimeout() time.Duration { return c.LinkTimeout * 2 / 5 }

func (c *Config) logged() uint64 { return c.Log.Next() - 1 }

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

// memberInfoCache are the details of members as sent by peers, stored once: each of the N rows holds ids
// only.
type memberInfoCache struct {
	mu   sync.Mutex // guards what follows
	byID map[cache.NodeID]memberInfo
}

// rowChanged schedules sending this node's row.
func (m *Mesh) rowChanged() { sleep.Wake(m.rowPoke) }

// Note appends a change to the log, from which every link sends it.
func (m *Mesh) Note(c cache.Change) {
	m.Append(&c)
}

// Append is Note without a copy of the change, of which it keeps nothing.
func (m *Mesh) Append(c *cache.Change) {
	m.samples.maybeSample(m.c.Log.Next)
	number := m.c.Log.Append(c)
	if mayBeLarge(c) {
		m.supervisor.large.note(c.Region, largeChange{number, m.c.Now().UnixMilli()})
	}
}

// Reserve prepares the log for a large change; see changelog.Log.Reserve.
func (m *Mesh) Reserve(bytes int) { m.c.Log.Reserve(bytes) }

// Tell sends changes that were noted with more to follow (cache.Change.More).
func (m *Mesh) Tell() { m.c.Log.Tell() }

// A Region is what the mesh uses of a region of this endpoint.
type Region interface {
	converge.Replica
	Name() string
	Mode() coherence.Mode
	Apply(now int64, c cache.Command) (cache.Reply, error)
	Get(now int64, key string) (cache.Element, bool)
	Warm(keys []string) // prefetches keys that are about to be applied
	Attributes() *cache.Attributes
	// Digest is nil unless the region is replicated. An ordered region makes it on demand, by a pass over its keys.
	Digest() *converge.Digest
	// Empty reports whether a replicated region has nothing that a digest would count. It takes no lock of a shard.
	Empty() bool
	// Gap is called when removals by peers may have been missed, so that the elements held may
	// be stale. It returns how many it dropped.
	Gap() int
}

// A Peer is another endpoint, as discovery and the mesh describe it to each other.
type Peer struct {
	ID, Node                cache.NodeID // ID is 0 while only an address is known
	Host, Service, Endpoint string
	PID                     int
	Addrs                   []string // "host:port" to dial, most promising first
	Receive                 bool     // false: it has no listener, or is a spoke
	Heard                   time.Time
	Source                  string
	Stale                   bool
	Listed                  bool // its address is from the configuration or DNS
	Self                    bool // one of its reported addresses leads to this node, and is not among Addrs
}

// A Directory knows which peers should be linked. Package discovery has one.
type Directory interface {
	Peers() []Peer
	Peer(id cache.NodeID) (Peer, bool)
	Changed() <-chan struct{}
	Learn(p Peer)                          // reports a peer from a hello or another peer's row
	Bind(addr string, id cache.NodeID)     // dialling addr led to id
	Linked(id cache.NodeID, up bool)       // a link came up or went down
	Left(id cache.NodeID)                  // it said goodbye
	Ended(id cache.NodeID)                 // its process has ended without a goodbye
	Again() (addr string)                  // the next configured address to look at once more; "": none
	Retract(id cache.NodeID)               // no peer's row has it any more: it is dropped if only rows reported it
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
	LightPeer               bool            // see spoke.go; Receive is false then, but there is a Listener
	Siblings                []cache.Sibling // the process's other endpoints
	Settings                *Settings       // compared with those of peers; nil: only modes are

	Listener net.Listener // nil with Receive=false
	Dial     func(ctx context.Context, addr string) (net.Conn, error)
	Log      *changelog.Log
	Clock    Clock // nil: the stable time is unknown, and tombstones are kept for the full retention

	Directory Directory
	Regions   func() []Region                  // the regions of this endpoint
	Region    func(name string) (Region, bool) // creates one from jcs.default if that assigns it to this endpoint

	// Offered is called with each region of a peer's hello before the link is used, and reports
	// whether it has created the region. It may be nil.
	Offered func(region string) bool

	Started time.Time // the time from which leases are counted, the same for all endpoints of a process; zero: now

	Heartbeat   time.Duration // 1 s
	LinkTimeout time.Duration // 5 s: silence after which a link is dead
	OpenTimeout time.Duration // 2 s: connect and hello (JCS: OpenTimeOut)
	DialGrace   time.Duration // 300 ms: how long the larger id waits for the smaller to dial; < 0: not at all
	MaxSkew     time.Duration // 0: not checked. A peer whose clock is further ahead is refused

	Now func() time.Time // the wall clock, for versions, lifetimes and heartbeats; nil is time.Now
	// HeardClock is called with the time on a peer's clock (ms since 1970), even if the peer
	// is refused; may be nil.
	HeardClock func(ms int64)
	Shared     SharedClock // nil without an order
	// Message is called with messages that peers publish to the clients of this node; it must
	// not block. nil: messages are dropped.
	Message func(from cache.NodeID, channel, message string)
	// Exact names the exact regions. ExactMessage is handed their messages; it must not block.
	Exact        []string
	InForce      func() []string // those of Exact whose groups are in force (modes.go); may be nil
	ExactMessage func(region string, from cache.NodeID, message []byte) error

	// Persists says that the node keeps regions in files.
	Persists bool
	Rotates  bool // package rotation is registered, and Guard admits no plain link

	Logger *slog.Logger

	// Linking is called after the handshake and before the link is used, with what the peer
	// has no trace of any more in each region, and with the kind of meeting; it may write to a
	// disk. It may be nil.
	Linking func(forgot map[string]Forgotten, m Meeting)
	// NewID draws another ID for this endpoint when other members have taken it for dead.
	// Rejoined is called when all its links have ended and it is about to use the new ID. nil:
	// it stays refused.
	NewID    func() cache.NodeID
	Rejoined func(id cache.NodeID, was Absence)

	// Guard authenticates accepted connections; Dial does so for dialled ones. nil:
	// connections are not encrypted, and every client is accepted.
	Guard Guard
	// AllowPlain accepts connections without TLS although there is a Guard.
	AllowPlain bool
	// Rejected is called when a member refuses this node because it has no secret; may be nil.
	Rejected func(addr netip.Addr, why error)
	// Refused is called when the hellos of a dial have shown that the two sides cannot link; may be nil.
	Refused func(addr string)
	// MemoryChanged is called when a peer reports another Memory. It must not block, and may be nil.
	MemoryChanged func()
	// Refuse is called with the address and the reason when a connection fails to
	// authenticate.
	Refuse func(addr netip.Addr, why error)

	// Question is sent by a dialler that wants to know whether a member listens at an address;
	// the answer is Magic. It is longer than Magic.
	Question string

	// Keys answers netconn.KeysQuestion; nil refuses it.
	Keys func() int64

	// Other handles connections that open with something else than Magic, or that send nothing
	// for OpenTimeout; head is what was read already. It returns when it has finished with the
	// connection. nil refuses them.
	Other func(ctx context.Context, conn net.Conn, head []byte)

	// Followed reports whether there are other readers of the log than peers; it is not
	// trimmed then. nil: there are none.
	Followed func() bool
}

// IdentifiedListener is a Listener with a unique identity, its seat: of listeners with equal seats, only
// one is open at a time, on whatever host. "" is unknown.
type IdentifiedListener interface{ ListenerID() string }

// A Guard secures a connection before anything is sent on it, within the connection's
// deadline. Its errors are meant for people.
type Guard interface {
	Server(ctx context.Context, raw net.Conn) (net.Conn, error)
}

// A Mesh is one endpoint's links to all others of its group, and the lateral
// auxiliary of the regions bound to it. Run must be running.
type Mesh struct {
	c          Config
	self       identity // without ID
	memberList MemberList

	// On has the events that protocols subscribe to before Run.
	On           Events
	frames       frameTable
	linkStates   []func(*Link) any   // see PerLink
	memberStates []func(*Member) any // see PerMember
	tasks        []func(context.Context) error

	mu                 sync.Mutex // guards what follows; not held while waiting for a link
	closing            bool
	switchingID        bool      // see become
	rejoinAckedLimit   uint64    // see Rejoin
	ackedByDropped     uint64    // last change of ours acknowledged by a peer that has been dropped from peers
	trimmedUnackedTime uint64    // version time of the first change that no peer had when it left the log; see trim
	joined             time.Time // when this id replaced an earlier one; zero: it is the first

	clockAgreedAt atomic.Int64 // see ClockAgreed
	allAhead      atomic.Bool  // see WithdrawStable
	rejoining     atomic.Bool

	silences silences

	layer Layer

	dials          atomic.Uint64
	rowPoke        chan struct{} // our row has changed
	row            ownRow
	memberInfos    memberInfoCache
	frontier       *converge.Frontier
	unmetCheckedAt atomic.Int64 // Age at the last check for expected peers
	outdated       outdatedLinks
	legacyLinks    atomic.Int64 // linked peers without support for lifetimes apart from the value
	apart          atomic.Bool  // there is a member that this node was never linked with
	ackNotifier    Notifier
	supervisor     Supervisor
	dialer         Dialer
	samples        latencySampler
	leases         Leases
	repairs        Repairs
	counters       counters
	halfOpen       netconn.Set[net.Conn] // connections that are not links yet; kept after their hello
	handshakes     handshakeLimiter      // limits TLS handshakes per address
	logLimiter     *rate.Limiter         // of log lines that unauthenticated peers can cause
	group          *errgroup.Group
	work           context.Context // of group; set by Run
}

// counters of what links did; exported by Status.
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

// Held returns an existing region, or nil.
func (m *Mesh) Held(name string) Region { return m.c.held(name) }

func (c *Config) held(name string) Region {
	for _, r := range c.Regions() {
		if r.Name() == name {
			return r
		}
	}
	return nil
}

// Frontier returns the set of members, and how far each has come.
func (m *Mesh) Frontier() *converge.Frontier { return m.frontier }

// Acknowledgements returns the notifier for acknowledgements, and for links that come or go.
func (m *Mesh) Acknowledgements() *Notifier { return &m.ackNotifier }

// Dialer returns that of this endpoint.
func (m *Mesh) Dialer() *Dialer { return &m.dialer }

// Supervisor returns that of this endpoint.
func (m *Mesh) Supervisor() *Supervisor { return &m.supervisor }

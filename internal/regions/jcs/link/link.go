// SPDX-License-Identifier: Apache-2.0

package link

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
	"lateral/internal/cluster/jcs"
	"lateral/internal/storage/changelog"
)

const (
	maxInbound = 512 // connections from Java nodes; JCS clusters have a few dozen nodes
	maxPeers   = 512 // Java nodes that are dialled
	maxSkipped = 100 // consecutive invalid messages after which a connection is closed

	firstRedialDelay = 100 * time.Millisecond
	// maxRedialDelay caps the backoff between dials, so that a returning node is found soon.
	maxRedialDelay = 5 * time.Second
	probeTime      = 300 * time.Millisecond // a Lateral node answers within a round trip plus this time
	messageTime    = 2 * time.Minute        // default of Config.Message; enough for the largest message at 0.8 MB/s
)

// A Region is the part of a cache region that this package uses.
type Region interface {
	Name() string
	Apply(now int64, c cache.Command) (cache.Reply, error)
	Get(now int64, key string) (cache.Element, bool)
	Lookup(key string) (e cache.Element, shared bool)
}

// Config configures Links.
type Config struct {
	Requester  int64           // identifies this node to JCS nodes; random
	Gen        *jcs.Generation // the JCS version whose class names the ccf file uses
	Serializer jcs.Serializer
	// Receive enables applying the changes that Java nodes send.
	Receive bool
	// ignore a removal that carries the hashCode of the local value (FilterRemoveByHashCode in JCS)
	Filter bool
	Bridge bool // relay changes between Java nodes of different JCS versions
	// ListenOnly makes this node a passive observer. It never dials or sends changes, and replies
	// to requests with a miss; see Links.Observed.
	ListenOnly bool

	Log     *changelog.Log  // the changes to send; may be set later with Follow
	Regions func() []Region // the regions of this endpoint
	// Region returns the named region. It creates the region from jcs.default if the defaults
	// assign new regions to this endpoint.
	Region func(name string) (Region, bool)
	Clock  *cache.Clock
	Now    func() time.Time

	Dial       func(ctx context.Context, addr string) (net.Conn, error)
	OpenTime   time.Duration // timeout for dialing (OpenTimeOut in JCS)
	AnswerTime time.Duration // timeout for a request or a reply (SocketTimeOut in JCS)
	Message    time.Duration // time limit from the first to the last byte of a message; 0 is 2 minutes
	// how long after its announcement a node is dialed without a probe; 0 means freshTime
	Fresh  time.Duration
	Settle time.Duration // how long after opening its listener a node may still be creating its regions
	Freed  func()        // called when an address no longer belongs to a Java node; may be nil
	Logger *slog.Logger
}

// Links manages one endpoint's connections with Java nodes. It dials nodes only while Run is
// running.
type Links struct {
	hasPeers atomic.Bool // whether peers is not empty; written under mu

	c                Config
	keepsPartitioned bool // see KeepPartitioned

	mu               sync.Mutex                // guards what follows
	inbound          map[*inboundConn]bool     // all values are true
	peers            map[string]*peer          // by address
	lateReplies      map[string]time.Time      // when a Lateral node answered a probe late, by address
	unreachable      map[string]time.Time      // time of the last failed probe, by configured address
	opening          map[netip.Addr]time.Time  // hosts that must not be dialed until the given time; see dial_startup.go
	lastRangeRemoval map[senderRegion]uint64   // stamp time of each sender's last range removal
	relays           map[string]*changelog.Log // changes to relay, by the JCS version that made them; see bridge.go
	observer         *observer                 // nil without ListenOnly

	counters       counters
	ledger         lossLedger
	removed        recentKeys    // keys that Java nodes have removed
	listed         recentKeys    // keys that ListHeld has returned, except Strings outside groups
	readAheadBytes atomic.Int64  // bytes buffered for all incoming connections
	warnLimiter    *rate.Limiter // limits log lines that unauthenticated clients can cause
	tagWarning     sync.Once     // logs once that JCS cannot remove by tag

	// drops changes that a JCS 1.3 node sends to two ports; nil until ExpectDuplicates
	duplicates atomic.Pointer[duplicateFilter]

	group *errgroup.Group // guarded by mu; nil while Run is not running
	work  context.Context // the context of group; set by Run
}

// counters holds the statistics that Counters exports.
type counters struct {
	accepted, refused, messages, skipped, unapplied, filtered, questions, misses, own atomic.Int64
	dialled, sent, untold, gaps, bytesIn, bytesOut, asked, bridged, bridgedForeign    atomic.Int64
}

// New returns Links that do nothing until Run.
func New(c Config) *Links {
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Message == 0 {
		c.Message = messageTime
	}
	if c.Fresh == 0 {
		c.Fresh = freshTime
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	l := &Links{c: c, inbound: map[*inboundConn]bool{}, peers: map[string]*peer{}, unreachable: map[string]time.Time{}, lateReplies: map[string]time.Time{}, opening: map[netip.Addr]time.Time{},
		lastRangeRemoval: map[senderRegion]uint64{}, relays: map[string]*changelog.Log{}, warnLimiter: rate.NewLimiter(1, 5)}
	if c.ListenOnly {
		l.observer = &observer{sources: map[int64]*observedNode{}}
	}
	return l
}

// Follow sets the log that is sent to Java nodes. It is called once, before Run.
func (l *Links) Follow(log *changelog.Log) { l.c.Log = log }

// Run dials Java nodes until ctx ends, and returns when all connections are closed.
func (l *Links) Run(ctx context.Context) error {
	g, work := errgroup.WithContext(ctx)
	l.mu.Lock()
	l.group, l.work = g, work
	// Start this goroutine before unlocking, because the first Go call of a group must precede its
	// Wait.
	g.Go(func() error {
		<-work.Done()
		l.mu.Lock()
		defer l.mu.Unlock()
		l.group = nil // prevents new goroutines from being started
		return nil
	})
	for _, p := range l.peers {
		l.startLocked(p)
	}
	l.mu.Unlock()
	err := g.Wait()
	l.mu.Lock()
	for in := range l.inbound {
		in.conn.Close()
	}
	l.mu.Unlock()
	return err
}

// Counters returns the counters by name.
func (l *Links) Counters() map[string]int64 {
	c := &l.counters
	return map[string]int64{
		"jcs_accepted": c.accepted.Load(), "jcs_refused": c.refused.Load(), "jcs_messages_in": c.messages.Load(), "jcs_skipped": c.skipped.Load(),
		"jcs_unapplied": c.unapplied.Load(), "jcs_filtered": c.filtered.Load(), "jcs_questions": c.questions.Load(), "jcs_misses": c.misses.Load(),
		"jcs_own": c.own.Load(), "jcs_dialled": c.dialled.Load(), "jcs_messages_out": c.sent.Load(), "jcs_untold": c.untold.Load(),
		"jcs_gaps": c.gaps.Load(), "jcs_bytes_in": c.bytesIn.Load(), "jcs_bytes_out": c.bytesOut.Load(), "jcs_asked": c.asked.Load(),
		"jcs_bridged": c.bridged.Load(), "jcs_bridged_foreign": c.bridgedForeign.Load(),
		"jcs_crossings": l.observer.crossings(),
	}
}

// warn logs a warning, at a limited rate.
func (l *Links) warn(text string, args ...any) {
	if l.warnLimiter.Allow() {
		l.c.Logger.Warn("jcs: "+text, args...)
	}
}

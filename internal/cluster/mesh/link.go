// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/base/valuecodec"
	"lateral/internal/cluster/rawsock"
	"lateral/internal/storage/changelog"
)

// Name returns the peer's name and address, for the log.
func (l *Link) Name() string {
	h := &l.peerHello
	return fmt.Sprintf("%.64s/%.64s.%.64s@%s", h.Host, h.Service, h.Endpoint, l.conn.RemoteAddr())
}

func party(i identity, addr string) cache.Party {
	return cache.Party{Host: i.Host, Service: i.Service, Endpoint: i.Endpoint, Addr: addr, PID: i.PID}
}

// dialable returns the address at which other members may dial the link's peer, or "" if the peer
// has no listener. It combines the advertised host, or else the observed one, with the listener's
// port.
func (l *Link) dialable() string {
	h := &l.peerHello
	if h.Port <= 0 || h.Port > 65535 {
		return ""
	}
	host := h.Advertise
	if ip, err := netip.ParseAddr(host); err == nil && ip.Unmap().IsLoopback() && !isLoopback(l.conn.RemoteAddr().String()) {
		host = "" // another host's loopback address is useless here
	}
	if host == "" {
		host, _, _ = net.SplitHostPort(l.conn.RemoteAddr().String())
	}
	return net.JoinHostPort(host, strconv.Itoa(h.Port))
}

func isLoopback(addr string) bool {
	ap, err := netip.ParseAddrPort(addr)
	return err == nil && ap.Addr().Unmap().IsLoopback()
}

// sendRemoval tells the peer to remove an element that it still holds but that was removed on this
// node. If the queue is full, the frame is dropped, and the next sync repeats the removal.
func (l *Link) sendRemoval(region, key string, s cache.Stamp) {
	c := cache.Change{Op: cache.Remove, Element: cache.Element{Key: key, Stamp: s, State: cache.Tombstone}}
	l.Out.Queue(AppendFrame(nil, FrameElements, changelog.Append(valuecodec.AppendText(nil, region), &c, 0, 0)))
}

// stripAddrs removes the addresses from a network error. The local port differs each time, and
// would make every repeated failure look like a new one.
func stripAddrs(err error) error {
	var op *net.OpError
	if errors.As(err, &op) && op.Err != nil {
		return op.Err
	}
	return err
}

func (l *Link) direction() string {
	if l.outbound {
		return "out"
	}
	return "in"
}

// A Link is one connection to a peer, after the exchange of hellos. Two independent loops serve it:
// read applies incoming frames, and write sends log changes, row updates and queued frames. The
// read loop may move to another goroutine between two frames; see Layer.
type Link struct {
	Out Outbox

	m         *Mesh
	conn      net.Conn
	outbound  bool // dialled by this node
	ownHello  hello
	peerHello hello
	peer      *Member // set by adopt
	replaces  bool    // set by adopt if this link replaced a link that was still up
	since     time.Time
	in        *connReader
	done      chan struct{} // closed when both loops have ended
	// life is the context of the loops; created with the link, because an adopted link may be
	// closed before they start.
	life     context.Context
	stop     context.CancelFunc
	lifeline atomic.Pointer[lifeline] // the lifeline most recently accepted for this link

	states []any                   // see PerLink
	loops  []func(context.Context) // see AddLoop

	// Used by the read loop.
	payload Payload       // of the frame being handled
	regions []boundRegion // indexed by the region numbers in the peer's log
	batch   changeBatch   // the changes being applied
	// lastAttr holds the attributes of the most recently changed region, which most records repeat.
	lastAttr *cache.Attributes
	resumed  bool // the peer's resume has arrived
	// the first change after the log replay on this link; 0 if there was no replay
	replayed uint64

	fragments []byte // owned by the read loop: the incomplete frame of the ordered lane

	framesIn      atomic.Uint64 // frames received; shows that the peer is not silent
	fragmentHeard atomic.Int64  // ns since 1970 when the last fragment arrived
	fragmentsOut  atomic.Uint64 // fragments sent; shows that the ordered lane is making progress
	priorityFrom  atomic.Uint64 // priority frames cover our log without omissions from this change on
	// priorityAcked is the last change of our log that the peer has acknowledged in the priority
	// lane.
	priorityAcked atomic.Uint64
	// priorityApplied is the last change of the peer's log that was applied here in the priority
	// lane.
	priorityApplied atomic.Uint64
	priorityAckDue  atomic.Bool
	trip            atomic.Int64 // round-trip time measured by the last heartbeat, in ns
	// the peer's machine clock agrees with the shared clock; see MemberList.ConfirmsClock
	confirmsClock atomic.Bool
	proven        atomic.Bool // a sync round has completed on this link; see isProven

	// Any goroutine may set a Due flag and call Out.Wake to make the write loop send that frame.
	ackDue    atomic.Bool
	rowDue    atomic.Bool
	frontDue  atomic.Bool
	beatDue   atomic.Bool
	sharesDue atomic.Bool // regions were created since the hello

	// resumeAt passes the peer's resume frame from the read loop to the write loop, once.
	resumeAt chan resumePoint
	syncPoke chan struct{}

	mu         sync.Mutex     // guards what follows
	idsToQuery []cache.NodeID // members to ask the peer about
	idsQueried []cache.NodeID // members that the peer has asked about
	reason     error          // why the link closed; the first reason given is kept
	pong       pong           // timing of the peer's last heartbeat
}

// pong holds the timing of the peer's last heartbeat. Our next heartbeat returns it, so that the
// peer can compute the round-trip time.
type pong struct {
	theirs   int64     // the peer's clock when it sent the heartbeat, in ns
	received time.Time // our clock when the heartbeat arrived
}

// A boundRegion caches the lookup of a region name that a peer sent. Region is nil if this endpoint
// does not have the region.
type boundRegion struct {
	Region
	name  string
	known bool // the lookup has been done
}

func (m *Mesh) newLink(conn net.Conn, out bool, own, peer *hello, in *connReader) *Link {
	l := &Link{m: m, conn: conn, outbound: out, ownHello: *own, peerHello: *peer, since: time.Now(), in: in,
		done: make(chan struct{}), resumeAt: make(chan resumePoint, 1),
		Out:      Outbox{bytesOut: &m.counters.bytesOut, poke: make(chan struct{}, 1), bulk: make(chan []byte, 1)},
		syncPoke: make(chan struct{}, 1)}
	l.life, l.stop = context.WithCancel(context.Background())
	l.Out.link = l
	return l
}

// dialledBySmallerID reports whether the end with the smaller ID dialled the link.
func (l *Link) dialledBySmallerID() bool { return l.outbound == (l.ownHello.ID < l.peerHello.ID) }

func (l *Link) dialNumber() uint64 {
	if l.outbound {
		return l.ownHello.Dial
	}
	return l.peerHello.Dial
}

// End closes the link. The first reason given is kept.
func (l *Link) End(err error) {
	l.noteReason(err)
	l.stop()
}

// Abandon closes the link with a TCP reset, discarding data that the socket has not sent yet.
func (l *Link) Abandon(err error) {
	l.noteReason(err)
	reset(l.conn)
}

// reset closes a connection without a FIN.
func reset(conn net.Conn) {
	conn = rawConn(conn)
	if tcp, ok := conn.(interface{ SetLinger(int) error }); ok {
		tcp.SetLinger(0)
	}
	conn.Close()
}

// Done returns a channel that is closed once the link has closed and its last frame has been
// handled.
func (l *Link) Done() <-chan struct{} { return l.done }

// ended reports whether both loops have ended.
func (l *Link) ended() bool {
	select {
	case <-l.done:
		return true
	default:
		return false
	}
}

// handleWriteError closes the link after a write error. It first gives the read loop time to read
// the peer's last frames, which may include a goaway with the real reason.
func (l *Link) handleWriteError(ctx context.Context, err error) {
	l.in.timeout.Store(0)
	l.conn.SetReadDeadline(time.Now().Add(goawayTimeout))
	sleep.For(ctx, goawayTimeout)
	l.End(err)
}

// noteReason records why the link ends, unless a reason has been given before.
func (l *Link) noteReason(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.reason == nil {
		l.reason = err
	}
}

func (l *Link) endReason() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.reason
}

// goaway sends a goaway frame after the queued urgent frames, and then closes the link.
func (l *Link) goaway(g goaway) {
	b, _ := json.Marshal(g)
	l.noteReason(errors.New(g.Reason))
	// A peer that is not reading must not delay the close for long.
	l.conn.SetWriteDeadline(time.Now().Add(goawayTimeout))
	l.Out.sendGoaway(b)
}

// goawayTimeout bounds each wait while a connection is being closed, such as for writing a goaway
// or for the peer to read it.
const goawayTimeout = 500 * time.Millisecond

// goaway is the payload of a goaway frame, which explains why the sender closes or refuses a link.
type goaway struct {
	Reason  string `json:"reason"`
	Leaving bool   `json:"leaving,omitempty"` // the sender's ID is leaving the mesh for good
	Unread  bool   `json:"unread,omitempty"`  // the sender has changes that the receiver has not acknowledged
	// Exits is set if the process is shutting down. Leaving alone may also mean that the process is
	// about to rejoin with a new ID.
	Exits     bool   `json:"exits,omitempty"`
	Duplicate bool   `json:"duplicate,omitempty"` // another link to the same peer is kept
	ID        id     `json:"id,omitempty"`        // the sender's ID, if this frame is sent instead of a hello
	Ended     []byte `json:"ended,omitempty"`     // IDs, 8 bytes each, of other members that are known to have exited
	// Messages is the number of the sender's last pub/sub message for the receiver.
	Messages uint64 `json:"messages,omitempty"`
}

// Party describes the peer.
func (l *Link) Party() cache.Party { return party(l.peerHello.identity, l.conn.RemoteAddr().String()) }

// Send queues a frame of a registered type. It returns false if the queue is full, or if the peer's
// role does not allow the frame.
func (l *Link) Send(t FrameType, payload []byte) bool {
	return l.Out.Queue(AppendFrame(nil, t, payload))
}

// AppendRecord appends the log record for c to b, with its value in encoded form.
func AppendRecord(b []byte, c *cache.Change) []byte {
	sent := *c
	sent.Element.Value = sent.Element.Value.Encoded()
	return changelog.Append(b, &sent, 0, 0)
}

// Member returns the record of the peer.
func (l *Link) Member() *Member { return l.peer }

// Receives reports whether the peer wants changes.
func (l *Link) Receives() bool { return l.peerHello.Receive }

// Rotates reports whether the peer takes part in rotations of the cluster secret (Config.Rotates).
func (l *Link) Rotates() bool { return l.peerHello.Rotates }

// A SecretStore says where a node gets the cluster secret from at its next start. The values are part
// of the wire format.
type SecretStore string

// The stores of a secret.
const (
	SecretOnDisk   SecretStore = "disk"     // a file, which a rotation overrides from the state directory
	SecretSupplied SecretStore = "supplied" // a variable, flag or Kubernetes Secret, which new hosts get too
	SecretVolatile SecretStore = "volatile" // the configuration alone, because the node has no state directory
)

// SecretStore returns the peer's Config.SecretStore. It is "" for an older release, whose rotations
// cannot exclude a host by name.
func (l *Link) SecretStore() SecretStore { return l.peerHello.SecretStore }

// Successor waits for the next link to the same peer after l has closed. It returns nil if the peer
// closed l with a goaway for any reason but a duplicate link, or if ctx is done first.
func (l *Link) Successor(ctx context.Context) *Link {
	if bye := (errGoodbye{}); errors.As(l.endReason(), &bye) && !bye.Duplicate {
		return nil
	}
	var next *Link
	found := l.peer.await(ctx, func() bool {
		next = l.peer.active
		return next != nil && next != l
	})
	if !found {
		return nil
	}
	return next
}

// Since returns when the link came up.
func (l *Link) Since() time.Time { return l.since }

// Addrs returns the addresses at which others may dial the peer, or nil if it has no listener.
func (l *Link) Addrs() []string { return l.peerHello.dialable(l.dialable()) }

// Conn returns the link's connection, so that the guard that has authenticated it can identify it. Only the
// link may read from it or write to it.
func (l *Link) Conn() net.Conn { return l.conn }

// LocalAddr returns the address of this node's end.
func (l *Link) LocalAddr() net.Addr { return l.conn.LocalAddr() }

// RemoteAddr returns the other end of the connection.
func (l *Link) RemoteAddr() net.Addr { return l.conn.RemoteAddr() }

// HasSmallerID reports whether this end has the smaller id, which breaks ties.
func (l *Link) HasSmallerID() bool { return l.ownHello.ID < l.peerHello.ID }

// AddLoop registers a function to run in its own goroutine while the link is up. The function's
// context is cancelled when the link closes. AddLoop must be called from an Events.LinkUp handler.
func (l *Link) AddLoop(loop func(context.Context)) { l.loops = append(l.loops, loop) }

// NewAlarm returns an alarm for detecting late replies from the peer. The caller must close it.
func (l *Link) NewAlarm(ring func()) rawsock.Alarm { return rawsock.NewAlarm(rawConn(l.conn), ring) }

// Activity holds the counters that show whether a link is making progress.
type Activity struct {
	FramesIn      uint64
	FragmentsOut  uint64
	FragmentHeard time.Time // when the last fragment arrived
}

// Activity returns the link's current counters.
func (l *Link) Activity() Activity {
	return Activity{l.framesIn.Load(), l.fragmentsOut.Load(), time.Unix(0, l.fragmentHeard.Load())}
}

// RoundTrip returns the smallest TCP round-trip time on the link with the given node, or 0 if it is
// unknown. Heartbeat round trips are not precise enough, because on a busy host they may take many
// times as long.
func (r *MemberList) RoundTrip(writer cache.NodeID) time.Duration {
	for _, l := range r.Links() {
		if cache.NodeID(l.peerHello.Node) == writer {
			return minRoundTrip(rawConn(l.conn))
		}
	}
	return 0
}

// PacketCounts returns how many packets with data this end of the link has sent, and how many of them were lost. The
// counters wrap around. Both are 0 on systems that do not report them.
func (l *Link) PacketCounts() (sent, lost uint32) {
	conn := rawConn(l.conn)
	if simulated, ok := conn.(interface{ PacketCounts() (sent, lost uint32) }); ok {
		return simulated.PacketCounts()
	}
	return packetCounts(conn)
}

// rawConn returns the TCP connection below TLS and other wrappers.
func rawConn(conn net.Conn) net.Conn {
	for {
		w, ok := conn.(interface{ NetConn() net.Conn })
		if !ok {
			return conn
		}
		conn = w.NetConn()
	}
}

// LastTrip returns the last heartbeat round-trip time with a node, including queueing delays, or 0
// if it is unknown.
func (r *MemberList) LastTrip(node cache.NodeID) time.Duration {
	for _, l := range r.Links() {
		if cache.NodeID(l.peerHello.Node) == node {
			return time.Duration(l.trip.Load())
		}
	}
	return 0
}

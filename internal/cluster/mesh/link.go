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

	"lateral/cache"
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

// dialable returns the address at which others may dial the peer of a link: the host that it
// advertises, otherwise the observed one, with the port it listens on.
func (l *Link) dialable() string {
	h := &l.peerHello
	if h.Port <= 0 || h.Port > 65535 {
		return ""
	}
	host := h.Advertise
	if ip, err := netip.ParseAddr(host); err == nil && ip.Unmap().IsLoopback() && !isLoopback(l.conn.RemoteAddr().String()) {
		host = "" // a loopback address of another host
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

// sendRemoval makes the peer remove an element that it still holds and that was removed here
// (region.resurrects). If the queue is full, the next sync repeats it.
func (l *Link) sendRemoval(region, key string, s cache.Stamp) {
	c := cache.Change{Op: cache.Remove, Element: cache.Element{Key: key, Stamp: s, State: cache.Tombstone}}
	l.Out.Queue(AppendFrame(nil, FrameElements, changelog.Append(valuecodec.AppendText(nil, region), &c, 0, 0)))
}

// stripAddrs strips the addresses from a network error: the local port differs each time, and would
// make every repeated failure look like a new one.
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

// A Link is one connection to a peer, after the exchange of hellos. Two loops serve it: read
// applies what arrives, and write sends what is due from the log, the row and the queues.
// Neither waits for the other. The read loop may move to another goroutine between two frames; see Layer.
type Link struct {
	Out Outbox

	m         *Mesh
	conn      net.Conn
	outbound  bool // dialled by this node
	ownHello  hello
	peerHello hello
	peer      *Member // set by adopt
	replaces  bool    // set by adopt: it takes the place of a link that was up
	since     time.Time
	in        *connReader
	done      chan struct{}   // closed when both loops have ended
	life      context.Context // of the loops; it precedes them, because an adopted link may be ended before they run
	stop      context.CancelFunc
	lifeline  atomic.Pointer[lifeline] // the last that was accepted for it

	states []any                   // see PerLink
	loops  []func(context.Context) // see AddLoop

	// Used by the read loop.
	payload  Payload           // of the frame being handled
	regions  []boundRegion     // by their numbers in the peer's log
	batch    changeBatch       // the changes being applied
	lastAttr *cache.Attributes // of the region changed last: most records repeat them
	resumed  bool              // the peer's resume has arrived
	replayed uint64            // changes before this one count only for their removals

	heardLoaded bool   // owned by the read loop: a loaded frame has arrived
	fragments   []byte // owned by the read loop: the incomplete frame of the ordered lane

	framesIn        atomic.Uint64 // shows that the peer is not silent
	fragmentHeard   atomic.Int64  // ns since 1970 when the last fragment arrived
	fragmentsOut    atomic.Uint64 // shows that the ordered lane advances
	priorityFrom    atomic.Uint64 // first change of our log from which on priority frames skip nothing
	priorityAcked   atomic.Uint64 // last change of our log that the peer has acknowledged in that lane
	priorityApplied atomic.Uint64 // the same for the peer's log
	priorityAckDue  atomic.Bool
	healthDue       atomic.Bool
	trip            atomic.Int64 // ns, by the last heartbeat
	confirmsClock   atomic.Bool  // see Roster.ConfirmsClock
	proven          atomic.Bool  // a round of syncs was completed on this link, see flapping

	// Set by any goroutine for the write loop, which Out.Wake wakes.
	ackDue    atomic.Bool
	rowDue    atomic.Bool
	frontDue  atomic.Bool
	withheld  atomic.Bool // extensions, which has been logged
	beatDue   atomic.Bool
	sharesDue atomic.Bool // regions were created since the hello

	resumeAt chan resumePoint // the peer's resume; received once
	syncPoke chan struct{}

	exactParts      []byte        // owned by the read loop: the message that is arriving in parts
	exactStreamLock chan struct{} // held while one is sent

	mu         sync.Mutex     // guards what follows
	idsToQuery []cache.NodeID // members to ask the peer about
	idsQueried []cache.NodeID // members that the peer has asked about
	reason     error          // why the link ended: the first reason given
	pong       pong           // of the peer's last heartbeat
}

type pong struct {
	theirs   int64     // the peer's clock when it sent
	received time.Time // our clock when it arrived
}

type boundRegion struct {
	Region
	name  string
	known bool // looked up
}

func (m *Mesh) newLink(conn net.Conn, out bool, own, peer *hello, in *connReader) *Link {
	l := &Link{m: m, conn: conn, outbound: out, ownHello: *own, peerHello: *peer, since: time.Now(), in: in,
		exactStreamLock: make(chan struct{}, 1),
		done:            make(chan struct{}), resumeAt: make(chan resumePoint, 1),
		Out:      Outbox{bytesOut: &m.counters.bytesOut, poke: make(chan struct{}, 1), bulk: make(chan []byte, 1)},
		syncPoke: make(chan struct{}, 1)}
	l.life, l.stop = context.WithCancel(context.Background())
	l.Out.link = l
	return l
}

// dialledBySmallerID reports whether the side with the smaller id dialled.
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

// Abandon ends the link too, and drops what the socket has not sent yet.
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

// Done is closed when the link has ended, and has delivered its last frame.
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

// handleWriteError ends a link after a write error, but first gives the read loop time to read the
// peer's last frames: they may contain a goodbye with the reason.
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

// goaway ends the link after the queued frames and a goodbye have been sent.
func (l *Link) goaway(g goaway) {
	b, _ := json.Marshal(g)
	l.noteReason(errors.New(g.Reason))
	// a peer that does not read must not delay the goodbye for long
	l.conn.SetWriteDeadline(time.Now().Add(goawayTimeout))
	l.Out.sendGoaway(b)
}

const goawayTimeout = 500 * time.Millisecond

type goaway struct {
	Reason    string `json:"reason"`
	Leaving   bool   `json:"leaving,omitempty"`   // the node shuts down
	Unread    bool   `json:"unread,omitempty"`    // … with changes that the peer has not acknowledged
	Exits     bool   `json:"exits,omitempty"`     // it will never serve again; Leaving is also set at a rejoin
	Duplicate bool   `json:"duplicate,omitempty"` // another link to the same peer is kept
	ID        id     `json:"id,omitempty"`        // of the sender, if this is sent instead of a hello
	Ended     []byte `json:"ended,omitempty"`     // ids, 8 bytes each, of other members that are known to have ended
}

// Party describes the peer.
func (l *Link) Party() cache.Party { return party(l.peerHello.identity, l.conn.RemoteAddr().String()) }

// Send queues a frame of a registered type. It returns false if the queue is full, or if the frame is
// not for the peer's version or role.
func (l *Link) Send(t FrameType, payload []byte) bool {
	if l.Version() < l.m.frames[t].Since {
		return false
	}
	return l.Out.Queue(AppendFrame(nil, t, payload))
}

// Member returns the record of the peer.
func (l *Link) Member() *Member { return l.peer }

// Version returns the peer's protocol version.
func (l *Link) Version() int { return l.peerHello.Version }

// Receives reports whether the peer wants changes.
func (l *Link) Receives() bool { return l.peerHello.Receive }

// Rotates reports whether the peer has Config.Rotates.
func (l *Link) Rotates() bool { return l.peerHello.Rotates }

// Successor waits for the link that follows an ended one. It returns nil if the peer has said goodbye, or if
// ctx ends first.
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

// LocalAddr returns the address of this node's end.
func (l *Link) LocalAddr() net.Addr { return l.conn.LocalAddr() }

// RemoteAddr returns the other end of the connection.
func (l *Link) RemoteAddr() net.Addr { return l.conn.RemoteAddr() }

// HasSmallerID reports whether this end has the smaller id, which breaks ties.
func (l *Link) HasSmallerID() bool { return l.ownHello.ID < l.peerHello.ID }

// AddLoop is called at Events.LinkUp. The function runs until its context ends with the link.
func (l *Link) AddLoop(loop func(context.Context)) { l.loops = append(l.loops, loop) }

// NewAlarm returns one for the late answers of the peer. The caller closes it.
func (l *Link) NewAlarm(ring func()) rawsock.Alarm { return rawsock.NewAlarm(rawConn(l.conn), ring) }

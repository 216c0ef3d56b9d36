// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/time/rate"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/netconn"
	"lateral/internal/cluster/rawsock"
)

// An authError is the error for a connection that failed to authenticate.
type authError struct{ error }

func (u authError) Unwrap() error { return u.error }

// These errors refuse a connection if only one side uses TLS.
var (
	errNoTLS = errors.New("it does not authenticate as a member: this cluster has a secret; give the node the same ClusterSecretFile")
	errTLS   = errors.New("it has a cluster secret (it opens with TLS), and this host has none: copy its cluster.secret to this host")
)

// refusesTLS reports whether the reason of a goaway says that this node does not use TLS. The text of
// errNoTLS is therefore part of the protocol.
func refusesTLS(reason string) bool { return strings.HasSuffix(reason, errNoTLS.Error()) }

// authenticate performs the TLS handshake on an accepted connection, and reads the Magic inside
// TLS. head holds the bytes already read from conn. It returns nil, nil if the connection may
// continue without TLS.
func (m *Mesh) authenticate(ctx context.Context, conn net.Conn, head [len(Magic)]byte) (net.Conn, error) {
	isTLS := head[0] == 0x16 && head[1] == 3
	switch {
	case m.c.Guard == nil && isTLS:
		// The dialler expects TLS, and recognizes that this reply is not TLS.
		m.writeRefusal(conn, goaway{Reason: "refused: " + errTLS.Error()})
		return nil, authError{errTLS}
	case m.c.Admit != nil && string(head[:]) == Magic && m.c.Guard == nil:
		if err := m.c.Admit(netconn.RemoteIP(conn)); err != nil {
			m.writeRefusal(conn, goaway{Reason: "refused: " + err.Error()})
			return nil, authError{err}
		}
		return nil, nil
	case m.c.Guard == nil, m.c.AllowPlain && !isTLS:
		return nil, nil
	case string(head[:]) == Magic:
		m.writeRefusal(conn, goaway{Reason: "refused: " + errNoTLS.Error()})
		return nil, authError{errNoTLS}
	case !isTLS:
		// This may be another protocol that shares the port, so leave it to the caller.
		return nil, nil
	}
	// Apply the rate limits before doing any cryptographic work.
	proven, err := m.handshakes.begin(netconn.RemoteIP(conn), time.Now())
	if err != nil {
		denyHandshake(conn)
		return nil, authError{err}
	}
	safe, err := m.c.Guard.Server(ctx, &prefixedConn{rawsock.UnderTLS(conn), head[:]})
	if netconn.Interrupted(err) {
		return nil, err
	}
	if err != nil {
		return nil, authError{err}
	}
	proven()
	// The first bytes inside TLS select the protocol.
	_, err = io.ReadFull(safe, head[:])
	// The "lateral join" command tests the secret by completing the handshake and closing the
	// connection.
	if errors.Is(err, io.EOF) {
		err = errPortCheck
	}
	if err == nil && string(head[:]) == netconn.KeysQuestion && m.c.Keys != nil {
		binary.Write(safe, binary.BigEndian, m.c.Keys())
		err = errPortCheck
	}
	if err == nil && string(head[:]) != Magic {
		err = fmt.Errorf("%w: under TLS it opens with % x", ErrProtocol, head)
	}
	if err != nil {
		safe.Close()
		return nil, err
	}
	return safe, nil
}

// Overloaded reports whether an error means that a connection was refused because of the handshake
// rate limits.
func Overloaded(why error) bool {
	return errors.Is(why, errHandshakeRate) || errors.Is(why, errHandshakeFlood)
}

// PlainLinks returns the names of the linked peers that are connected without TLS.
func (r *MemberList) PlainLinks() (names []string) {
	for _, l := range r.Links() {
		if _, secured := l.conn.(interface{ ConnectionState() tls.ConnectionState }); !secured {
			names = append(names, l.peerHello.Host+"/"+l.peerHello.Service)
		}
	}
	slices.Sort(names)
	return names
}

// A prefixedConn replays bytes that were already read from a connection, and then continues with
// the connection itself.
type prefixedConn struct {
	net.Conn
	head []byte
}

func (b *prefixedConn) NetConn() net.Conn { return b.Conn }

func (b *prefixedConn) Read(p []byte) (int, error) {
	if len(b.head) == 0 {
		return b.Conn.Read(p)
	}
	n := copy(p, b.head)
	b.head = b.head[n:]
	return n, nil
}

// readHello reads the peer's first frame: its hello, or the reason for a refusal.
func (m *Mesh) readHello(in *connReader) (*hello, error) {
	t, p, err := m.frames.read(in, nil)
	switch {
	case errors.Is(err, io.EOF):
		return nil, errors.New("the peer closed the connection instead of saying hello")
	case err != nil:
		return nil, fmt.Errorf("hello: %w", err)
	case t == frameGoaway:
		var g goaway
		if err := decodeJSON(m.frames[t].Name, p, &g); err != nil {
			return nil, err
		}
		if g.Duplicate {
			return nil, duplicateLinkError{cache.NodeID(g.ID)}
		}
		return nil, errGoodbye{g}
	case t != frameHello:
		return nil, fmt.Errorf("%w: a %s frame instead of a hello", ErrProtocol, m.frames[t].Name)
	}
	var h hello
	if err := decodeJSON(m.frames[t].Name, p, &h); err != nil {
		return nil, err
	}
	return &h, nil
}

// accept accepts connections until the listener is closed.
func (m *Mesh) accept(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() { m.c.Listener.Close() })()
	backoff := sleep.Backoff{First: 5 * time.Millisecond, Limit: time.Second}
	for {
		conn, err := m.c.Listener.Accept()
		switch {
		case err == nil:
			backoff.Reset()
		case errors.Is(err, net.ErrClosed):
			return nil
		// Errors such as running out of file descriptors are temporary, so retry with a backoff.
		default:
			wait := backoff.Next()
			m.c.Logger.Error("can't accept connections", "error", err, "retry", wait)
			sleep.For(ctx, wait)
			continue
		}
		// Bound the connections that have not sent a hello. The set returns the connection to
		// close, which may be the new one.
		drop := m.halfOpen.Add(conn, netconn.RemoteIP(conn), netconn.Limits{Total: maxHalfOpen, PerIP: maxHalfOpenPerAddr})
		if drop != nil {
			drop.Close()
		}
		if drop == conn {
			m.counters.refused.Add(1)
			continue
		}
		m.group.Go(func() error { m.serve(ctx, conn); return nil })
	}
}

// serve handles an accepted connection.
func (m *Mesh) serve(ctx context.Context, conn net.Conn) {
	m.counters.accepted.Add(1)
	undo := context.AfterFunc(ctx, func() { conn.SetDeadline(time.Unix(1, 0)) })
	l, err := m.acceptLink(ctx, conn)
	undo()
	m.halfOpen.Remove(conn)
	if err != nil {
		m.recordRefusal(conn, err)
		conn.Close()
		return
	}
	if l != nil {
		m.serveLink(l)
	}
}

func (m *Mesh) hasLinkWith(ip netip.Addr) bool {
	return slices.ContainsFunc(m.memberList.Links(), func(l *Link) bool { return netconn.RemoteIP(l.conn) == ip })
}

// recordRefusal counts a refused connection, and logs it at a limited rate. Duplicate links and
// dials from this node itself are ignored.
func (m *Mesh) recordRefusal(conn net.Conn, err error) {
	switch {
	case errors.Is(err, errDuplicate), errors.Is(err, errSelf):
		return
	case errors.Is(err, errPortCheck) && m.hasLinkWith(netconn.RemoteIP(conn)):
		return // a peer checks that it could open its link again
	case errors.Is(err, errPortCheck), errors.Is(err, errHTTPCheck):
		m.counters.refused.Add(1)
		m.c.Logger.Debug("port check", "from", conn.RemoteAddr().String(), "error", err)
		return
	case errors.Is(err, net.ErrClosed):
		err = errTooManyHalfOpen
	}
	m.counters.refused.Add(1)
	if un := (authError{}); errors.As(err, &un) && m.c.Refuse != nil {
		if a := netconn.RemoteIP(conn); a.IsValid() {
			m.c.Refuse(a, un.error)
		}
	}
	if errors.Is(err, ErrProtocol) {
		m.counters.bad.Add(1)
	}
	if m.logLimiter.Allow() {
		m.c.Logger.Warn("connection refused", "from", conn.RemoteAddr().String(), "error", stripAddrs(err), "refused_so_far", m.counters.refused.Load())
	}
}

// errPortCheck is the error for a connection that was closed before it sent anything, typically to
// check whether the port is open.
var errPortCheck = errors.New("it was closed before anything was sent")

// errHTTPCheck is the error for an HTTP request, typically a load balancer's health check that
// repeats every second.
var errHTTPCheck = errors.New("it speaks HTTP, which the port for peers does not serve: check the port by TCP, or /readyz where that is served")

// isHTTP reports whether a connection opens with an HTTP/1 request.
func isHTTP(head [4]byte) bool {
	switch string(head[:]) {
	case "GET ", "HEAD", "POST", "OPTI":
		return true
	}
	return false
}

// acceptLink reads the dialler's hello from an accepted connection, queues the reply and adopts the
// link. It returns nil, nil if the connection was not a link and has been served: a probe, a
// lifeline or another protocol.
func (m *Mesh) acceptLink(ctx context.Context, conn net.Conn) (_ *Link, e error) {
	conn.SetDeadline(time.Now().Add(m.c.OpenTimeout))
	// Several protocols share the port, and the first bytes select one.
	var head [len(Magic)]byte
	n, err := io.ReadFull(conn, head[:])
	if n == 0 && errors.Is(err, io.EOF) {
		return nil, errPortCheck
	}
	if n == 0 && m.c.Other != nil && errors.Is(err, os.ErrDeadlineExceeded) && ctx.Err() == nil {
		// A Java node sends nothing until it has a message, so pass silent connections on.
		return nil, m.handOffConn(ctx, conn, nil)
	} else if err != nil {
		return nil, fmt.Errorf("it sent only %d bytes: %w", n, stripAddrs(err))
	}
	if isHTTP(head) {
		return nil, errHTTPCheck
	}
	opening, asked, err := m.answerProbe(conn, head)
	if asked || err != nil {
		conn.Close()
		return nil, err
	}
	// Authenticate if needed. A connection that is neither TLS nor the mesh protocol goes to
	// Config.Other.
	raw := conn
	switch safe, err := m.authenticate(ctx, conn, head); {
	case err != nil:
		return nil, err
	case safe != nil:
		conn = safe
		defer func() {
			if e != nil {
				safe.Close()
			}
		}()
	case string(head[:]) != Magic && m.c.Other == nil:
		return nil, fmt.Errorf("%w: it opens with % x; %s", ErrProtocol, head, guessProtocol(head))
	case string(head[:]) != Magic:
		return nil, m.handOffConn(ctx, conn, opening)
	}
	in := newConnReader(conn)
	if in.opensLifeline() {
		return nil, m.acceptLifeline(ctx, raw, conn, in)
	}
	h, err := m.readTimedHello(conn, in)
	if err != nil {
		return nil, err
	}
	own := m.hello(conn, 0)
	if err := m.checkHello(h); err != nil {
		if errors.Is(err, errSelf) {
			conn.Write(AppendJSON(nil, frameHello, own)) // the hello lets the dialler see that it has reached itself
		} else {
			m.writeRefusal(conn, goaway{Reason: "refused: " + err.Error()})
		}
		return nil, err
	}
	// The hello is valid, so protect the connection from eviction by newer ones.
	if !m.halfOpen.Keep(raw) {
		return nil, errTooManyHalfOpen
	}
	conn.SetDeadline(time.Time{})
	l := m.newLink(conn, false, own, h, in)
	// The hello is only queued here. The write loop sends it as the first frame, so the dialler
	// sees it only if the adoption succeeds.
	l.Out.Queue(AppendJSON(nil, frameHello, own))
	if err := m.adopt(l); err != nil {
		m.writeRefusal(conn, goaway{Reason: err.Error(), Duplicate: errors.Is(err, errDuplicate), ID: id(m.ID())})
		return nil, err
	}
	return l, nil
}

// answerProbe replies with Magic if the connection starts with Config.Question, and then returns
// answered = true. Otherwise opening holds all bytes read from the connection so far, starting with
// head.
func (m *Mesh) answerProbe(conn net.Conn, head [len(Magic)]byte) (opening []byte, answered bool, err error) {
	q := m.c.Question
	if !strings.HasPrefix(q, string(head[:])) {
		return head[:], false, nil
	}
	opening = append(make([]byte, 0, len(q)), head[:]...)[:len(q)]
	if n, err := io.ReadFull(conn, opening[len(head):]); err != nil {
		return nil, false, fmt.Errorf("it sent only %d bytes: %w", len(head)+n, stripAddrs(err))
	}
	if string(opening) != q {
		return opening, false, nil
	}
	if _, err = io.WriteString(conn, Magic); err == nil {
		m.answerWho(conn)
	}
	return nil, true, err
}

// handOffConn passes a connection of another protocol to Config.Other, and blocks until
// Config.Other returns. The connection stops counting as half-open, because the other protocol
// enforces its own connection limits.
func (m *Mesh) handOffConn(ctx context.Context, conn net.Conn, head []byte) error {
	conn.SetDeadline(time.Time{})
	m.halfOpen.Remove(conn)
	m.c.Other(ctx, conn, head)
	return nil
}

// writeRefusal sends a goaway frame on a connection that will not become a link.
func (m *Mesh) writeRefusal(conn net.Conn, g goaway) {
	conn.SetWriteDeadline(time.Now().Add(goawayTimeout))
	conn.Write(AppendJSON(nil, frameGoaway, g))
}

// guessProtocol describes which protocol an unrecognized connection seems to use, for the error
// message.
func guessProtocol(head [4]byte) string {
	switch {
	case head == [4]byte{0xac, 0xed, 0, 5}:
		return "that is a Java object stream of a JCS 1.3 or 2 node, which this port does not accept"
	case head[0] == 0 && head[1] < 0x10:
		return "that looks like a frame of JCS 3 or 4, which this port does not accept"
	}
	return "the protocol is unknown"
}

func isRefused(err error) bool { return errors.Is(err, syscall.ECONNREFUSED) }

// maxHalfOpen bounds the accepted connections that have not sent a hello yet. Beyond the limit, the
// oldest is closed. A working peer sends its hello within a round trip, so a client that opens idle
// connections loses its own connections first.
const maxHalfOpen = 256

// maxHalfOpenPerAddr bounds the connections without a hello from one address. Beyond the limit,
// that address's oldest connection is closed, so that one host cannot displace others. The limit
// lets dozens of nodes start on one host at once.
const maxHalfOpenPerAddr = 64

// errTooManyHalfOpen is the error for a connection that was closed to make space for a newer one.
var errTooManyHalfOpen = errors.New("too many connections are open without a hello; the oldest are closed")

// Limits on TLS handshakes. One costs the listener about half a millisecond of CPU, whether or
// not the client is a member.
const (
	// maxHandshakes is the burst of handshakes that one address may start, equal to the number of
	// half-open connections it may have. Successful handshakes do not count, so members never reach
	// the limit, however many start on one host.
	maxHandshakes = maxHalfOpenPerAddr
	// handshakeRate is the sustained rate per address, in handshakes per second, which costs one
	// percent of a core. A refused node redials only every two seconds.
	handshakeRate = 16
	// maxUnknown and unknownRate are the burst and the rate shared by all addresses that have never
	// authenticated. They limit a flood from a whole network to about six percent of a core.
	maxUnknown  = 256
	unknownRate = 128
	// maxHandshakeSources bounds the addresses that are remembered, which limits their memory to
	// about 100 KiB.
	maxHandshakeSources = 1024
)

// These errors refuse a handshake that exceeds the per-address limit or the shared limit.
var (
	errHandshakeRate  = errors.New("it opens connections faster than it authenticates: 64 handshakes at once and 16 a second are accepted from one address; a peer needs the cluster's secret")
	errHandshakeFlood = errors.New("too many addresses that have never authenticated are connecting at once, so it has to wait; this host still dials its peers")
)

// A handshakeLimiter limits the rate of TLS handshakes per address. The zero value is ready to use.
type handshakeLimiter struct {
	mu      sync.Mutex // guards what follows
	sources map[netip.Addr]*handshakeSource
	unknown *rate.Limiter
	// latest is the latest time passed to begin; giving a rate.Limiter an earlier time would add
	// tokens twice.
	latest time.Time
}

// A handshakeSource holds the rate limit state of one remote address.
type handshakeSource struct {
	limit  *rate.Limiter
	at     time.Time // when the address last started a handshake
	proven bool      // a member has authenticated from this address
}

// begin admits a handshake from address a, or returns an error if a rate limit is exceeded. If the
// client then authenticates, the caller calls the returned function, which refunds the handshake to
// the limits.
//
// Loopback clients are not limited, since a local process can use up this host's CPU anyway.
func (h *handshakeLimiter) begin(a netip.Addr, now time.Time) (proven func(), err error) {
	if a.IsLoopback() {
		return func() {}, nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	d := h.sourceLocked(a)
	known := d.proven
	if now.After(h.latest) {
		h.latest = now
	}
	d.at = h.latest
	switch {
	case !d.limit.AllowN(h.latest, 1):
		return nil, errHandshakeRate
	case !known && !h.unknown.AllowN(h.latest, 1):
		return nil, errHandshakeFlood
	}
	// The record may have been evicted by the time the callback runs, so the callback looks it up
	// again.
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		d := h.sourceLocked(a)
		d.proven = true
		// Refund the token with a negative count, because a rate.Reservation that was used cannot
		// be cancelled.
		d.limit.AllowN(h.latest, -1)
		if !known {
			h.unknown.AllowN(h.latest, -1)
		}
	}, nil
}

// sourceLocked returns the record of an address, creating it if needed. If the table is full, it
// evicts the least recently used record, preferring addresses that have never authenticated. An
// evicted address starts again with a full allowance, but remains subject to the limit that all
// unauthenticated addresses share.
func (h *handshakeLimiter) sourceLocked(a netip.Addr) *handshakeSource {
	if d := h.sources[a]; d != nil {
		return d
	}
	if h.sources == nil {
		h.sources = map[netip.Addr]*handshakeSource{}
		h.unknown = rate.NewLimiter(unknownRate, maxUnknown)
	}
	if len(h.sources) >= maxHandshakeSources {
		var worst netip.Addr
		for b, d := range h.sources {
			if w := h.sources[worst]; w == nil || !d.proven && w.proven || d.proven == w.proven && d.at.Before(w.at) {
				worst = b
			}
		}
		delete(h.sources, worst)
	}
	d := &handshakeSource{limit: rate.NewLimiter(handshakeRate, maxHandshakes)}
	h.sources[a] = d
	return d
}

// accessDeniedAlert is the TLS alert access_denied (RFC 8446, section 6).
var accessDeniedAlert = [...]byte{21, 3, 3, 0, 2, 2, 49}

// denyHandshake refuses a TLS handshake without any cryptographic work. It then drains the input,
// because closing with unread data would discard the alert.
func denyHandshake(conn net.Conn) {
	conn.SetDeadline(time.Now().Add(goawayTimeout))
	conn.Write(accessDeniedAlert[:])
	io.CopyN(io.Discard, conn, maxControl)
}

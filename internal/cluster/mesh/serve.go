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
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/netconn"
	"lateral/internal/cluster/rawsock"
)

// authError is the error for a connection that failed to authenticate.
type authError struct{ error }

func (u authError) Unwrap() error { return u.error }

// Refusals of peers where only one side uses TLS.
var (
	errNoTLS = errors.New("it does not authenticate as a member: this cluster has a secret; give the node the same ClusterSecretFile")
	errTLS   = errors.New("it has a cluster secret (it opens with TLS), and this host has none: set ClusterSecretFile")
)

// authenticate authenticates an accepted connection through the guard, if there is one. It returns
// nil, nil for a connection that is not secured; head is what was read from it.
func (m *Mesh) authenticate(ctx context.Context, conn net.Conn, head [len(Magic)]byte) (net.Conn, error) {
	isTLS := head[0] == 0x16 && head[1] == 3
	switch {
	case m.c.Guard == nil && isTLS:
		m.writeRefusal(conn, goaway{Reason: "refused: " + errTLS.Error()}) // the dialler expects TLS and recognises that this is none
		return nil, authError{errTLS}
	case m.c.Guard == nil, m.c.AllowPlain && !isTLS:
		return nil, nil
	case string(head[:]) == Magic:
		m.writeRefusal(conn, goaway{Reason: "refused: " + errNoTLS.Error()})
		return nil, authError{errNoTLS}
	case !isTLS:
		return nil, nil
	}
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
	_, err = io.ReadFull(safe, head[:])
	if errors.Is(err, io.EOF) { // lateral join has tried the secret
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

// Overloaded reports whether a connection was refused without a handshake, because there were
// too many.
func Overloaded(why error) bool {
	return errors.Is(why, errHandshakeRate) || errors.Is(why, errHandshakeFlood)
}

// PlainLinks names the linked peers that have not authenticated.
func (r *MemberList) PlainLinks() (names []string) {
	for _, l := range r.Links() {
		if _, secured := l.conn.(interface{ ConnectionState() tls.ConnectionState }); !secured {
			names = append(names, l.peerHello.Host+"/"+l.peerHello.Service)
		}
	}
	slices.Sort(names)
	return names
}

// prefixedConn is a connection from which something has been read already.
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
	h.oldLayer, err = m.layer.CheckHello(h.Layer)
	if err != nil {
		return nil, ProtocolErrorf("a hello frame with invalid JSON: %.200v", err)
	}
	return &h, nil
}

// accept accepts connections until the listener is closed.
func (m *Mesh) accept(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() { m.c.Listener.Close() })()
	wait := 5 * time.Millisecond
	for {
		conn, err := m.c.Listener.Accept()
		switch {
		case err == nil:
			wait = 5 * time.Millisecond
		case errors.Is(err, net.ErrClosed):
			return nil
		default: // for example out of file descriptors: that is temporary
			m.c.Logger.Error("can't accept connections", "error", err, "retry", wait)
			sleep.For(ctx, wait)
			wait = min(2*wait, time.Second)
			continue
		}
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

// recordRefusal counts a refused connection and logs it at a limited rate.
func (m *Mesh) recordRefusal(conn net.Conn, err error) {
	switch {
	case errors.Is(err, errDuplicate), errors.Is(err, errSelf):
		return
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

// errPortCheck is a connection that was closed before anything was sent: a check whether the port
// is open.
var errPortCheck = errors.New("it was closed before anything was sent")

// errHTTPCheck is a load balancer's HTTP health check, which is repeated every second.
var errHTTPCheck = errors.New("it speaks HTTP, which the mesh port does not serve: check the port by TCP, or /readyz where that is served")

// isHTTP reports whether a connection opens with an HTTP/1 request.
func isHTTP(head [4]byte) bool {
	switch string(head[:]) {
	case "GET ", "HEAD", "POST", "OPTI":
		return true
	}
	return false
}

// acceptLink reads the dialler's hello, answers it and adopts the link. It returns nil, nil when
// another protocol has handled the connection.
func (m *Mesh) acceptLink(ctx context.Context, conn net.Conn) (_ *Link, e error) {
	conn.SetDeadline(time.Now().Add(m.c.OpenTimeout))
	var head [len(Magic)]byte
	n, err := io.ReadFull(conn, head[:])
	if n == 0 && errors.Is(err, io.EOF) {
		return nil, errPortCheck
	}
	if n == 0 && m.c.Other != nil && errors.Is(err, os.ErrDeadlineExceeded) && ctx.Err() == nil {
		return nil, m.handOffConn(ctx, conn, nil) // a Java node sends nothing until it has a message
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
	h, err := m.readHello(in)
	if err != nil {
		return nil, err
	}
	own := m.hello(conn, 0)
	if err := m.checkHello(h); err != nil {
		if errors.Is(err, errSelf) {
			conn.Write(appendJSON(nil, frameHello, own)) // from which the dialler sees that it has reached itself
		} else {
			m.writeRefusal(conn, goaway{Reason: "refused: " + err.Error()})
		}
		return nil, err
	}
	if !m.halfOpen.Keep(raw) {
		return nil, errTooManyHalfOpen
	}
	conn.SetDeadline(time.Time{})
	l := m.newLink(conn, false, own, h, in)
	l.Out.Queue(appendJSON(nil, frameHello, own)) // the first frame on the link
	if err := m.adopt(l); err != nil {
		m.writeRefusal(conn, goaway{Reason: err.Error(), Duplicate: errors.Is(err, errDuplicate), ID: id(m.ID())})
		return nil, err
	}
	return l, nil
}

// answerProbe answers a dialler that only wants to know whether a member listens here. opening is
// everything read from the connection, starting with head.
func (m *Mesh) answerProbe(conn net.Conn, head [len(Magic)]byte) (opening []byte, is bool, err error) {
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
	_, err = io.WriteString(conn, Magic)
	return nil, true, err
}

// handOffConn hands a connection to another protocol until it ends. That protocol limits the number
// of its connections itself.
func (m *Mesh) handOffConn(ctx context.Context, conn net.Conn, head []byte) error {
	conn.SetDeadline(time.Time{})
	m.halfOpen.Remove(conn)
	m.c.Other(ctx, conn, head)
	return nil
}

// writeRefusal sends the reason why there will be no link.
func (m *Mesh) writeRefusal(conn net.Conn, g goaway) {
	conn.SetWriteDeadline(time.Now().Add(goawayTimeout))
	conn.Write(appendJSON(nil, frameGoaway, g))
}

// guessProtocol names the protocol that an unknown connection seems to use.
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

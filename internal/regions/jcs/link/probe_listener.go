// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"lateral/internal/cluster/jcs"
	"lateral/internal/cluster/netconn"
)

// This file finds out what kind of program listens at an address, without harming it.
//
// The first bytes on a connection can kill the listener of a Java node for all its peers. JCS 3.2.1
// and 4 read the first four bytes as a message length, and allocate that much memory. The stream
// header of JCS 1.3 and 2 (AC ED 00 05) reads as a negative length, a mesh hello as 1.3 GB, and a
// TLS ClientHello as 369 MB. JCS 1.3 and 2 expect a stream header. They log anything else, and
// abandon only that connection.
//
// So the only opening that is harmless to all of them is a complete JCS 3 message in one TCP
// segment. The reaction to this probe identifies the listener:
//
//	Lateral          replies with netconn.Magic
//	JCS 3.2.1, 4     ignore a DISPOSE, and close the connection when the prober closes
//	                 its half; with a different serializer they close it at once
//	JCS 1.3, 2       do nothing until the garbage collector closes the socket
//	another program  replies, or closes without having read everything
//
// JCS sends nothing except replies to requests, so any reply to the probe rules out a Java node.

// ProbeFrame is the message that is sent to find out what listens at an address: a JCS 3 DISPOSE
// frame for probeRegion. A Lateral node replies with netconn.Magic. A Lateral node may instead
// close the connection, if it does not talk to Java nodes and does not recognize the probe.
var ProbeFrame = question()

func question() string {
	w := jcs.NewWriter(jcs.JCS3, jcs.Serializer{})
	b, err := w.Encode(&jcs.Message{Gen: jcs.JCS3, Op: jcs.Dispose, Hash: jcs.NoHash, Element: jcs.Element{Region: probeRegion}})
	if err != nil {
		panic(err) // the input is constant, so this is a programming error
	}
	return string(b)
}

const (
	// probeRegion is the region name that marks a DISPOSE message as a probe.
	probeRegion = "lateral?"
	// halfCloseTimeout is how long to wait for a listener to close a half-closed connection. JCS 3
	// and 4 close it within a millisecond unless the JVM is paused. A listener that keeps it open
	// is taken for JCS 1.3 or 2.
	halfCloseTimeout = 2 * time.Second
	// streamPause is the pause between probes of a JCS 1.3 or 2 node when the ccf file is for JCS 3
	// or 4. It is long because the node logs each attempt.
	streamPause = time.Minute
	// silentProbeTime is how long an unanswered probe blocks an address when no Java nodes are
	// expected.
	silentProbeTime = 2 * time.Second
)

// ErrJava is returned by Links.Probe for the address of a Java node. This package dials that
// address, and the mesh must not.
var ErrJava = errors.New("a Java node listens there: it uses the JCS protocol, which has one connection each way")

// ErrJavaNotEnabled reports that a Java node may listen at an address, and that this endpoint is
// not configured to talk to it. It is returned by Prober.Probe, and may be returned by Config.Dial.
var ErrJavaNotEnabled = errors.New("a Java node listens there, or a process that does not answer: the mesh does not speak to it. " +
	"Java nodes are dialled where TcpServers lists them or discovery finds them, if LATERAL_ALLOW_UNAUTHENTICATED=true or AllowUnauthenticatedJCS=true admits them")

type dialFunc func(ctx context.Context, addr string) (net.Conn, error)

// sendProbe dials addr, sends ProbeFrame and waits briefly for a reply. If none arrives, the
// listener may be a Java node. sendProbe then returns the connection, and closed reports whether
// the listener has already closed it. A nil connection with a nil error means that the listener is
// not a Java node.
func (dial dialFunc) sendProbe(ctx context.Context, addr string) (silent net.Conn, closed bool, err error) {
	began := time.Now()
	conn, err := dial(ctx, addr)
	if err != nil {
		return nil, false, err
	}
	defer context.AfterFunc(ctx, func() { conn.SetDeadline(time.Unix(1, 0)) })()
	conn.SetDeadline(time.Now().Add(probeTime + 2*time.Since(began))) // the dial time estimates the round trip
	if _, err = io.WriteString(conn, ProbeFrame); err == nil {
		// Read the whole reply. Closing with unread bytes would look like a failure to the peer.
		_, err = conn.Read(make([]byte, 64))
	}
	switch late := (net.Error)(nil); {
	case ctx.Err() != nil:
		conn.Close()
		return nil, false, ctx.Err()
	case errors.As(err, &late) && late.Timeout():
		conn.SetDeadline(time.Time{})
		return conn, false, nil
	case errors.Is(err, io.EOF):
		return conn, true, nil
	}
	conn.Close()
	return nil, false, nil // the listener replied, or closed without reading everything
}

// detectFraming reports whether a listener that did not reply to the probe is JCS 3 or 4. It closes
// the sending half of conn: JCS 3 and 4 then close the connection, whereas JCS 1.3 and 2 keep it
// open. It returns errLateral if a late reply arrives. It always closes conn.
func detectFraming(ctx context.Context, conn net.Conn) (is bool, err error) {
	defer conn.Close()
	half, ok := conn.(interface{ CloseWrite() error })
	if !ok {
		return false, errors.New("this network has no half-closed connections, which are needed to detect the JCS generation")
	}
	defer context.AfterFunc(ctx, func() { conn.SetDeadline(time.Unix(1, 0)) })()
	conn.SetDeadline(time.Now().Add(halfCloseTimeout))
	if err := half.CloseWrite(); err != nil {
		return false, err
	}
	n, err := conn.Read(make([]byte, 1))
	switch silent := (net.Error)(nil); {
	case ctx.Err() != nil:
		return false, ctx.Err()
	case n > 0:
		return false, errLateral
	case errors.As(err, &silent) && silent.Timeout():
		return false, nil
	case errors.Is(err, io.EOF):
		return true, nil
	}
	return false, err
}

// A Prober is used by an endpoint that does not talk to Java nodes, to keep its mesh from dialing
// one by mistake. If a probe goes unanswered, the Prober keeps the connection open and blocks the
// address until the listener replies or closes it. This avoids probing a Java node repeatedly.
type Prober struct {
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// ExpectsJava reports whether the cluster may contain Java nodes. A nil function means true.
	//
	// If it returns false, the connection of an unanswered probe is closed after silentProbeTime,
	// so that the address can be probed again. Without this timeout, a connection that was reset
	// only at the remote end would block the address forever.
	ExpectsJava func() bool

	mu      sync.Mutex // guards what follows
	held    map[string]net.Conn
	closed  bool
	reading sync.WaitGroup
}

// Probe returns nil if the mesh may dial an address now, and ErrJavaNotEnabled if a Java node may
// listen there.
func (p *Prober) Probe(ctx context.Context, addr string) error {
	p.mu.Lock()
	held := p.held[addr] != nil
	p.mu.Unlock()
	if held {
		return ErrJavaNotEnabled
	}
	conn, closed, err := dialFunc(p.Dial).sendProbe(ctx, addr)
	if conn == nil {
		return err
	}
	if closed {
		conn.Close()
		return ErrJavaNotEnabled
	}
	p.hold(addr, conn)
	return ErrJavaNotEnabled
}

func (p *Prober) hold(addr string, conn net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || p.held[addr] != nil || len(p.held) >= maxPeers {
		conn.Close()
		return
	}
	if p.held == nil {
		p.held = map[string]net.Conn{}
	}
	p.held[addr] = conn
	if p.ExpectsJava != nil && !p.ExpectsJava() {
		conn.SetReadDeadline(time.Now().Add(silentProbeTime))
	}
	p.reading.Go(func() {
		conn.Read(make([]byte, 1)) // blocks until a Lateral node replies late, or the connection closes
		conn.Close()
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.held, addr)
	})
}

// Close closes the connections that Probe has left open. Later probes keep no connections.
func (p *Prober) Close() {
	p.mu.Lock()
	p.closed = true
	for _, c := range p.held {
		c.Close()
	}
	p.mu.Unlock()
	p.reading.Wait()
}

// Probe finds out what listens at a configured address. It returns nil if the mesh may dial it
// now, and ErrJava if it is a Java node, which is dialled by this package from now on.
// Config.Dial may refuse an address with ErrJavaNotEnabled.
func (l *Links) Probe(ctx context.Context, addr string) error {
	l.mu.Lock()
	java, tried, answered := l.peers[addr], l.unreachable[addr], l.lateReplies[addr]
	l.mu.Unlock()
	// If a Lateral node at this address has just replied too late to a probe, let the mesh dial it.
	// Another probe would probably time out too, and the node would be mistaken for a Java node
	// again.
	if java == nil && time.Since(answered) < freshTime {
		return nil
	}
	if java != nil && java.connected() {
		return ErrJava
	}
	// Do not dial a host where a JCS 1.3 node may be opening its port.
	if d, _ := l.startupDelay(netconn.IP(addr), tried); d > 0 {
		return errOpening
	}
	conn, closed, err := dialFunc(l.c.Dial).sendProbe(ctx, addr)
	if err != nil {
		l.markUnreachable(addr)
		return err
	}
	l.markReachable(addr)
	if conn == nil {
		return nil
	}
	// There was no reply, so treat the listener as a Java node. Hand over the probe's connection,
	// on which detectGeneration finds out the JCS version.
	l.configure(addr, &probeConn{conn, closed, time.Now()})
	return ErrJava
}

// Recheck is called with the addresses at which a Lateral node says it listens. If any of them is
// treated as a Java node without having announced itself, Recheck closes the connection so that the
// address is probed again.
//
// Such a mistake is possible because a suspended Lateral process, like JCS 1.3, does not answer a
// probe. Its late reply would correct the mistake, but is lost if the connection was reset at one
// end only.
func (l *Links) Recheck(addrs []string) {
	for _, p := range l.list() {
		p.mu.Lock()
		if p.conn != nil && p.announcedAt.IsZero() && slices.Contains(addrs, p.conn.RemoteAddr().String()) {
			p.conn.Close()
		}
		p.mu.Unlock()
	}
}

// Unidentified returns a configured address that is treated as a Java node only because it has not
// yet replied to a recent probe, or "" if there is none. The listener may still turn out to be a
// Lateral node on a busy host.
func (l *Links) Unidentified() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	for addr, p := range l.peers {
		p.mu.Lock()
		open := !p.identified && time.Since(p.unansweredProbeAt) < halfCloseTimeout
		p.mu.Unlock()
		if open {
			return addr
		}
	}
	return ""
}

// A probeConn is the connection of an unanswered probe, whose listener may be a Java node.
type probeConn struct {
	conn   net.Conn
	closed bool // the listener closed the connection after the probe
	at     time.Time
}

// detectGeneration returns the JCS version to use for the peer, and the time at which the peer was
// found to be listening. A process of another JCS version may have taken over the address, so it
// probes the address unless an announcement makes that unnecessary.
func (p *peer) detectGeneration(ctx context.Context) (g *jcs.Generation, listening time.Time, err error) {
	p.mu.Lock()
	g = p.gen
	// Skip the probe if the node has only just announced itself. Also skip it if the node announced
	// itself as JCS 3 or 4, because messages in that format cannot harm whatever listens there.
	fresh := time.Since(p.announcedAt) < p.l.c.Fresh || g.Framed && !p.announcedAt.IsZero()
	if p.announcedAt.IsZero() {
		if g = p.l.c.Gen; p.useOtherStreamGen {
			g = otherStream(g)
		}
	}
	a := p.pendingProbe
	p.pendingProbe = nil
	p.mu.Unlock()
	if fresh {
		a.close()
		return g, time.Now(), nil
	}
	// Send a probe, unless Links.Probe has left a connection to use.
	if a == nil {
		conn, closed, err := dialFunc(p.l.dial).sendProbe(ctx, p.addr)
		switch {
		case err != nil:
			return nil, time.Time{}, err
		case conn == nil:
			return nil, time.Time{}, errLateral
		}
		a = &probeConn{conn, closed, time.Now()}
	}
	// A listener that closes the connection, at once or after a half-close, is JCS 3 or 4 and
	// expects length-prefixed frames.
	is := a.closed
	if a.closed {
		a.conn.Close()
	} else if is, err = detectFraming(ctx, a.conn); err != nil {
		return nil, time.Time{}, err
	}
	switch {
	case is && !g.Framed:
		return jcs.JCS3, a.at, nil // assume JCS 3, because JCS 4 is not released
	case !is && g.Framed:
		return nil, time.Time{}, errStream
	}
	return g, a.at, nil
}

func (a *probeConn) close() {
	if a != nil {
		a.conn.Close()
	}
}

// otherStream returns the JCS version to try in place of g, since a probe cannot tell JCS 1.3 from
// JCS 2. It returns JCS 1.3.3 for JCS 2, and otherwise JCS 2.
func otherStream(g *jcs.Generation) *jcs.Generation {
	if g == jcs.JCS2 {
		return jcs.JCS133
	}
	return jcs.JCS2
}

// errStream is returned if JCS 3 or 4 is configured but the node behaves like JCS 1.3 or 2. Lateral
// does not fall back to the older format. A paused JCS 3 node behaves in the same way, and the
// older format's stream header would kill its listener.
var errStream = errors.New("it does not accept messages of JCS 3 or 4, whose classes this node's configuration uses: " +
	"it is a JCS 1.3 or 2 node, or its process is paused; use the classes of its generation (jcs.auxiliary.NAME)")

// freshTime is how long an announcement, or a late reply to a probe, is trusted to identify the
// listener at an address. No other JVM can start at that address in so short a time.
const freshTime = 300 * time.Millisecond

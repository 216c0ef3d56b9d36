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

// The first bytes on a connection can end the listener of a Java node for all its peers. JCS
// 3.2.1 and 4 read the first four bytes as the length of a message and allocate that much: a
// stream header of JCS 1.3 and 2 (AC ED 00 05) is a negative length, a mesh hello 1.3 GB, a
// TLS ClientHello 369 MB. JCS 1.3 and 2 read a stream header; they log anything else and
// abandon only that connection. So the one opening that is harmless to all of them is a
// complete message of JCS 3, in one segment. The listener's reaction shows what it is:
//
//	Lateral          answers with Magic
//	JCS 3.2.1, 4     ignore a DISPOSE, and close the connection when the other half
//	                 is closed; with another serializer they close it at once
//	JCS 1.3, 2       do nothing, until the garbage collector closes the socket
//	another program  answers something, or closes without having read everything
//
// JCS sends nothing except answers, so any answer shows that it is not a Java node.

// Question is that message. Every Lateral node answers it with Magic; if it does not talk to
// Java nodes and does not know the question, it closes the connection.
var Question = question()

func question() string {
	w := jcs.NewWriter(jcs.JCS3, jcs.Serializer{})
	b, err := w.Encode(&jcs.Message{Gen: jcs.JCS3, Op: jcs.Dispose, Hash: jcs.NoHash, Element: jcs.Element{Region: probeRegion}})
	if err != nil {
		panic(err) // the result is the same each time
	}
	return string(b)
}

const (
	// probeRegion marks a DISPOSE as a probe for Lateral.
	probeRegion = "lateral?"
	// halfCloseTimeout is how long to wait for a listener to close a half-closed connection. One
	// that has not done so is JCS 1.3 or 2. JCS 3 and 4 close it within a millisecond, unless
	// the JVM is paused.
	halfCloseTimeout = 2 * time.Second
	// streamPause is the pause before a JCS 1.3 or 2 node is probed again although the
	// configuration names the classes of a later generation: the node logs each attempt.
	streamPause = time.Minute
	// silentProbeTime is how long an unanswered probe counts where no Java node is expected.
	silentProbeTime = 2 * time.Second
)

// ErrJava is returned by Probe for the address of a Java node: this package dials it, not the
// mesh.
var ErrJava = errors.New("a Java node listens there: it uses the JCS protocol, which has one connection each way")

// ErrUnspoken is returned by a Prober for such an address.
var ErrUnspoken = errors.New("a Java node listens there, or a process that does not answer: the mesh does not speak to it. " +
	"Java nodes are dialled where TcpServers names them or discovery finds them; with a cluster secret also AllowUnauthenticatedJCS=true and AllowJCSFrom are needed")

type dialFunc func(ctx context.Context, addr string) (net.Conn, error)

// sendProbe sends the question to an address. It returns the connection if a Java node may listen
// there, and closed if that node has closed it already; nil means that no Java node does.
func (dial dialFunc) sendProbe(ctx context.Context, addr string) (silent net.Conn, closed bool, err error) {
	began := time.Now()
	conn, err := dial(ctx, addr)
	if err != nil {
		return nil, false, err
	}
	defer context.AfterFunc(ctx, func() { conn.SetDeadline(time.Unix(1, 0)) })()
	conn.SetDeadline(time.Now().Add(probeTime + 2*time.Since(began))) // dialling took a round trip
	if _, err = io.WriteString(conn, Question); err == nil {
		_, err = conn.Read(make([]byte, 64)) // read the whole answer: closing with unread bytes would look like a failure there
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
	return nil, false, nil // it has answered, or closed without reading everything
}

// detectFraming reports whether a listener that did not answer the question is JCS 3 or 4. It closes
// the connection.
func detectFraming(ctx context.Context, conn net.Conn) (is bool, err error) {
	defer conn.Close()
	half, ok := conn.(interface{ CloseWrite() error })
	if !ok {
		return false, errors.New("this network has no half-closed connections, by which generations of JCS are told apart")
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

// A Prober keeps the mesh from dialling Java nodes when the endpoint does not talk to them.
// The connection of a probe stays open for as long as the node exists, so that the node is not
// probed repeatedly.
type Prober struct {
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// ExpectsJava may be nil, which stands for true. Without Java nodes, a probe is repeated after silentProbeTime: its
	// connection may have been reset at the other end only, and would then never end.
	ExpectsJava func() bool

	mu      sync.Mutex // guards what follows
	held    map[string]net.Conn
	closed  bool
	reading sync.WaitGroup
}

// Probe returns nil if the mesh may dial an address now, and ErrUnspoken if a Java node may
// listen there.
func (p *Prober) Probe(ctx context.Context, addr string) error {
	p.mu.Lock()
	held := p.held[addr] != nil
	p.mu.Unlock()
	if held {
		return ErrUnspoken
	}
	conn, closed, err := dialFunc(p.Dial).sendProbe(ctx, addr)
	if conn == nil {
		return err
	}
	if closed {
		conn.Close()
		return ErrUnspoken
	}
	p.hold(addr, conn)
	return ErrUnspoken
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
		conn.Read(make([]byte, 1)) // the late answer of a Lateral node, or the end
		conn.Close()
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.held, addr)
	})
}

// Close closes the connections that Probe has left open; no more are kept.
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
// Config.Dial may refuse an address with ErrUnspoken.
func (l *Links) Probe(ctx context.Context, addr string) error {
	l.mu.Lock()
	java, tried, answered := l.peers[addr], l.unreachable[addr], l.lateReplies[addr]
	l.mu.Unlock()
	if java == nil && time.Since(answered) < freshTime { // the next answer would be as late
		return nil
	}
	if java != nil && java.connected() {
		return ErrJava
	}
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
	l.configure(addr, &probeConn{conn, closed, time.Now()})
	return ErrJava
}

// Recheck has some addresses probed again, at which a Lateral node says that it listens. A stopped process is as silent
// as JCS 1.3, and its late answer may have been lost with a connection that was reset at one end only.
func (l *Links) Recheck(addrs []string) {
	for _, p := range l.list() {
		p.mu.Lock()
		if p.conn != nil && p.announcedAt.IsZero() && slices.Contains(addrs, p.conn.RemoteAddr().String()) {
			p.conn.Close()
		}
		p.mu.Unlock()
	}
}

// Unidentified returns a configured address that counts as a Java node's only because it has not
// answered a probe so far, or "". A Lateral node on a busy host may still do that.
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

// An probeConn is the connection of a probe that a Java node may have received.
type probeConn struct {
	conn   net.Conn
	closed bool // by the node, after the question
	at     time.Time
}

// detectGeneration returns the generation for talking to a peer, and since when the peer is known to
// listen. Unless the peer has just announced itself, another process of another generation may
// listen at its address by now.
func (p *peer) detectGeneration(ctx context.Context) (g *jcs.Generation, listening time.Time, err error) {
	p.mu.Lock()
	g = p.gen
	fresh := time.Since(p.announcedAt) < p.l.c.Fresh || g.Framed && !p.announcedAt.IsZero() // its messages harm no listener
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
	is := a.closed
	if a.closed {
		a.conn.Close()
	} else if is, err = detectFraming(ctx, a.conn); err != nil {
		return nil, time.Time{}, err
	}
	switch {
	case is && !g.Framed:
		return jcs.JCS3, a.at, nil // JCS 4 is not released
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

// otherStream returns JCS 2 for 1.3, and 1.3 for 2.
func otherStream(g *jcs.Generation) *jcs.Generation {
	if g == jcs.JCS2 {
		return jcs.JCS133
	}
	return jcs.JCS2
}

// errStream is returned for a node that does not take JCS 3 messages. A paused JVM looks the
// same, so nothing else is sent to it.
var errStream = errors.New("it does not accept messages of JCS 3 or 4, whose classes this node's configuration names: " +
	"it is a JCS 1.3 or 2 node, or its process is paused; name the classes of its generation (jcs.auxiliary.NAME)")

// freshTime is how long an announcement proves what listens at an address: no other JVM can
// have started there in that time.
const freshTime = 300 * time.Millisecond

// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"lateral/internal/base/javaser"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/jcs"
	"lateral/internal/cluster/netconn"
)

// An inboundConn is a connection on which a Java node sends changes and requests to this node.
type inboundConn struct {
	l     *Links
	conn  net.Conn
	since time.Time
	ser   jcs.Serializer // encodes replies; used only by the reading goroutine
	puts  *appliedPuts   // guarded by duplicateFilter.mu; nil until a tracked put is applied

	// probed is set once the client has sent a probe, which shows that it is a Lateral node. Only
	// the reading goroutine uses it.
	probed bool
	// greeting holds off dialing the client's host, where a JCS 1.3 node may be starting (see
	// dial_startup.go). A probe from the client stops the timer. It is nil for JCS 3 and 4.
	greeting *time.Timer

	mu        sync.Mutex // guards what follows
	gen       *jcs.Generation
	requester int64
	regions   map[string]bool
	// behind is how old the element of the last put was when it arrived, by its creation time. It
	// estimates how far the sender's clock is behind.
	behind time.Duration
	form   attributeForm // the serialized form of ElementAttributes in the last put
	// samples holds examples of the keys received, by region. They are kept per connection, because
	// a restarted node may use other key classes.
	samples map[string]Sample
}

// Serve handles a connection from a Java node until the connection fails or ctx is canceled, and
// then closes it. head holds the bytes already read from conn. It may be empty, because a JCS 3
// node sends nothing before its first message.
func (l *Links) Serve(ctx context.Context, conn net.Conn, head []byte) {
	defer conn.Close()
	in := &inboundConn{l: l, conn: conn, since: time.Now(), ser: l.c.Serializer, regions: map[string]bool{}, samples: map[string]Sample{}}
	if !l.admit(in) {
		l.counters.refused.Add(1)
		l.warn("connection refused", "from", conn.RemoteAddr().String(), "error", fmt.Sprintf("%d Java connections are open", maxInbound))
		return
	}
	defer l.unregister(in)
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	err := in.run(head)
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, net.ErrClosed), errors.Is(err, syscall.ETIMEDOUT):
		l.c.Logger.Info("jcs: a Java node's connection has closed", "from", conn.RemoteAddr().String(), "generation", in.family())
	default:
		l.counters.refused.Add(1)
		l.countRefused(in.family(), "", "", err)
		l.warn("a Java node's connection is refused", "from", conn.RemoteAddr().String(), "generation", in.family(), "error", err)
	}
}

func (l *Links) admit(in *inboundConn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.inbound) >= maxInbound {
		return false
	}
	l.inbound[in] = true
	l.counters.accepted.Add(1)
	return true
}

func (l *Links) unregister(in *inboundConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.inbound, in)
}

// inboundConns returns the open connections from Java nodes.
func (l *Links) inboundConns() []*inboundConn {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Keys(l.inbound))
}

func (in *inboundConn) family() string {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.gen == nil {
		return "unknown"
	}
	return in.gen.Family
}

// run applies messages until the connection ends, and returns the reason.
func (in *inboundConn) run(head []byte) error {
	keepAlive(in.conn, incomingKeepAlive)
	enlargeReceiveBuffer(in.conn)
	bytes, stop := readAhead(newQuickAckReader(in.conn, &in.l.counters.bytesIn), &in.l.readAheadBytes)
	defer stop()
	defer in.conn.Close()
	pace := &messageTimeoutReader{in: bytes, timeout: in.l.c.Message}
	// The first four bytes identify the protocol. If they have arrived already, the message timeout
	// starts here.
	if len(head) > 0 {
		pace.began = time.Now()
	} else {
		head = make([]byte, 4)
		if n, err := io.ReadFull(pace, head); err != nil {
			if n > 0 {
				err = io.ErrUnexpectedEOF
			}
			return err
		}
	}
	if in.l.c.ListenOnly && string(head) == netconn.Magic {
		return errObserver
	}
	if len(head) < 4 || !jcs.LooksLikeJCS([4]byte(head)) {
		return fmt.Errorf("it opens with % x, which is neither the mesh's protocol nor that of JCS", head)
	}
	r := jcs.NewReader(pace, head, in.l.c.Serializer)
	if !r.Framed() {
		// This may be a JCS 1.3 node that is about to open its port. See dial_startup.go.
		in.greeting = time.AfterFunc(greetTime, func() { in.l.noteInboundStream(netconn.RemoteIP(in.conn)) })
		defer in.greeting.Stop()
		// JCS sends the stream header at once, and its first message possibly much later.
		pace.began = time.Time{}
	}
	// Skip invalid messages, because the Java node might never reconnect. Give up only after many
	// in a row.
	for skipped := 0; ; {
		m, err := r.Next()
		pace.began = time.Time{}
		var skip *jcs.SkippedError
		switch {
		case err == nil:
			skipped = 0
		case errors.As(err, &skip):
			in.l.counters.skipped.Add(1)
			in.l.countRefused(in.family(), "", "", err)
			in.l.warn("invalid message", "from", in.conn.RemoteAddr().String(), "error", err)
			if errors.Is(err, javaser.ErrForgotten) {
				// The message refers to an object that this node has discarded, so do not count it
				// against the sender.
				continue
			}
			if skipped++; skipped > maxSkipped {
				return fmt.Errorf("%d invalid messages in a row; the last: %w", skipped, err)
			}
			continue
		default:
			return err
		}
		if err := in.handleMessage(m, r.Framed()); err != nil {
			return err
		}
	}
}

// A messageTimeoutReader fails if a message takes too long to arrive, so that a very slow client
// cannot tie up the memory of an incomplete message. There is no timeout between messages, because
// JCS sends nothing while idle.
type messageTimeoutReader struct {
	in      *readAheadBuffer
	timeout time.Duration
	began   time.Time // arrival of the current message's first byte; zero between messages
}

func (p *messageTimeoutReader) Read(b []byte) (int, error) {
	until := time.Time{}
	if !p.began.IsZero() {
		until = p.began.Add(p.timeout)
	}
	n, err := p.in.read(b, until)
	if n > 0 && p.began.IsZero() {
		p.began = time.Now()
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = fmt.Errorf("a message has not arrived completely within %v of its first byte", p.timeout)
	}
	return n, err
}

// handleMessage handles one message. It returns an error only if the connection must be closed.
func (in *inboundConn) handleMessage(m *jcs.Message, framed bool) error {
	l := in.l
	l.counters.messages.Add(1)
	// Answer a probe, so that the prober learns that this is a Lateral node.
	if m.Op == jcs.Dispose && m.Region == probeRegion && !l.c.ListenOnly {
		if in.probed = true; in.greeting != nil {
			in.greeting.Stop()
		}
		_, err := io.WriteString(in.conn, netconn.Magic)
		return err
	}
	if in.probed {
		// The sender is a Lateral node that has not read the reply to its probe yet. Ignore its
		// changes. They will arrive over the mesh with their real versions, whereas here they would
		// get new ones.
		return nil
	}
	in.note(m)
	switch {
	case m.Op == jcs.Dispose:
		return nil
	// Ignore this node's own changes.
	case m.Requester == l.c.Requester && !m.Op.IsRequest():
		l.counters.own.Add(1)
		return nil
	case in.isDuplicate(m):
		return nil
	}
	if l.observer != nil {
		l.observer.record(m, in.conn.RemoteAddr().String(), in.requesterID())
	}
	switch {
	case m.Op.IsRequest():
		return in.answer(m, framed)
	}
	in.apply(m)
	if m.Op == jcs.Update {
		in.noteAppliedPut(m)
	}
	return nil
}

func (in *inboundConn) note(m *jcs.Message) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.gen == nil {
		in.l.c.Logger.Info("jcs: a Java node has connected", "from", in.conn.RemoteAddr().String(), "generation", m.Gen.Family)
	}
	in.gen = m.Gen
	if m.Requester != 0 {
		in.requester = m.Requester
	}
	if m.Region != "" && len(in.regions) < maxPeerRegions {
		in.regions[m.Region] = true
	}
	if m.Op == jcs.Update {
		in.behind = in.l.c.Now().Sub(m.Attr.Created)
		in.form = formOf(m.Attr)
	}
}

// requesterID returns the requester ID of earlier messages on the connection. Requests may carry
// none.
func (in *inboundConn) requesterID() int64 {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.requester
}

// Accept serves a separate listener for Java nodes until ctx ends.
func (l *Links) Accept(ctx context.Context, ln net.Listener) error {
	defer context.AfterFunc(ctx, func() { ln.Close() })()
	var serving sync.WaitGroup
	defer serving.Wait()
	for {
		conn, err := ln.Accept()
		switch {
		case err == nil:
			serving.Go(func() { l.Serve(ctx, conn, nil) })
		case errors.Is(err, net.ErrClosed) || ctx.Err() != nil:
			return nil
		default: // a temporary error, such as running out of file descriptors
			sleep.For(ctx, firstRedialDelay)
		}
	}
}

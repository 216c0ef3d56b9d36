// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/base/watchdog"
	"lateral/internal/cluster/rawsock"
)

// A connReader is a buffered reader that fails if nothing arrives within its timeout. Its buffer is
// large only during heavy traffic, because a node may have hundreds of links, most of which carry
// only heartbeats.
type connReader struct {
	*bufio.Reader
	conn    net.Conn
	raw     io.Reader
	timeout atomic.Int64 // read timeout in ns; 0 while the deadline is managed by other code
	opened  time.Time
	expires time.Time // the deadline that readConn has set last
	// waiting is when the pending read began, in ns after opened; 0 if no read is pending; not
	// reset after an error.
	waiting atomic.Int64
	// lastRead is when the latest read began. busyUntil is calmAfter later than the latest read that
	// would have filled the small buffer.
	lastRead, busyUntil time.Time
}

const (
	smallInput = 4 << 10
	largeInput = 64 << 10
	// calmAfter is how long the traffic must stay low before the large read buffer is released. A
	// moderate load with an occasional large value must not allocate a new buffer for each.
	calmAfter = 2 * time.Second
)

func newConnReader(conn net.Conn) *connReader {
	in := &connReader{conn: conn, opened: time.Now()}
	in.raw, _ = rawsock.Raw(conn)
	in.Reader = bufio.NewReaderSize(readFunc(in.readConn), smallInput)
	return in
}

// resizeBuffer adapts the buffer size to the traffic, and reports whether traffic has been low for
// calmAfter. It is called between two frames.
func (in *connReader) resizeBuffer() (calm bool) {
	calm = !in.lastRead.Before(in.busyUntil)
	size := in.Size()
	switch {
	case in.Buffered() > 0:
	case calm && size > smallInput:
		in.Reader = bufio.NewReaderSize(readFunc(in.readConn), smallInput)
	case !calm && size < largeInput:
		in.Reader = bufio.NewReaderSize(readFunc(in.readConn), largeInput)
	}
	return calm
}

// hasFrame reports whether a whole frame is buffered.
func (in *connReader) hasFrame() bool {
	if in.Buffered() < HeaderSize {
		return false
	}
	header, _ := in.Peek(HeaderSize) // it is buffered
	return int64(in.Buffered()-HeaderSize) >= int64(binary.BigEndian.Uint32(header[1:]))
}

type readFunc func(p []byte) (int, error)

func (f readFunc) Read(p []byte) (int, error) { return f(p) }

func (in *connReader) readConn(p []byte) (int, error) {
	now := time.Now()
	in.lastRead = now
	in.waiting.Store(max(1, int64(now.Sub(in.opened))))
	if !now.Before(in.expires) {
		in.moveDeadline(now)
	}
	n, err := in.raw.Read(p)
	// The deadline may be left over from an earlier read. Extend it to this read's full timeout,
	// and try once more.
	if n == 0 && errors.Is(err, os.ErrDeadlineExceeded) {
		moved := in.moveDeadline(now)
		if moved {
			n, err = in.raw.Read(p)
		}
	}
	if err == nil {
		in.waiting.Store(0)
	}
	if n >= min(max(len(p), smallInput/2), smallInput) { // a TLS read never fills the large buffer
		in.busyUntil = now.Add(calmAfter)
	}
	return n, err
}

// moveDeadline sets the read deadline to began plus the timeout. It returns false if the timeout is
// disabled. Later reads reuse the deadline until it passes, which avoids resetting a timer for
// every frame.
func (in *connReader) moveDeadline(began time.Time) (moved bool) {
	timeout := time.Duration(in.timeout.Load())
	if timeout == 0 {
		return false
	}
	in.expires = began.Add(timeout)
	in.conn.SetReadDeadline(in.expires)
	// The link began closing concurrently, so restore the short final deadline.
	if in.timeout.Load() == 0 {
		in.conn.SetReadDeadline(time.Now().Add(goawayTimeout))
	}
	return true
}

// read runs the link's read loop. It returns the reason why the link closed.
func (l *Link) read() error {
	l.in.timeout.Store(int64(l.m.c.LinkTimeout))
	// The hello has been read, so any rawsock.Wrapper can be bypassed from here on.
	l.in.raw, _ = rawsock.Raw(l.conn)
	var why error
	watchdog.Run(func(resume func()) (relieved bool) {
		err := l.readFrames(resume)
		if err != nil {
			why = err
		}
		return err == nil
	})
	return why
}

// readFrames reads and handles frames until an error occurs. It returns nil if another goroutine
// has taken over the loop.
func (l *Link) readFrames(resume func()) error {
	var buf []byte
	for {
		relieved := !l.in.hasFrame() && l.m.layer.BeforeRead(l, l.in.Buffered() > 0, resume)
		if relieved {
			return nil
		}
		t, p, err := l.m.frames.read(l.in, buf)
		if err != nil {
			return l.readError(err)
		}
		l.m.counters.framesIn.Add(1)
		l.framesIn.Add(1)
		l.m.counters.bytesIn.Add(int64(HeaderSize + len(p)))
		// If the frame is refused because the peer's clock is ahead or this node is out of memory,
		// the peer cannot tell why. So send it the reason before closing.
		if err := l.handle(t, p); errors.As(err, &clockAheadError{}) || errors.Is(err, cache.ErrMemory) {
			l.goaway(goaway{Reason: "refused: " + err.Error()})
			l.in.timeout.Store(0)
			l.conn.SetReadDeadline(time.Now().Add(goawayTimeout))
			io.Copy(io.Discard, l.in) // drain the input until the peer has read the goaway and closed
			return err
		} else if err != nil {
			return err
		}
		// Reuse the buffer for the next frame, unless it is oversized.
		buf = p
		calm := l.in.resizeBuffer()
		if calm && cap(buf) > smallInput || cap(buf) > maxKeptBuffer {
			buf = nil // so that one huge value does not keep its memory for the life of the link
		}
		if calm && len(l.fragments) == 0 {
			l.fragments = nil
		}
	}
}

// maxKeptBuffer is the largest buffer that a link keeps for reuse between frames.
const maxKeptBuffer = 1 << 20

func (l *Link) readError(err error) error {
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET): // a process that dies with unread bytes sends a reset
		return errors.New("the peer closed the connection without a clean shutdown: its process has exited, or a firewall closed the connection")
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("nothing was received for %v: the process is stopped or the network drops packets", l.m.c.LinkTimeout)
	}
	return stripAddrs(err)
}

// peerSaidPrefix starts the text of an error whose reason was received from a peer.
const peerSaidPrefix = "the peer said: "

// errGoodbye is the error for a link that the peer closed or refused with a goaway frame.
type errGoodbye struct{ goaway }

func (e errGoodbye) Error() string { return peerSaidPrefix + Clean(e.Reason, MaxReason) }

// handle passes a frame of a registered type to its receiver.
func (l *Link) handle(t FrameType, p []byte) error {
	if t == frameFragment {
		return l.handleFragment(p) // handleFragment copies the bytes itself
	}
	s := &l.payload
	s.Rest, s.Bad, s.Frame = borrow.String(p), "", l.m.frames[t]
	if !s.Frame.Borrowed {
		s.Rest = string(p)
	}
	err := l.receiver(s.Frame)(l, s)
	s.Rest = "" // so that an idle link does not keep a frame in memory
	if err != nil {
		return err
	}
	return s.Err()
}

func (l *Link) handleSecondHello(*Payload) error { return ProtocolErrorf("a second hello") }

// handleGoaway processes a goaway frame, and returns the error that closes the link.
func (l *Link) handleGoaway(s *Payload) error {
	var g goaway
	if err := s.JSON(&g); err != nil {
		return err
	}
	for _, id := range decodeIDs(g.Ended) {
		l.m.frontier.Died(id)
	}
	if g.Leaving {
		// Set the ended flag before Died. Otherwise dropReplaced could report the exit to the
		// directory as a crash, before releaseLink has reported the goodbye.
		l.peer.ended.Store(true)
		l.m.frontier.Died(l.peer.id)
		l.peer.mu.Lock()
		l.peer.left = true
		l.peer.mu.Unlock()
	}
	missed := g.Leaving && g.Unread
	if missed {
		l.m.c.Logger.Info("a peer shut down with unsent changes; dropping copies that may be stale",
			"peer", l.Name(), "dropped", l.m.DropStale())
	}
	if g.saysDead() {
		l.m.rejoin(textfmt.Host(l.peer.Name()))
	}
	return errGoodbye{g}
}

// handleAck records how far the peer has applied this node's log.
func (l *Link) handleAck(s *Payload) error {
	applied, last := s.Uint64(), l.m.c.Log.Next()-1
	l.peer.ack(min(applied, last))
	return nil
}

// handleHeartbeat updates the round-trip time and the clock skew from a beat frame. It returns an
// error if the peer's clock is too far ahead.
func (l *Link) handleHeartbeat(s *Payload) error {
	theirs, echoed, held := int64(s.Uint64()), int64(s.Uint64()), int64(s.Uint64())
	if err := s.Err(); err != nil {
		return err
	}
	now := l.m.c.Now()
	l.mu.Lock()
	l.pong = pong{theirs: theirs, received: now}
	l.mu.Unlock()
	// Peers that share a clock also send its offset from their machine's clock, so that the skew
	// between the machines can be reported.
	shared, offsets := l.m.sharesClock(&l.peerHello), time.Duration(0)
	if shared && s.Rest != "" {
		offset := time.Duration(s.Uint64())
		offsets = l.m.c.Shared.Offset() - offset
		l.confirmsClock.Store(offset.Abs() < ClockGuard && now.Sub(time.Unix(0, theirs)).Abs() < l.m.c.LinkTimeout)
	}
	if echoed == 0 {
		return nil
	}
	// echoed is the time of our last heartbeat, and held is how long the peer waited before
	// returning it.
	if trip := now.UnixNano() - echoed - held; trip >= 0 {
		l.trip.Store(trip)
		l.peer.recordLatency(time.Duration(trip), false)
		l.peer.skew.Store(int64(estimateSkew(l.peer.Skew(), time.Duration(theirs-now.UnixNano())+offsets, time.Duration(trip))))
	}
	if shared {
		return nil
	}
	// Do not add half the round trip to the peer's time, because the round trip may include delays
	// on a busy host. The heartbeat was sent before it arrived, so the peer's clock is ahead by at
	// least the plain difference.
	return l.m.checkSkew("its clock", time.Unix(0, theirs).UnixMilli(), now.UnixMilli())
}

// Silence returns how long the current read of the connection has been waiting for data, or 0 if no
// read is waiting.
func (l *Link) Silence() time.Duration {
	since := l.in.waiting.Load()
	if since == 0 {
		return 0
	}
	return time.Since(l.in.opened) - time.Duration(since)
}

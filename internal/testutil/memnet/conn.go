// SPDX-License-Identifier: Apache-2.0

package memnet

import (
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

// A conn is one end of a connection.
type conn struct {
	n             *Net
	owner         *Host
	local, remote netip.AddrPort
	peer          *conn
	in, out       *stream

	closed      bool // by Close, or because the owning process has ended
	reset       bool // by the peer, or by Cut
	writeClosed bool // no more writes are allowed; set by CloseWrite and Close
	writing     bool // a Write is in progress; others wait, so that writes do not interleave
	abrupt      bool // SetLinger(0) was called, so Close sends RST
	hasRead     bool // Read has returned at least one byte

	readDeadline, writeDeadline deadline
}

// gone reports whether this end has been closed or reset, and so answers incoming data with RST.
func (c *conn) gone() bool { return c.closed || c.reset }

// HungUp reports whether FIN or RST has arrived, as POLLRDHUP does.
func (c *conn) HungUp() bool {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	return c.in.fin || c.reset
}

// PacketCounts returns how many packets this end has sent, including retransmissions, and how many of them
// SetPacketLoss has dropped.
func (c *conn) PacketCounts() (sent, lost uint32) {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	return c.out.packets, c.out.lostPackets
}

// LocalAddr returns a *net.TCPAddr.
func (c *conn) LocalAddr() net.Addr { return net.TCPAddrFromAddrPort(c.local) }

// RemoteAddr returns a *net.TCPAddr.
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.remote) }

// Read returns the bytes that have arrived, and blocks while there are none.
func (c *conn) Read(p []byte) (int, error) {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	for {
		switch {
		case c.closed:
			return 0, c.err("read", net.ErrClosed)
		case c.readDeadline.expired:
			return 0, c.err("read", os.ErrDeadlineExceeded)
		case len(p) == 0:
			return 0, nil
		case c.in.ready.Len() > 0:
			k, _ := c.in.ready.Read(p) // not empty: no error
			c.in.read += k
			c.hasRead = true
			c.in.releaseLocked()
			return k, nil
		case c.in.fin:
			return 0, io.EOF
		case c.reset:
			return 0, c.err("read", os.NewSyscallError("read", syscall.ECONNRESET))
		}
		c.in.arrived.Wait()
	}
}

// Write blocks until all of p has been copied into the connection's buffer.
func (c *conn) Write(p []byte) (int, error) {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	// Wait for any concurrent Write to finish, so that the bytes of two calls do not interleave.
	for c.writing {
		if err := c.writeErr(); err != nil {
			return 0, err
		}
		c.out.writable.Wait()
	}
	c.writing = true
	defer func() {
		c.writing = false
		c.out.writable.Broadcast()
	}()
	// Send as much as fits into the buffer, then wait for the reader to free more space.
	for done := 0; ; {
		if err := c.writeErr(); err != nil {
			return done, err
		}
		if done == len(p) {
			return done, nil
		}
		if room := Buffer - c.out.size; room > 0 {
			k := min(room, len(p)-done)
			if c.out.route.rate > 0 {
				k = min(k, ratedSegment)
			}
			c.out.sendLocked(segment{data: append([]byte(nil), p[done:done+k]...)})
			if done += k; done == len(p) {
				return done, nil // If these bytes provoked a reset, the next call reports it.
			}
			continue
		}
		c.out.writable.Wait()
	}
}

// WriteRoom returns how many bytes Write can accept without blocking.
func (c *conn) WriteRoom() int {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	if c.writing {
		return 0
	}
	return Buffer - c.out.size
}

func (c *conn) writeErr() error {
	switch {
	case c.closed:
		return c.err("write", net.ErrClosed)
	case c.writeDeadline.expired:
		return c.err("write", os.ErrDeadlineExceeded)
	case c.writeClosed, c.reset && c.in.fin:
		return c.err("write", os.NewSyscallError("write", syscall.EPIPE))
	case c.reset:
		return c.err("write", os.NewSyscallError("write", syscall.ECONNRESET))
	}
	return nil
}

// Close closes both directions. The peer still receives the bytes already written, unless this end
// has unread bytes or SetLinger(0) was called.
func (c *conn) Close() error {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	if c.closed {
		return c.err("close", net.ErrClosed)
	}
	c.closeLocked(c.abrupt)
	return nil
}

func (c *conn) closeLocked(abrupt bool) {
	if c.closed {
		return
	}
	c.closed = true
	switch {
	case c.reset:
	case abrupt, c.in.ready.Len() > 0:
		c.resetPeerLocked()
	case !c.writeClosed:
		c.out.sendLocked(segment{fin: true})
	}
	c.writeClosed = true
	c.in.ready.Reset()
	c.readDeadline.stop()
	c.writeDeadline.stop()
	c.wakeLocked()
	delete(c.owner.conns, c)
	c.n.forgetLocked(c)
}

// CloseWrite sends FIN but leaves the connection open for reading, like (*net.TCPConn).CloseWrite.
func (c *conn) CloseWrite() error {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	if c.closed {
		return c.err("close", net.ErrClosed)
	}
	if !c.writeClosed && !c.reset {
		c.writeClosed = true
		c.out.sendLocked(segment{fin: true})
	}
	c.wakeLocked()
	return nil
}

// SetLinger with 0 makes Close send RST and drop what is in flight; any other
// value restores the default.
func (c *conn) SetLinger(sec int) error {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	c.abrupt = sec == 0
	return nil
}

// resetPeerLocked discards the outgoing segments that are still in flight, and sends RST.
func (c *conn) resetPeerLocked() {
	if len(c.out.inFlight) > 0 && c.out.inFlight[0].rst {
		return // an RST is already in flight, and replacing it would only delay it
	}
	c.out.inFlight = nil
	c.out.sendLocked(segment{rst: true})
}

// abortLocked handles the arrival of RST at this end.
func (c *conn) abortLocked() {
	if c.reset {
		return
	}
	c.reset = true
	c.out.inFlight = nil
	c.wakeLocked()
}

func (c *conn) wakeLocked() {
	c.in.arrived.Broadcast()
	c.out.writable.Broadcast()
}

// SetDeadline sets both deadlines.
func (c *conn) SetDeadline(t time.Time) error {
	return c.setDeadlines(t, &c.readDeadline, &c.writeDeadline)
}

// SetReadDeadline sets the deadline for pending and future calls of Read.
func (c *conn) SetReadDeadline(t time.Time) error { return c.setDeadlines(t, &c.readDeadline) }

// SetWriteDeadline sets the deadline for pending and future calls of Write.
func (c *conn) SetWriteDeadline(t time.Time) error { return c.setDeadlines(t, &c.writeDeadline) }

func (c *conn) setDeadlines(t time.Time, ds ...*deadline) error {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	if c.closed {
		return c.err("set", net.ErrClosed)
	}
	for _, d := range ds {
		d.set(&c.n.mu, t, c.wakeLocked)
	}
	return nil
}

func (c *conn) err(op string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

// A deadline sets a flag at a given time, so that code waiting on a sync.Cond can check for a
// timeout. It is guarded by the mutex passed to set.
type deadline struct {
	expired bool
	timer   *time.Timer
	// incremented by stop, so that a timer which has already fired can tell it is obsolete
	gen int
}

// set replaces the deadline. When the deadline expires, wake is called with mu held. The zero time
// means no deadline.
func (d *deadline) set(mu *sync.Mutex, t time.Time, wake func()) {
	d.stop()
	d.expired = false
	if t.IsZero() {
		return
	}
	wait := time.Until(t)
	if wait <= 0 {
		d.expired = true
		wake()
		return
	}
	gen := d.gen
	d.timer = time.AfterFunc(wait, func() {
		mu.Lock()
		defer mu.Unlock()
		if d.gen == gen {
			d.expired = true
			wake()
		}
	})
}

func (d *deadline) stop() {
	d.gen++
	if d.timer != nil {
		d.timer.Stop()
		d.timer = nil
	}
}

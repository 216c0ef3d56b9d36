// SPDX-License-Identifier: Apache-2.0

package memnet

import (
	"net"
	"net/netip"
	"os"
	"sync"
	"time"
)

// A Listener accepts the connections to one port of a machine.
type Listener struct {
	h              *Host
	addr           netip.AddrPort
	queue          []*conn
	closed         bool
	acceptDeadline deadline
	arrived        *sync.Cond
}

// Accept waits for the next connection.
func (l *Listener) Accept() (net.Conn, error) {
	l.h.n.mu.Lock()
	defer l.h.n.mu.Unlock()
	for {
		switch {
		case l.closed:
			return nil, l.err("accept", net.ErrClosed)
		case l.acceptDeadline.expired:
			return nil, l.err("accept", os.ErrDeadlineExceeded)
		case len(l.queue) > 0:
			c := l.queue[0]
			l.queue = l.queue[1:]
			l.h.n.wakeDialsLocked() // a slot in the backlog has become free
			return c, nil
		}
		l.arrived.Wait()
	}
}

// SetDeadline sets the deadline for pending and future calls of Accept, like
// (*net.TCPListener).SetDeadline.
func (l *Listener) SetDeadline(t time.Time) error {
	l.h.n.mu.Lock()
	defer l.h.n.mu.Unlock()
	if l.closed {
		return l.err("set", net.ErrClosed)
	}
	l.acceptDeadline.set(&l.h.n.mu, t, l.arrived.Broadcast)
	return nil
}

// Close frees the port and resets the connections that wait for Accept.
func (l *Listener) Close() error {
	l.h.n.mu.Lock()
	defer l.h.n.mu.Unlock()
	if l.closed {
		return l.err("close", net.ErrClosed)
	}
	l.closeLocked()
	return nil
}

func (l *Listener) closeLocked() {
	l.closed = true
	l.acceptDeadline.stop()
	delete(l.h.m.ports, int(l.addr.Port()))
	for _, c := range l.queue {
		c.closeLocked(true)
	}
	l.queue = nil
	l.arrived.Broadcast()
	l.h.n.wakeDialsLocked() // refuse the dials that were waiting for a slot in the backlog
}

// ListenerID implements mesh.IdentifiedListener. The ID is unique among open listeners.
func (l *Listener) ListenerID() string { return "memnet " + l.addr.String() }

// Addr returns a *net.TCPAddr.
func (l *Listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }

func (l *Listener) err(op string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Addr: l.Addr(), Err: err}
}

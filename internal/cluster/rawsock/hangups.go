// SPDX-License-Identifier: Apache-2.0

package rawsock

import "net"

// HungUp reports whether the remote end is known to have closed the connection or its sending side. It
// reads nothing.
func HungUp(conn net.Conn) bool {
	conn = withoutTLS(conn)
	if known, ok := conn.(interface{ HungUp() bool }); ok { // for example, a connection of an in-memory network
		return known.HungUp()
	}
	return socketHungUp(conn)
}

func withoutTLS(conn net.Conn) net.Conn {
	if secured := TLSOf(conn); secured != nil {
		return secured.NetConn()
	}
	return conn
}

// HangUps finds the connections that have hung up among thousands, with one system call. The zero value
// is ready for use. It is not safe for concurrent use.
type HangUps struct {
	poller hangUpPoller
	polled map[int32]*watchedConn // by descriptor
	others map[*watchedConn]bool  // the connections that the poller cannot take
}

type watchedConn struct {
	conn   net.Conn
	hungUp func()
}

// Watch makes Poll call hungUp if the connection hangs up, or already has, until forget is called. A
// connection can have one watch at a time.
func (h *HangUps) Watch(conn net.Conn, hungUp func()) (forget func()) {
	if h.polled == nil {
		h.polled, h.others = map[int32]*watchedConn{}, map[*watchedConn]bool{}
	}
	w := &watchedConn{conn, hungUp}
	fd, armed := h.poller.arm(withoutTLS(conn))
	if !armed {
		h.others[w] = true
		return func() { delete(h.others, w) }
	}
	h.polled[fd] = w
	return func() {
		if h.polled[fd] == w {
			delete(h.polled, fd)
		}
	}
}

// Poll reports each watched connection that has hung up, once.
func (h *HangUps) Poll() {
	for w := range h.others {
		if HungUp(w.conn) {
			delete(h.others, w)
			w.hungUp()
		}
	}
	if len(h.polled) == 0 {
		return
	}
	h.poller.poll(func(fd int32) {
		// The event may stem from an earlier connection with the same descriptor.
		if w := h.polled[fd]; w != nil && HungUp(w.conn) {
			w.hungUp()
		}
	})
}

// Close releases the descriptor of h. Watch must not be called afterwards.
func (h *HangUps) Close() {
	h.poller.close()
	*h = HangUps{}
}

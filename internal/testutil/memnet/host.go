// SPDX-License-Identifier: Apache-2.0

package memnet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

// These are the times after which connect fails on Linux.
const (
	noRouteAfter = 3 * time.Second   // no host has the address
	noReplyAfter = 127 * time.Second // tcp_syn_retries = 6
)

// firstPort and lastPort bound the ephemeral ports, like Linux's ip_local_port_range.
const firstPort, lastPort = 32768, 60999

// A machine holds the ports of one IP address, which all processes at that address share.
type machine struct {
	addr  netip.Addr
	main  *Host
	ports map[int]*Listener // the ports in use; the value is nil unless a listener has the port
	next  int
}

// A Host is one process on a simulated machine. It owns listeners, connections and multicast
// sockets, which Kill closes together.
type Host struct {
	n     *Net
	m     *machine
	conns map[*conn]struct{}
}

// Host returns the main process of the machine with the given address. The first call for an
// address adds the machine to the network.
func (n *Net) Host(addr netip.Addr) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	m := n.machines[addr]
	if m == nil {
		m = &machine{addr: addr, ports: make(map[int]*Listener), next: firstPort}
		m.main = &Host{n: n, m: m, conns: make(map[*conn]struct{})}
		n.machines[addr] = m
	}
	return m.main
}

// Process returns a new process on the same machine. It shares h's address and port space, but is
// not affected by h.Kill.
func (h *Host) Process() *Host {
	return &Host{n: h.n, m: h.m, conns: make(map[*conn]struct{})}
}

// Addr returns the address of the host.
func (h *Host) Addr() netip.Addr { return h.m.addr }

// Kill ends the process abruptly. Its listeners close, idle connections on an unblocked route send
// FIN, and all other connections are reset and lose their outgoing bytes in flight. That is harsher
// than kill -9 on a machine that keeps running, which Exit simulates. The Host can listen and dial
// again at once, as a restarted service would.
func (h *Host) Kill() { h.end(true) }

// Exit ends the process as a real kernel does, even after kill -9. Connections deliver the bytes
// already written and then send FIN. Only connections with unread bytes send RST.
func (h *Host) Exit() { h.end(false) }

func (h *Host) end(abrupt bool) {
	h.n.mu.Lock()
	defer h.n.mu.Unlock()
	for _, port := range slices.Sorted(maps.Keys(h.m.ports)) {
		if l := h.m.ports[port]; l != nil && l.h == h {
			l.closeLocked()
		}
	}
	cs := slices.SortedFunc(maps.Keys(h.conns), func(a, b *conn) int {
		return cmp.Or(a.local.Compare(b.local), a.remote.Compare(b.remote))
	})
	for _, c := range cs {
		idle := len(c.out.inFlight) == 0 && !c.out.route.blocked
		c.closeLocked(abrupt && !idle)
	}
	for _, g := range slices.Clone(h.n.groups) {
		if g.h == h {
			g.closeLocked()
		}
	}
}

// Listen listens on a TCP port, or on a free port if port is 0. It fails with EADDRINUSE if another
// listener on the machine has the port.
func (h *Host) Listen(port int) (net.Listener, error) {
	h.n.mu.Lock()
	defer h.n.mu.Unlock()
	if port == 0 {
		port = h.m.allocPortLocked(nil)
	}
	l := &Listener{h: h, addr: netip.AddrPortFrom(h.m.addr, uint16(port)), arrived: sync.NewCond(&h.n.mu)}
	if port <= 0 || port > 65535 {
		return nil, l.err("listen", os.NewSyscallError("bind", syscall.EINVAL))
	}
	if old, ok := h.m.ports[port]; ok && old != nil {
		return nil, l.err("listen", os.NewSyscallError("bind", syscall.EADDRINUSE))
	}
	h.m.ports[port] = l
	return l, nil
}

// allocPortLocked assigns a free ephemeral port to l and returns it. It returns 0 if all ports are
// in use.
func (m *machine) allocPortLocked(l *Listener) int {
	for range lastPort - firstPort + 1 {
		port := m.next
		if m.next++; m.next > lastPort {
			m.next = firstPort
		}
		if _, taken := m.ports[port]; !taken {
			m.ports[port] = l
			return port
		}
	}
	return 0
}

func (m *machine) freePortLocked(port int) {
	if l, ok := m.ports[port]; ok && l == nil {
		delete(m.ports, port)
	}
}

// Dial connects to "address:port" or "name:port". A loopback address refers to h's own machine.
// While either direction is blocked, Dial waits until ctx is done or the connect timeout expires.
// It fails with ECONNREFUSED if nothing listens on the port.
func (h *Host) Dial(ctx context.Context, addr string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(h.n.resolve(addr))
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: fmt.Errorf("%w: neither address:port nor NAME:port of a name that memnet was told", err)}
	}
	if to.Addr().IsLoopback() || to.Addr().IsUnspecified() {
		to = netip.AddrPortFrom(h.m.addr, to.Port())
	}
	c, err := h.dial(ctx, to)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(to), Err: err}
	}
	return c, nil
}

var errNoReply = os.NewSyscallError("connect", syscall.ETIMEDOUT)

func (h *Host) dial(ctx context.Context, to netip.AddrPort) (*conn, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, noReplyAfter, errNoReply)
	defer cancel()
	for {
		// Simulate the handshake's round trip, or the wait for an address that no host has.
		h.n.mu.Lock()
		end := h.n.destinationLocked(h.m.addr, to.Addr())
		there, _ := h.n.routeLocked(h.m.addr, end).transit()
		back, _ := h.n.routeLocked(end, h.m.addr).transit()
		trip := there + back
		_, known := h.n.machines[end]
		h.n.mu.Unlock()
		if !known {
			trip = noRouteAfter
		}
		if err := sleepContext(ctx, trip); err != nil {
			return nil, err
		}
		c, changed, err := h.connect(to)
		if c != nil || err != nil {
			return c, err
		}
		// The handshake got no answer. Try again when a route opens or a backlog changes.
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, dialContextError(ctx)
		}
	}
}

func sleepContext(ctx context.Context, d time.Duration) error {
	if ctx.Err() != nil {
		return dialContextError(ctx)
	}
	if d <= 0 {
		return nil
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return dialContextError(ctx)
	}
}

// dialContextError returns the error for a dial whose context is done: ETIMEDOUT if the simulated
// connect timeout expired, and otherwise the caller's context error.
func dialContextError(ctx context.Context) error {
	if cause := context.Cause(ctx); errors.Is(cause, errNoReply) {
		return cause
	}
	return ctx.Err()
}

// connect attempts the TCP handshake. If the handshake gets no answer, connect returns neither a
// connection nor an error, but a channel that is closed when a retry may succeed.
func (h *Host) connect(to netip.AddrPort) (*conn, <-chan struct{}, error) {
	n := h.n
	n.mu.Lock()
	defer n.mu.Unlock()
	end := n.destinationLocked(h.m.addr, to.Addr())
	m := n.machines[end]
	if m == nil {
		return nil, nil, os.NewSyscallError("connect", syscall.EHOSTUNREACH)
	}
	there, back := n.routeLocked(h.m.addr, end), n.routeLocked(end, h.m.addr)
	if there.blocked && there.rejects {
		return nil, nil, os.NewSyscallError("connect", syscall.ECONNREFUSED)
	}
	if there.blocked || back.blocked {
		return nil, n.changed, nil
	}
	l := m.ports[int(to.Port())]
	if l == nil {
		return nil, nil, os.NewSyscallError("connect", syscall.ECONNREFUSED)
	}
	// Like Linux, do not answer while the listener's backlog is full.
	if len(l.queue) >= Backlog {
		return nil, n.changed, nil
	}
	port := h.m.allocPortLocked(nil)
	if port == 0 {
		return nil, nil, os.NewSyscallError("connect", syscall.EADDRNOTAVAIL)
	}
	// Create both ends. The accepting end sees the dialler's address after any masquerading.
	from := netip.AddrPortFrom(h.m.addr, uint16(port))
	c := &conn{n: n, owner: h, local: from, remote: to}
	d := &conn{n: n, owner: l.h, local: netip.AddrPortFrom(end, to.Port()), remote: netip.AddrPortFrom(n.sourceAddrLocked(h.m.addr, end), uint16(port)), peer: c}
	c.peer = d
	c.out, d.out = newStream(n, d, there, back), newStream(n, c, back, there)
	c.in, d.in = d.out, c.out
	h.conns[c] = struct{}{}
	l.h.conns[d] = struct{}{}
	n.conns = append(n.conns, c)
	l.queue = append(l.queue, d)
	l.arrived.Signal()
	return c, nil, nil
}

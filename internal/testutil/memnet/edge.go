// SPDX-License-Identifier: Apache-2.0

package memnet

import (
	"context"
	"net"
	"net/netip"
	"sync/atomic"

	"lateral/internal/cluster/beacon"
)

// An Edge is one simulated process's access to the network. It implements nodeenv.Network, so a
// node can run on it.
type Edge struct {
	h    *Host
	dead atomic.Bool
}

// Edge returns the network access of a new process on h's machine.
func (h *Host) Edge() *Edge { return &Edge{h: h.Process()} }

// Listen listens on a TCP port. It ignores the address argument, because a machine has only one
// address.
func (e *Edge) Listen(_ string, port int) (net.Listener, error) { return e.h.Listen(port) }

// Dial connects to an address like Host.Dial. It fails with net.ErrClosed after Die.
func (e *Edge) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if e.dead.Load() {
		return nil, net.ErrClosed
	}
	c, err := e.h.Dial(ctx, addr)
	if err == nil && e.dead.Load() { // Die was called during the dial
		c.Close()
		return nil, net.ErrClosed
	}
	return c, err
}

// Multicast joins a group.
func (e *Edge) Multicast(c beacon.Config) (beacon.Conn, func(context.Context) error, error) {
	g, err := e.h.Multicast(c.Group)
	return g, nil, err
}

// LookupNetIP resolves a name registered with Net.Name.
func (e *Edge) LookupNetIP(ctx context.Context, network, name string) ([]netip.Addr, error) {
	return e.h.n.LookupNetIP(ctx, network, name)
}

// LookupSRV always reports "no such host", because the network has no SRV records.
func (e *Edge) LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error) {
	return e.h.n.LookupSRV(ctx, service, proto, name)
}

// Die simulates a crash of the process. It closes the process's sockets with Host.Kill, and makes
// Dial fail even if the process's goroutines keep running.
func (e *Edge) Die() {
	e.dead.Store(true)
	e.h.Kill()
}

// Dead reports whether Die was called.
func (e *Edge) Dead() bool { return e.dead.Load() }

// Addr returns the IP address of the process's host.
func (e *Edge) Addr() netip.Addr { return e.h.Addr() }

// IsPrivate implements nodeenv.PrivateNetwork.
func (e *Edge) IsPrivate() bool { return !e.h.n.Public }

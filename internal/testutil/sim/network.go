// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"context"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"lateral/internal/cluster/beacon"
	"lateral/internal/cluster/discovery"
	"lateral/internal/testutil/memnet"
)

// An outlet is one process's access to the simulated network. It stops dialling once the process is
// dead.
type outlet struct {
	discovery.Resolver
	host *memnet.Host
	dead atomic.Bool
	slow *atomic.Int64 // the host's delay before each read, in ns

	multicast bool // its datagrams reach other hosts
}

// Addr returns the host's address, which lets a node distinguish its own disk from a clone.
func (o *outlet) Addr() netip.Addr { return o.host.Addr() }

// IsPrivate implements nodeenv.PrivateNetwork.
func (*outlet) IsPrivate() bool { return true }

func (o *outlet) Listen(_ string, port int) (net.Listener, error) {
	l, err := o.host.Listen(port)
	if err != nil {
		return nil, err
	}
	return listener{l, o}, nil
}

func (o *outlet) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if o.dead.Load() {
		return nil, net.ErrClosed
	}
	c, err := o.host.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	if o.dead.Load() { // it died while it dialled
		c.Close()
		return nil, net.ErrClosed
	}
	return &slowConn{c.(halfCloser), o}, nil
}

func (o *outlet) Multicast(c beacon.Config) (beacon.Conn, func(context.Context) error, error) {
	group, err := o.host.Multicast(c.Group)
	if err != nil || o.multicast {
		return group, nil, err
	}
	return filtered{group}, nil, nil
}

// filtered is a multicast connection that drops everything sent, like the networks of most clouds.
type filtered struct{ beacon.Conn }

func (filtered) Send([]byte) error { return nil }

type listener struct {
	net.Listener
	o *outlet
}

func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &slowConn{c.(halfCloser), l.o}, nil
}

// halfCloser is the part of a TCP connection's interface that links use.
type halfCloser interface {
	net.Conn
	CloseWrite() error
	WriteRoom() int
	PacketCounts() (sent, lost uint32)
}

// A slowConn delays each read while its host is set to be slow.
type slowConn struct {
	halfCloser
	o *outlet
}

func (c *slowConn) Read(p []byte) (int, error) {
	if d := c.o.slow.Load(); d > 0 {
		time.Sleep(time.Duration(d))
	}
	return c.halfCloser.Read(p)
}

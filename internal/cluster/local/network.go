// SPDX-License-Identifier: Apache-2.0

package local

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"lateral/beacon"
	"lateral/internal/ops/sysinfo"
)

// A Network is where a node's sockets come from. The machine's own is the
// default; tests use one in memory.
type Network interface {
	// Listen opens a TCP listener on host:port; host "" is every address.
	Listen(host string, port int) (net.Listener, error)
	// Dial connects to "host:port", resolving names anew each time.
	Dial(ctx context.Context, addr string) (net.Conn, error)
	// Multicast opens a discovery group. run, if not nil, is to be run for as
	// long as the group is used.
	Multicast(c beacon.Config) (conn beacon.Conn, run func(context.Context) error, err error)
}

// A PromptNetwork is a Network on which members are found sooner than within the usual second.
type PromptNetwork interface{ DiscoveryTime() time.Duration }

// A TierNetwork is a Network that may have the servers of the cluster's tier too. Otherwise the dialer is nil.
type TierNetwork interface {
	TierDialer() func(ctx context.Context, addr string) (net.Conn, error)
}

// Machine is the Network of this machine.
type Machine struct{}

func (Machine) Listen(h string, port int) (net.Listener, error) {
	ln, err := net.Listen("tcp", net.JoinHostPort(h, strconv.Itoa(port)))
	if err != nil {
		return nil, err
	}
	return probeListener{ln, socketID(ln.Addr())}, nil
}

func (Machine) Dial(ctx context.Context, addr string) (net.Conn, error) {
	// Liveness is ours: heartbeats notice in seconds what keep-alive does in minutes.
	d := net.Dialer{KeepAlive: -1}
	return d.DialContext(ctx, "tcp", addr)
}

func (Machine) Multicast(c beacon.Config) (beacon.Conn, func(context.Context) error, error) {
	c.RouteTo = func(group netip.Addr) (string, error) {
		r, err := sysinfo.RouteTo(group)
		return r.Interface, err
	}
	b, err := beacon.Open(c)
	if err != nil {
		return nil, nil, err
	}
	return b, b.Run, nil
}

// ProbeOpening begins a connection by which another member measures how large packets may be:
// it needs only the acknowledgements of this host's kernel. It comes before TLS, and from any
// address.
const ProbeOpening = "LTR?"

// A probeListener discards connections that measure packet sizes.
type probeListener struct {
	net.Listener
	listenerID string
}

// ListenerID is that of mesh.IdentifiedListener.
func (d probeListener) ListenerID() string { return d.listenerID }

// Accept is that of net.Listener.
func (d probeListener) Accept() (net.Conn, error) {
	c, err := d.Listener.Accept()
	if tcp, ok := c.(*net.TCPConn); ok {
		return &probedConn{TCPConn: tcp}, err
	}
	return c, err
}

// A probedConn is a connection that was accepted. To its reader, one that only measures looks
// like one that was closed without a byte.
type probedConn struct {
	*net.TCPConn
	begun bool // something was read
}

// Unwrap is that of rawsock.Wrapper.
func (v *probedConn) Unwrap() net.Conn {
	if !v.begun {
		return nil
	}
	return v.TCPConn
}

// Read is that of net.Conn.
func (v *probedConn) Read(p []byte) (int, error) {
	n, err := v.TCPConn.Read(p)
	if v.begun || n == 0 {
		return n, err
	}
	v.begun = true
	if n < len(ProbeOpening) || string(p[:len(ProbeOpening)]) != ProbeOpening {
		return n, err
	}
	io.CopyN(io.Discard, v.TCPConn, maxProbe) // to its end: a close before that throws away what is on the way
	return 0, io.EOF
}

// socketID names a listening socket so that no two open ones have the same name,
// whatever the hosts are called and whatever addresses they have: by the boot of the
// kernel, the network namespace, address and port. "" is where the system does not tell.
func socketID(addr net.Addr) string {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	namespace, err2 := os.Readlink("/proc/self/ns/net")
	if cmp.Or(err, err2) != nil || len(strings.TrimSpace(string(boot))) == 0 {
		return ""
	}
	return fmt.Sprintf("%x", xxh3.HashString128(string(boot)+namespace+" "+addr.String()).Bytes())
}

// HasIP reports whether an address is one of this machine's.
func (n *Process) HasIP(ip string) bool {
	if host, ok := n.Network.(interface{ Addr() netip.Addr }); ok {
		return host.Addr().String() == ip
	}
	own, _ := net.InterfaceAddrs()
	return slices.ContainsFunc(own, func(a net.Addr) bool { return strings.HasPrefix(a.String(), ip+"/") }) || net.ParseIP(ip).IsLoopback()
}

// SuspensionOf returns clock.Shared.Suspended. A simulated host may have its own.
func SuspensionOf(network Network) func() time.Duration {
	if simulated, ok := network.(interface{ Suspended() time.Duration }); ok {
		return simulated.Suspended
	}
	return sysinfo.Suspended
}

// maxProbe bounds what is thrown away of such a connection, in bytes. How long it may last its reader says (OpenTimeOut).
const maxProbe = 256 << 10

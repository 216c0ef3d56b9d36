// SPDX-License-Identifier: Apache-2.0

package nodeenv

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
	"golang.org/x/net/ipv4"

	"lateral/internal/cluster/beacon"
	"lateral/internal/ops/sysinfo"
)

// A Network creates a node's sockets. The default is Machine, and tests use an in-memory network.
type Network interface {
	// Listen opens a TCP listener on host:port; host "" is every address.
	Listen(host string, port int) (net.Listener, error)
	// Dial connects to "host:port", resolving names anew each time.
	Dial(ctx context.Context, addr string) (net.Conn, error)
	// Multicast joins a discovery group. If run is not nil, the caller must run it for as long as
	// the group is in use.
	Multicast(c beacon.Config) (conn beacon.Conn, run func(context.Context) error, err error)
}

// A FastDiscoveryNetwork is a Network on which discovery takes less than the usual second.
type FastDiscoveryNetwork interface{ DiscoveryTime() time.Duration }

// A PrivateNetwork is a Network that may exist only inside this process. If IsPrivate returns true, no
// other machine can reach it, so its nodes need no secret.
type PrivateNetwork interface{ IsPrivate() bool }

// A TierNetwork is a Network that can also connect to the servers of the cluster's backing tier.
// TierDialer returns nil if the network has no such servers.
type TierNetwork interface {
	TierDialer() func(ctx context.Context, addr string) (net.Conn, error)
}

// A DatagramNetwork is a Network that can also send a UDP datagram to a single host. A datagram to a
// multicast group reaches only the sockets of this host.
type DatagramNetwork interface {
	SendDatagram(from netip.Addr, to netip.AddrPort, datagram []byte) error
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
	// Disable TCP keep-alive. The mesh's heartbeats detect a dead peer in seconds rather than
	// minutes.
	d := net.Dialer{KeepAlive: -1}
	return d.DialContext(ctx, "tcp", addr)
}

// SendDatagram implements DatagramNetwork.
func (Machine) SendDatagram(from netip.Addr, to netip.AddrPort, datagram []byte) error {
	conn, err := net.DialUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(from, 0)), net.UDPAddrFromAddrPort(to))
	if err != nil {
		return err
	}
	defer conn.Close()
	if to.Addr().IsMulticast() {
		if err := ipv4.NewPacketConn(conn).SetMulticastTTL(0); err != nil {
			return err
		}
	}
	_, err = conn.Write(datagram)
	return err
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

// ProbeOpening is the prefix of a connection that another member opens to measure the path MTU. The
// probe needs only TCP acknowledgements from this host's kernel. It is recognized before TLS, and
// accepted from any address.
const ProbeOpening = "LTR?"

// A probeListener is a listener whose connections silently discard MTU probes.
type probeListener struct {
	net.Listener
	listenerID string
}

// ListenerID implements mesh.IdentifiedListener.
func (d probeListener) ListenerID() string { return d.listenerID }

// Accept implements net.Listener.
func (d probeListener) Accept() (net.Conn, error) {
	c, err := d.Listener.Accept()
	if tcp, ok := c.(*net.TCPConn); ok {
		return &probedConn{TCPConn: tcp}, err
	}
	return c, err
}

// A probedConn is an accepted connection that may turn out to be an MTU probe. To its reader, a
// probe looks like a connection that was closed without sending anything.
type probedConn struct {
	*net.TCPConn
	begun bool // the first bytes have been read and checked
}

// Unwrap implements rawsock.Wrapper. It returns nil until the first bytes have been checked for
// ProbeOpening.
func (v *probedConn) Unwrap() net.Conn {
	if !v.begun {
		return nil
	}
	return v.TCPConn
}

// Read implements net.Conn.
func (v *probedConn) Read(p []byte) (int, error) {
	n, err := v.TCPConn.Read(p)
	if v.begun || n == 0 {
		return n, err
	}
	v.begun = true
	if n < len(ProbeOpening) || string(p[:len(ProbeOpening)]) != ProbeOpening {
		return n, err
	}
	// Drain the probe, because closing early would discard packets that are still in flight.
	io.CopyN(io.Discard, v.TCPConn, maxProbe)
	return 0, io.EOF
}

// socketID returns an ID that no other open listening socket has, even if hosts share names or
// addresses. It hashes the kernel's boot ID, the network namespace, the address and the port. It
// returns "" on systems that do not provide these.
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

// InNetworkOf reports whether this machine has an address in the subnet of ip. A simulated host's subnet
// has 256 addresses.
func (n *Process) InNetworkOf(ip string) bool {
	other := net.ParseIP(ip)
	if host, ok := n.Network.(interface{ Addr() netip.Addr }); ok {
		mask := net.CIDRMask(host.Addr().BitLen()-8, host.Addr().BitLen())
		return net.IP(host.Addr().AsSlice()).Mask(mask).Equal(other.Mask(mask))
	}
	own, _ := net.InterfaceAddrs()
	return slices.ContainsFunc(own, func(a net.Addr) bool {
		subnet, ok := a.(*net.IPNet)
		return ok && subnet.Contains(other)
	})
}

// SuspensionOf returns the function to use as SharedClock.Suspended: the simulated host's, if
// network provides one, and otherwise the machine's.
func SuspensionOf(network Network) func() time.Duration {
	if simulated, ok := network.(interface{ Suspended() time.Duration }); ok {
		return simulated.Suspended
	}
	return sysinfo.Suspended
}

// maxProbe limits how many bytes of a probe are drained, since any host can send one. The reader's
// deadline (OpenTimeOut) limits the time.
const maxProbe = 256 << 10

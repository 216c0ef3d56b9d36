// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"syscall"

	"lateral/beacon"
	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/cluster/discovery"
	"lateral/internal/cluster/mesh"
	"lateral/internal/ops/host"
)

// A netEndpoint is the network side of one lateral auxiliary. It knows no region and no database.
type netEndpoint struct {
	owner      endpointOwner
	n          *process
	name       string
	c          *ccf.Lateral
	mesh       *mesh.Mesh
	group      netip.AddrPort // invalid without discovery
	listener   net.Listener   // nil with Receive=false or Standalone=true
	conn       beacon.Conn    // nil without discovery
	runConn    func(context.Context) error
	disc       *discovery.Discoverer
	doubt      *mesh.OutageTracker // since when something may have been missed
	auth       *authenticator
	survey     surveying
	rejections rejections
	linkings   atomic.Uint64 // links that began to come up
}

// An endpointOwner answers what depends on Java nodes, or on the list of hosts.
type endpointOwner interface {
	// mayDial returns nil if the mesh may send its own first bytes to an address.
	mayDial(ctx context.Context, addr string) error
	// javaNode reports whether a member has turned out to be a Java node.
	javaNode(addrs []string) bool
	// refusedAt is given an address at which a dial has reached a process, and has then been refused.
	refusedAt(addr string)
	// refusedDial is given the source of a link that this endpoint has refused.
	refusedDial(from netip.Addr, why error)
	// faults returns what is wrong with the mesh of the whole node.
	faults() []cache.Fault
}

func (e *netEndpoint) cluster() string { return clusterOf(e.c) }

func clusterOf(c *ccf.Lateral) string { return cmp.Or(c.ClusterName, "default") }

// openSockets opens the listener, whose port it returns, and the group.
func (e *netEndpoint) openSockets() (port int, err error) {
	if e.c.Receive && !e.c.Standalone {
		e.listener, err = e.n.network.Listen(e.c.TcpListenerHost, e.c.TcpListenerPort)
		if err != nil {
			return 0, portError(e.c, err)
		}
		if a, ok := e.listener.Addr().(*net.TCPAddr); ok {
			port = a.Port
		}
	}
	if e.c.UdpDiscoveryEnabled {
		err = e.openGroup()
	}
	return port, err
}

func (e *netEndpoint) openGroup() (err error) {
	e.group = netip.AddrPortFrom(e.c.UdpDiscoveryAddr, uint16(e.c.UdpDiscoveryPort))
	source, _ := netip.ParseAddr(e.c.TcpListenerHost) // invalid: the interface's own
	e.conn, e.runConn, err = e.n.network.Multicast(beacon.Config{Group: e.group, Interfaces: e.c.Interface,
		Source: source, TTL: e.c.UdpTTL, Log: e.n.log.With("endpoint", e.name)})
	if err != nil {
		return fmt.Errorf("%s: discovery group %s: %w", e.c.Where["UdpDiscoveryPort"], e.group, err)
	}
	return nil
}

func (e *netEndpoint) closeSockets() {
	if e.listener != nil {
		e.listener.Close()
	}
	if e.conn != nil {
		e.conn.Close()
	}
}

// portError explains a listener that could not be opened: the port, where it is configured,
// and the process that has it.
func portError(l *ccf.Lateral, err error) error {
	if dns := (*net.DNSError)(nil); errors.As(err, &dns) || errors.Is(err, syscall.EADDRNOTAVAIL) {
		return fmt.Errorf("%s: TcpListenerHost %s is not an address of this host: %w", l.Where["TcpListenerHost"], l.TcpListenerHost, err)
	}
	addr := netip.IPv4Unspecified()
	if a, perr := netip.ParseAddr(l.TcpListenerHost); perr == nil {
		addr = a
	}
	owner := ""
	if p, oerr := host.OwnerOf("tcp", addr, uint16(l.TcpListenerPort)); oerr == nil {
		owner = fmt.Sprintf("; it is held by pid %d (%s)", p.PID, p.Name)
	}
	return fmt.Errorf("%s: TcpListenerPort %d cannot be opened: %w%s: peers could not reach this host; stop the other process or give one of the two another port",
		l.Where["TcpListenerPort"], l.TcpListenerPort, err, owner)
}

// dial is how the mesh reaches a peer.
func (e *netEndpoint) dial(ctx context.Context, addr string) (net.Conn, error) {
	if err := e.owner.mayDial(ctx, addr); err != nil {
		return nil, err
	}
	conn, err := e.n.network.Dial(ctx, addr)
	conn, err = e.auth.client(ctx, conn, err)
	if e.auth.mayGoPlain(err) {
		return e.n.network.Dial(ctx, addr)
	}
	return conn, err
}

// advertise is the host that peers are told to dial: without it they take the
// address that our links come from, which is another's where a listener is
// bound to one of several addresses of a machine.
func (e *netEndpoint) advertise() string {
	if a, err := netip.ParseAddr(e.c.TcpListenerHost); e.c.AdvertiseHost == "" && err == nil && !a.IsUnspecified() {
		return a.String()
	}
	return e.c.AdvertiseHost
}

// status adds what discovery knows to what the mesh says.
func (e *netEndpoint) status() cache.EndpointStatus {
	st := e.mesh.Status()
	st.Discovery, st.Standalone = e.discovery(), e.c.Standalone
	h := e.disc.Heard()
	st.Counters["packets"], st.Counters["packets_own"] = int64(h.Packets), int64(h.Own)
	st.Counters["packets_foreign"], st.Counters["packets_alien"] = int64(h.Foreign), int64(h.Alien)
	st.Counters["packets_undecodable"], st.Counters["packets_sent"] = int64(h.Undecodable), int64(h.Sent)
	st.Counters["packets_failed"], st.Counters["packets_unproven"] = int64(h.Failed), int64(h.Unproven)
	st.Security = e.auth.status()
	st.Apart, st.Served = e.apart()
	for addr, cluster := range e.disc.Foreigners() {
		if st.Others == nil {
			st.Others = map[string]string{}
		}
		st.Others[addr.Unmap().String()] = cluster
	}
	return st
}

// discovery says in words how members are found, and what is in the way.
func (e *netEndpoint) discovery() string {
	var parts []string
	if e.conn != nil {
		for _, s := range e.conn.Status() {
			p := "multicast " + e.group.String() + " on " + s.Interface
			if s.Reason != "" {
				p += ": " + s.Reason
			}
			parts = append(parts, p)
		}
		if len(parts) == 0 {
			parts = append(parts, "multicast "+e.group.String()+": no interface")
		}
	}
	if len(e.c.TcpServers) > 0 {
		parts = append(parts, "static "+strings.Join(e.c.TcpServers, ", "))
	}
	if len(e.c.InvitedBy) > 0 {
		parts = append(parts, "invited by "+strings.Join(e.c.InvitedBy, ", "))
	}
	if len(e.c.DnsPeers) > 0 {
		parts = append(parts, "DNS "+strings.Join(e.c.DnsPeers, ", "))
	}
	return cmp.Or(strings.Join(parts, "; "), "off")
}

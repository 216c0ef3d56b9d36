// SPDX-License-Identifier: Apache-2.0

// Package endpoints has the network side of a lateral auxiliary: its sockets (endpoint.go), which nodes may join (auth.go), why
// it may be apart from its cluster (rejected.go), and its part in a survey of the network (survey.go).
package endpoints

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
	"lateral/internal/cluster/local"
	"lateral/internal/cluster/mesh"
	"lateral/internal/ops/sysinfo"
)

// An Endpoint is the network side of one lateral auxiliary. It knows no region and no database.
type Endpoint struct {
	Owner      Owner
	Process    *local.Process
	Name       string
	Config     *ccf.Lateral
	Mesh       *mesh.Mesh
	Group      netip.AddrPort // invalid without discovery
	Listener   net.Listener   // nil with Receive=false or Standalone=true
	Conn       beacon.Conn    // nil without discovery
	RunConn    func(context.Context) error
	Discoverer *discovery.Discoverer
	Doubt      *mesh.OutageTracker // since when something may have been missed
	Auth       *authenticator
	survey     sharedSurvey
	Rejections rejections
	Linkings   atomic.Uint64 // links that began to come up
}

// An Owner answers what depends on Java nodes, or on the list of hosts.
type Owner interface {
	// MayDial returns nil if the mesh may send its own first bytes to an address.
	MayDial(ctx context.Context, addr string) error
	// JavaNode reports whether a member has turned out to be a Java node.
	JavaNode(addrs []string) bool
	// RefusedAt is given an address at which a dial has reached a process, and has then been refused.
	RefusedAt(addr string)
	// RefusedDial is given the source of a link that this endpoint has refused.
	RefusedDial(from netip.Addr, why error)
	// Faults returns what is wrong with the mesh of the whole node.
	Faults() []cache.Fault
}

func (e *Endpoint) Cluster() string { return ClusterOf(e.Config) }

func ClusterOf(c *ccf.Lateral) string { return cmp.Or(c.ClusterName, "default") }

// OpenSockets opens the listener and the group, and returns the listener's port.
func (e *Endpoint) OpenSockets() (port int, err error) {
	if e.Config.Receive && !e.Config.Standalone {
		e.Listener, err = e.Process.Network.Listen(e.Config.TcpListenerHost, e.Config.TcpListenerPort)
		if err != nil {
			return 0, portError(e.Config, err)
		}
		if a, ok := e.Listener.Addr().(*net.TCPAddr); ok {
			port = a.Port
		}
	}
	if e.Config.UdpDiscoveryEnabled {
		err = e.openGroup()
	}
	return port, err
}

func (e *Endpoint) openGroup() (err error) {
	e.Group = netip.AddrPortFrom(e.Config.UdpDiscoveryAddr, uint16(e.Config.UdpDiscoveryPort))
	source, _ := netip.ParseAddr(e.Config.TcpListenerHost) // invalid: the interface's own
	e.Conn, e.RunConn, err = e.Process.Network.Multicast(beacon.Config{Group: e.Group, Interfaces: e.Config.Interface,
		Source: source, TTL: e.Config.UdpTTL, Log: e.Process.Log.With("endpoint", e.Name)})
	if err != nil {
		return fmt.Errorf("%s: discovery group %s: %w", e.Config.Where["UdpDiscoveryPort"], e.Group, err)
	}
	return nil
}

func (e *Endpoint) CloseSockets() {
	if e.Listener != nil {
		e.Listener.Close()
	}
	if e.Conn != nil {
		e.Conn.Close()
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
	if p, oerr := sysinfo.OwnerOf("tcp", addr, uint16(l.TcpListenerPort)); oerr == nil {
		owner = fmt.Sprintf("; it is held by pid %d (%s)", p.PID, p.Name)
	}
	return fmt.Errorf("%s: TcpListenerPort %d cannot be opened: %w%s: peers could not reach this host; stop the other process or give one of the two another port",
		l.Where["TcpListenerPort"], l.TcpListenerPort, err, owner)
}

// Dial is how the mesh reaches a peer.
func (e *Endpoint) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if err := e.Owner.MayDial(ctx, addr); err != nil {
		return nil, err
	}
	conn, err := e.Process.Network.Dial(ctx, addr)
	conn, err = e.Auth.client(ctx, conn, err)
	if e.Auth.mayGoPlain(err) {
		return e.Process.Network.Dial(ctx, addr)
	}
	return conn, err
}

// Advertise is the host that peers are told to dial: without it they take the
// address that our links come from, which is another's where a listener is
// bound to one of several addresses of a machine.
func (e *Endpoint) Advertise() string {
	if a, err := netip.ParseAddr(e.Config.TcpListenerHost); e.Config.AdvertiseHost == "" && err == nil && !a.IsUnspecified() {
		return a.String()
	}
	return e.Config.AdvertiseHost
}

// Status adds what discovery knows to what the mesh says.
func (e *Endpoint) Status() cache.EndpointStatus {
	st := e.Mesh.Status()
	st.Discovery, st.Standalone = e.discovery(), e.Config.Standalone
	h := e.Discoverer.Heard()
	st.Counters["packets"], st.Counters["packets_own"] = int64(h.Packets), int64(h.Own)
	st.Counters["packets_foreign"], st.Counters["packets_alien"] = int64(h.Foreign), int64(h.Alien)
	st.Counters["packets_undecodable"], st.Counters["packets_sent"] = int64(h.Undecodable), int64(h.Sent)
	st.Counters["packets_failed"], st.Counters["packets_unproven"] = int64(h.Failed), int64(h.Unproven)
	st.Security = e.Auth.status()
	st.Apart, st.Served = e.Apart()
	for addr, cluster := range e.Discoverer.Foreigners() {
		if st.Others == nil {
			st.Others = map[string]string{}
		}
		st.Others[addr.Unmap().String()] = cluster
	}
	return st
}

// discovery says in words how members are found, and what is in the way.
func (e *Endpoint) discovery() string {
	var parts []string
	if e.Conn != nil {
		for _, s := range e.Conn.Status() {
			p := "multicast " + e.Group.String() + " on " + s.Interface
			if s.Reason != "" {
				p += ": " + s.Reason
			}
			parts = append(parts, p)
		}
		if len(parts) == 0 {
			parts = append(parts, "multicast "+e.Group.String()+": no interface")
		}
	}
	if len(e.Config.TcpServers) > 0 {
		parts = append(parts, "static "+strings.Join(e.Config.TcpServers, ", "))
	}
	if len(e.Config.InvitedBy) > 0 {
		parts = append(parts, "invited by "+strings.Join(e.Config.InvitedBy, ", "))
	}
	if len(e.Config.DnsPeers) > 0 {
		parts = append(parts, "DNS "+strings.Join(e.Config.DnsPeers, ", "))
	}
	return cmp.Or(strings.Join(parts, "; "), "off")
}

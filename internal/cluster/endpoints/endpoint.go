// SPDX-License-Identifier: Apache-2.0

// Package endpoints implements the network side of a lateral auxiliary: its sockets (endpoint.go),
// authentication of peers (auth.go), its confinement to one machine without a secret (confinement.go),
// diagnosis of why it may be separated from its cluster (rejected.go), and its part in a network survey (survey.go).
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

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/beacon"
	"lateral/internal/cluster/discovery"
	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/netconn"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/cluster/rawsock"
	"lateral/internal/cluster/rotation"
	"lateral/internal/cluster/secret"
	"lateral/internal/ops/sysinfo"
)

// An Endpoint holds the listener, discovery and mesh of one lateral auxiliary. It knows nothing
// about regions or databases.
type Endpoint struct {
	SecretDir string            // where a rotated secret is stored; "" if the node keeps nothing on disk
	Rotator   *rotation.Rotator // replaces the cluster secret; nil unless Rotates

	Owner      Owner
	Process    *nodeenv.Process
	Name       string
	Config     *ccf.Lateral
	Mesh       *mesh.Mesh
	Group      netip.AddrPort // the multicast group; invalid without discovery
	Listener   net.Listener   // nil with Receive=false or Standalone=true
	Conn       beacon.Conn    // nil without discovery
	RunConn    func(context.Context) error
	Discoverer *discovery.Discoverer
	Outages    *mesh.OutageTracker // tracks since when changes from peers may have been missed
	Auth       *authenticator
	survey     sharedSurvey
	Rejections rejections
	outsiders  outsiders
	Linkings   atomic.Uint64 // counts the links that have started to come up
}

// An Owner provides the decisions that an Endpoint cannot make itself, because they depend on Java
// nodes or on the list of hosts.
type Owner interface {
	// MayDial returns nil if the mesh may send Lateral's protocol to addr.
	MayDial(ctx context.Context, addr string) error
	// JavaNode reports whether a member has turned out to be a Java node.
	JavaNode(addrs []string) bool
	// RefusedAt is called when a dial has reached a process at addr, but authentication failed.
	RefusedAt(addr string)
	// RefusedDial is called when this endpoint has rejected an incoming link.
	RefusedDial(from netip.Addr, why error)
	// Faults returns the mesh problems of the whole node.
	Faults() []cache.Fault
}

func (e *Endpoint) Cluster() string { return ClusterOf(e.Config) }

func ClusterOf(c *ccf.Lateral) string { return cmp.Or(c.ClusterName, "default") }

// OpenSockets opens the TCP listener and joins the multicast group, as configured. It returns the
// listener's port.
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
	// If TcpListenerHost is not an IP address, source stays invalid, and each interface uses its
	// own address.
	source, _ := netip.ParseAddr(e.Config.TcpListenerHost)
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

// portError explains why the listener could not be opened. The message gives the port, where it is
// configured, and the process that is using it.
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

// Dial connects to a peer for the mesh, and authenticates the connection if that is configured.
func (e *Endpoint) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if err := e.Owner.MayDial(ctx, addr); err != nil {
		return nil, err
	}
	if e.Auth.Guard == nil {
		return e.dialPlain(ctx, addr)
	}
	conn, err := e.Process.Network.Dial(ctx, addr)
	conn, err = e.Auth.client(ctx, conn, err)
	if e.Auth.mayGoPlain(err) {
		return e.Process.Network.Dial(ctx, addr)
	}
	return conn, err
}

// DialQuietly connects to an address that is known to have a Lateral node, and authenticates the connection
// if that is configured. If this endpoint has a secret that the node does not share, it records nothing, and
// returns mesh.ErrStranger.
func (e *Endpoint) DialQuietly(ctx context.Context, addr string) (net.Conn, error) {
	if e.Auth.Guard == nil {
		return e.dialPlain(ctx, addr)
	}
	raw, err := e.Process.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	safe, err := e.Auth.Guard.Client(ctx, rawsock.UnderTLS(raw))
	if err == nil {
		return safe, nil
	}
	raw.Close()
	switch {
	case e.Auth.mayGoPlain(err):
		return e.Process.Network.Dial(ctx, addr)
	case netconn.Interrupted(err) || errors.Is(err, secret.ErrOverloaded):
		return nil, err
	}
	return nil, fmt.Errorf("%w: %w", mesh.ErrStranger, err)
}

// NoInterface says why discovery has no interface that could reach another host, or returns "". A host
// without a network, or an endpoint that is deliberately confined to loopback, has nothing to report.
func (e *Endpoint) NoInterface() string {
	if host, err := netip.ParseAddr(e.Config.TcpListenerHost); e.Conn == nil || err == nil && host.IsLoopback() {
		return ""
	}
	var reasons []string
	for _, s := range e.Conn.Status() {
		switch {
		case s.NoAddress != "":
			reasons = append(reasons, s.NoAddress)
		case s.Ready():
			return ""
		default:
			reasons = append(reasons, s.Interface+": "+s.Reason)
		}
	}
	return strings.Join(reasons, "; ")
}

// Advertise returns the host that peers should dial, or "" to let them use this node's source
// address. A listener that is bound to one specific address advertises it, because outgoing
// connections may come from another address of the machine.
func (e *Endpoint) Advertise() string {
	if a, err := netip.ParseAddr(e.Config.TcpListenerHost); e.Config.AdvertiseHost == "" && err == nil && !a.IsUnspecified() {
		return a.String()
	}
	return e.Config.AdvertiseHost
}

// Status returns the mesh's status, with discovery and security information added.
func (e *Endpoint) Status() cache.EndpointStatus {
	st := e.Mesh.Status()
	st.Discovery, st.Standalone = e.discovery(), e.Config.Standalone
	h := e.Discoverer.Heard()
	st.Counters["packets"], st.Counters["packets_own"] = int64(h.Packets), int64(h.Own)
	st.Counters["packets_foreign"], st.Counters["packets_alien"] = int64(h.Foreign), int64(h.Alien)
	st.Counters["packets_undecodable"], st.Counters["packets_sent"] = int64(h.Undecodable), int64(h.Sent)
	st.Counters["packets_failed"], st.Counters["packets_unproven"] = int64(h.Failed), int64(h.Unproven)
	st.Security = e.Auth.status()
	st.Apart, st.Served = e.IsolationReason()
	for addr, cluster := range e.Discoverer.OtherClusters() {
		if st.Others == nil {
			st.Others = map[string]string{}
		}
		st.Others[addr.Unmap().String()] = cluster
	}
	return st
}

// discovery describes how the endpoint finds members, and any problems with that.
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

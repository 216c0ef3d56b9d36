// SPDX-License-Identifier: Apache-2.0

// Package topology decides which host a Redis client should use. Package sentinel and
// resp/cluster_mode.go present that decision in the two protocols that clients know.
//
// Every host that holds data accepts every command, so a wrong choice costs speed but never
// correctness. The hosts must still agree, because some clients ask them in turn and reconnect
// whenever the answer changes. They agree without any further coordination: [Map.Choose] is a pure
// function of the client's address, of the view that the hosts have already agreed on, and of the
// addresses that each host announces in its heartbeats.
//
// choose.go has the rule, directory.go keeps its input up to date, and roster.go remembers the hosts
// that are down.
package topology

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"net"
	"net/netip"
	"slices"
	"strconv"
)

// A Service says how well a host serves commands. A greater value is better.
type Service uint8

// The values of Service.
const (
	None     Service = iota // the host is a witness, is stopping, has no primary, or does not respond
	Relaying                // the host is loading or slow, and forwards all commands to the primary
	Local                   // the host answers reads from its own memory
)

// A Host is a member of the cluster that serves Sentinel or Cluster clients, or did so before it went
// down.
type Host struct {
	ID string // 40 hex digits, like a node ID of Redis
	// Name is the IP address or DNS name that clients connect to. It is "" only for a host that has
	// never had a link, and so does not know which of its addresses to announce.
	Name string
	// LinkIP is the address of the host's links. A client runs on the host if it connects from LinkIP
	// or from Name.
	LinkIP netip.Addr

	Port, TLSPort uint16 // for data; 0 if the host has no such port
	SentinelPort  uint16 // 0 if the host is no Sentinel
	ClusterPort   uint16 // a data port only for Cluster clients, or 0
	Cluster       bool   // the data ports answer CLUSTER
	PlainToo      bool   // see DiscoveryServes

	Service Service
	// Private means that the host is offered only to its own clients, because it is a light host or
	// because other machines cannot connect to it.
	Private  bool
	Self     bool
	Responds bool // this host currently hears from it
	Witness  bool
	// Avoided means that the other hosts cannot connect to the ports that the host announces.
	Avoided bool
	// Returning means that the host has only just begun to answer reads locally, and may fail again.
	Returning bool
}

// A Map lists the hosts as one of them sees them, sorted by ID. It always contains that host.
type Map []Host

// A Protocol is the way in which a client discovers hosts.
type Protocol uint8

// The protocols.
const (
	Sentinel         Protocol = iota
	Cluster                   // on the ordinary data ports
	ClusterOnOwnPort          // on Host.ClusterPort
)

// A Client describes the connection on which a client asks.
type Client struct {
	IP       netip.Addr // the client's end; invalid for a unix socket
	LocalIP  netip.Addr // this host's end; invalid for a unix socket
	TLS      bool
	Protocol Protocol
}

// An Address is a host and port for a client to connect to.
type Address struct {
	Host string
	Port uint16
}

// String returns the address in the form that net.Dial accepts.
func (a Address) String() string { return net.JoinHostPort(a.Host, strconv.Itoa(int(a.Port))) }

// Self returns the host that made the map.
func (m Map) Self() Host { return m[slices.IndexFunc(m, func(h Host) bool { return h.Self })] }

// AnyServes reports whether any host is known to serve clients.
func (m Map) AnyServes() bool {
	return slices.ContainsFunc(m, func(h Host) bool { return h.Service != None })
}

// Choose returns the host that a client should use, or false if no host can serve it.
func (m Map) Choose(c Client) (Host, bool) {
	ranked := m.Rank(c)
	if len(ranked) == 0 {
		return Host{}, false
	}
	return ranked[0], true
}

// Rank returns the hosts that can serve a client, best first. Hosts that answer reads locally come
// before hosts that relay. Among those, the client's own host comes first, and the rest are in the
// order of a rendezvous hash of the client's address. So clients spread over the hosts, and a client
// moves only if its host fails or a better host returns.
//
// An avoided host is left out, unless all hosts that could serve the client are avoided.
func (m Map) Rank(c Client) []Host {
	ip, isHome := m.locate(c)
	ranked := slices.DeleteFunc(m.membersFor(c), func(h Host) bool { return h.Service == None })
	if slices.ContainsFunc(ranked, func(h Host) bool { return !h.Avoided }) {
		ranked = slices.DeleteFunc(ranked, func(h Host) bool { return h.Avoided })
	}
	slices.SortFunc(ranked, func(a, b Host) int {
		return cmp.Or(cmp.Compare(b.Service, a.Service), compareBools(isHome(b), isHome(a)), cmp.Compare(weight(b, ip), weight(a, ip)))
	})
	return ranked
}

// Down returns the hosts that a client should know of, but cannot use at present.
func (m Map) Down(c Client) []Host {
	serving := m.Rank(c)
	// Compare addresses, because a reinstalled host has the address of the member that it replaces.
	return slices.DeleteFunc(m.membersFor(c), func(h Host) bool {
		return slices.ContainsFunc(serving, func(up Host) bool { return up.DataAddress(c) == h.DataAddress(c) })
	})
}

// StableHome returns the host on which a client runs, if that host has been able to serve the client
// from its own memory for several seconds.
func (m Map) StableHome(c Client) (Host, bool) {
	_, isHome := m.locate(c)
	if !slices.ContainsFunc(m, isHome) {
		return Host{}, false
	}
	best, found := m.Choose(c)
	return best, found && isHome(best) && best.Service == Local && !best.Returning
}

// membersFor returns the hosts that can serve a client while they are up.
func (m Map) membersFor(c Client) []Host {
	_, isHome := m.locate(c)
	return slices.DeleteFunc(slices.Clone(m), func(h Host) bool {
		return h.Witness || !h.speaks(c) || (h.Private && !isHome(h))
	})
}

// locate returns the address by which all hosts know a client, and a function that reports whether
// the client runs on a host.
func (m Map) locate(c Client) (ip netip.Addr, isHome func(Host) bool) {
	// A client that connects over loopback reaches the other hosts from this host's address. Use
	// that address here too, so that all hosts rank for the same input.
	ip, onThisHost := c.IP, !c.IP.IsValid() || c.IP.IsLoopback()
	if onThisHost {
		ip = m.Self().clientIP()
	}
	return ip, func(h Host) bool { return (onThisHost && h.Self) || h.hasIP(ip) }
}

// DataAddress returns where a client should send its commands to h.
func (h Host) DataAddress(c Client) Address {
	switch {
	case c.Protocol == ClusterOnOwnPort:
		return Address{h.nameFor(c), h.ClusterPort}
	case c.TLS:
		return Address{h.nameFor(c), h.TLSPort}
	}
	return Address{h.nameFor(c), h.Port}
}

// SentinelAddress returns where a client reaches the Sentinel port of h.
func (h Host) SentinelAddress(c Client) Address { return Address{h.nameFor(c), h.SentinelPort} }

// DiscoveryServes reports whether SentinelPort and ClusterPort serve a client's kind of connection. They
// serve TLS if the host has a TLSPort, and plain clients if it has none or has announced PlainToo.
func (h Host) DiscoveryServes(c Client) bool {
	if c.TLS {
		return h.TLSPort != 0
	}
	return h.TLSPort == 0 || h.PlainToo
}

func (h Host) nameFor(c Client) string {
	switch {
	case h.Name != "":
		return h.Name
	case c.LocalIP.IsValid():
		return c.LocalIP.String()
	}
	return loopback
}

const loopback = "127.0.0.1"

// speaks reports whether the host has the client's protocol turned on, and has a port for it.
func (h Host) speaks(c Client) bool {
	enabled := h.SentinelPort != 0
	switch c.Protocol {
	case Cluster:
		enabled = h.Cluster
	case ClusterOnOwnPort:
		enabled = h.DiscoveryServes(c)
	}
	return enabled && h.DataAddress(c).Port != 0
}

// clientIP returns the address from which the host's own clients reach other hosts. It is invalid if
// the host does not know it.
func (h Host) clientIP() netip.Addr {
	if ip, err := netip.ParseAddr(h.Name); err == nil && !ip.IsLoopback() {
		return ip
	}
	return h.LinkIP
}

func (h Host) hasIP(ip netip.Addr) bool {
	return ip.IsValid() && (ip == h.LinkIP || ip == h.clientIP())
}

// weight is the rendezvous hash of a host and a client. Hosts of different releases must compute the
// same value, or they would disagree during an upgrade.
func weight(h Host, client netip.Addr) uint64 {
	sum := sha256.Sum256(append([]byte(h.ID), client.AsSlice()...))
	return binary.BigEndian.Uint64(sum[:])
}

// compareBools orders false before true.
func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// SPDX-License-Identifier: Apache-2.0

package javanodes

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"lateral/internal/cluster/jcs"
	"lateral/internal/cluster/netconn"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/regions/jcs/link"
)

// A Java node dials only the nodes whose announcements it receives, and JCS 3 drops a node whose
// announcements stop. Its discovery socket also accepts datagrams that are addressed to its host. So a Java
// peer that multicast does not seem to reach is sent the announcements directly.
//
// The kernel passes such a datagram to only one of the sockets on a port. If several Java processes of one
// host share the discovery port, the others are reached only through a Lateral node on their own host; see
// Introduce. Without one, they are reported as not connected.

const (
	// unicastInterval is the time between announcements to a connected Java node.
	unicastInterval = 10 * time.Second
	// unconnectedInterval applies while the node has not connected to this node.
	unconnectedInterval = time.Second
	// multicastSilence exceeds the longest interval between JCS announcements.
	multicastSilence = 35 * time.Second
)

// A unicastState records what has been sent directly to one Java node.
type unicastState struct {
	sentAt time.Time
	port   int // the port last announced; 0 before the first announcement
}

// announceDirectly sends the announcements that are due. sent is keyed by the nodes' addresses.
func (j *Side) announceDirectly(now time.Time, sent map[string]unicastState) {
	network, ok := j.e.Process.Network.(nodeenv.DatagramNetwork)
	if !ok || !j.e.Group.IsValid() || javaLoopbackOnly(j.e.Config) {
		return
	}
	nodes := slices.DeleteFunc(j.Links.Discovered(), func(n link.DiscoveredNode) bool { return n.Local == nil || jcs.IsLateral(n.Requester) })
	maps.DeleteFunc(sent, func(addr string, _ unicastState) bool {
		return !slices.ContainsFunc(nodes, func(n link.DiscoveredNode) bool { return n.Addr == addr })
	})
	unconnected := j.Links.Unconnected()
	for _, n := range nodes {
		state, known := sent[n.Addr]
		if !known {
			sent[n.Addr] = unicastState{sentAt: now} // give multicast the first chance
			continue
		}
		interval := unicastInterval
		if slices.ContainsFunc(unconnected, func(u link.Unconnected) bool { return u.Addr == n.Addr }) {
			interval = unconnectedInterval
		} else if state.port == 0 && now.Sub(j.heardAt(n.Requester)) < multicastSilence {
			continue
		}
		if now.Sub(state.sentAt) < interval {
			continue
		}
		from, to := j.sourceFor(n), netip.AddrPortFrom(netconn.IP(n.Addr), j.e.Group.Port())
		packets, port := j.packetsFor(n, from, state.port, nodes)
		for _, p := range packets {
			if b, err := p.Encode(&j.ser); err == nil {
				network.SendDatagram(from, to, b) // like multicast, this is repeated if it fails
			}
		}
		sent[n.Addr] = unicastState{now, port}
	}
}

// sourceFor returns the address under which a Java node should know this node: the listener's if it has only
// one, and otherwise the address from which this node reaches the Java node.
func (j *Side) sourceFor(n link.DiscoveredNode) netip.Addr {
	if bound, err := netip.ParseAddr(j.e.Config.TcpListenerHost); err == nil && !bound.IsUnspecified() {
		return bound
	}
	return netconn.IP(n.Local.String())
}

// packetsFor returns the announcements for one Java node, and the port that they announce. oldPort was
// announced before, or is 0. all lists the connected Java nodes.
func (j *Side) packetsFor(n link.DiscoveredNode, from netip.Addr, oldPort int, all []link.DiscoveredNode) (packets []jcs.Packet, port int) {
	own := jcs.Packet{Gen: n.Gen, Kind: jcs.Passive, Host: cmp.Or(j.e.Advertise(), from.String()), Requester: j.Requester.Load(), Regions: j.regionNames()}
	announce := func(kind jcs.Kind, port int) {
		if own.Kind, own.Port = kind, port; port != 0 && j.e.Config.Receive {
			packets = append(packets, own)
		}
	}
	j.mu.Lock()
	port, extraPort := j.port, j.extraJCS13Port
	j.mu.Unlock()
	if n.Gen.Family != jcs.JCS13.Family {
		if old := cmp.Or(oldPort, j.e.Discoverer.Port()); old != port {
			announce(jcs.Withdrawal, old) // see offerFreshPorts
		}
		announce(jcs.Passive, port)
		return packets, port
	}
	announce(jcs.Passive, j.e.Discoverer.Port())
	announce(jcs.Passive, extraPort)
	// JCS 1.3 dials the host that a datagram names, so it can also be introduced to the other Java nodes.
	for _, other := range all {
		if other.Addr != n.Addr && other.Gen == n.Gen {
			packets = append(packets, j.introduction(n.Gen, other.Addr, other.Regions)...)
		}
	}
	return packets, port
}

// introduction returns the announcement of another node for JCS 1.3, or nothing if the address is unsuitable.
func (j *Side) introduction(g *jcs.Generation, addr string, regions []string) []jcs.Packet {
	at, err := netip.ParseAddrPort(addr)
	if err != nil || at.Addr().IsLoopback() {
		return nil
	}
	return []jcs.Packet{{Gen: g, Kind: jcs.Passive, Host: at.Addr().String(), Port: int(at.Port()), Requester: j.Requester.Load(), Regions: regions}}
}

// Introduce implements remembered.Java. Multicast still works within a host, so it announces the peers to the
// JCS 1.3 nodes of this host on the peers' behalf.
func (j *Side) Introduce(addrs []string) {
	network, ok := j.e.Process.Network.(nodeenv.DatagramNetwork)
	nodes := j.Links.Discovered()
	i := slices.IndexFunc(nodes, func(n link.DiscoveredNode) bool {
		return n.Gen.Family == jcs.JCS13.Family && n.Local != nil && j.e.Process.HasIP(netconn.IP(n.Addr).String())
	})
	if !ok || i < 0 {
		return
	}
	var packets []jcs.Packet
	for _, addr := range addrs {
		switch known := slices.IndexFunc(nodes, func(n link.DiscoveredNode) bool { return n.Addr == addr }); {
		case known >= 0 && nodes[known].Gen == nodes[i].Gen:
			packets = append(packets, j.introduction(nodes[i].Gen, addr, nodes[known].Regions)...)
		case known < 0 && !j.e.Config.Secured(): // a Lateral node with a secret may not admit these Java nodes
			packets = append(packets, j.introduction(nodes[i].Gen, addr, j.regionNames())...)
		}
	}
	for _, s := range j.e.Conn.Status() {
		for _, p := range packets {
			if b, err := p.Encode(&j.ser); err == nil && s.Ready() {
				network.SendDatagram(s.Addr, j.e.Group, b) // the caller repeats this
			}
		}
	}
}

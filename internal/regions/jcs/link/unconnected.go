// SPDX-License-Identifier: Apache-2.0

package link

import (
	"net/netip"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/jcs"
	"lateral/internal/cluster/netconn"
)

// An Unconnected is a Java node that has no connection to this node, and therefore sends it no
// changes.
type Unconnected struct {
	cache.UnconnectedJavaNode
	Gen *jcs.Generation
}

// Unconnected returns the Java nodes that this node can reach, but that have not connected to it.
func (l *Links) Unconnected() []Unconnected { return l.unconnectedAmong((*peer).reachable) }

// FreshPortCandidates returns the Java nodes that have not connected to this node and may need a
// fresh port to do so. These are the reachable nodes, and the discovered JCS 3 and 4 nodes that
// this node has never reached, for example because of a one-way firewall. A node that was reachable
// earlier has probably crashed, which is no reason to move all other nodes to a new port.
func (l *Links) FreshPortCandidates() []Unconnected {
	return l.unconnectedAmong(func(p *peer) bool {
		return p.reachable() || (p.generation().Framed && p.announcedAfter(time.Time{}) && p.neverReached())
	})
}

// reachable reports whether this node can reach the peer. A listen-only endpoint dials no node, so
// it assumes that all are reachable.
func (p *peer) reachable() bool { return p.connected() || p.l.c.ListenOnly }

func (p *peer) neverReached() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.remoteIP.IsValid()
}

// unconnectedAmong returns the Java nodes that are expected to connect to this node but have not.
//
// A connection does not identify its node before the first message, and JCS 1.3 uses different IDs
// in datagrams and in messages. So nodes and connections are counted by host. If a host has too few
// connections, all its nodes that no connection has identified are returned.
func (l *Links) unconnectedAmong(expected func(*peer) bool) (list []Unconnected) {
	if !l.c.Receive {
		return nil
	}
	connected, ids := l.connectedByHost()
	peers := l.list()
	// Count the nodes that should have connected.
	missing, knownHosts := map[netip.Addr]int{}, map[netip.Addr]bool{}
	var candidates []*peer
	for _, p := range peers {
		knownHosts[p.host()] = true
		if !expected(p) || jcs.IsObserver(p.id()) {
			continue
		}
		missing[p.host()]++
		if !ids[p.id()] {
			candidates = append(candidates, p)
		}
	}
	// A host with several addresses may connect from an address that it has not announced. So
	// assume that connections from unknown addresses belong to hosts that have too few connections.
	unassigned := 0
	for host, n := range connected {
		missing[host] -= n
		if !knownHosts[host] {
			unassigned += n
		}
	}
	suspects := map[netip.Addr]int{}
	for _, p := range candidates {
		suspects[p.host()]++
		if missing[p.host()] > 0 && unassigned > 0 {
			missing[p.host()]--
			unassigned--
		}
	}
	for _, p := range candidates {
		host := p.host()
		if missing[host] > 0 {
			node := cache.UnconnectedJavaNode{Addr: p.addr, Discovered: p.announcedAfter(time.Time{}), Ambiguous: suspects[host] > missing[host]}
			list = append(list, Unconnected{node, p.generation()})
		}
	}
	return list
}

// connectedByHost estimates how many Java nodes on each host are connected to this node. It also
// returns the requester IDs that the connections have shown.
//
// A node may be connected to several ports of this node, and JCS 1.3 leaves a connection open when
// it replaces it. So each port is counted separately, and connections with the same ID count once.
func (l *Links) connectedByHost() (connected map[netip.Addr]int, ids map[int64]bool) {
	type route struct {
		host  netip.Addr
		local string
	}
	type sender struct {
		route
		id int64
	}
	connected, ids = map[netip.Addr]int{}, map[int64]bool{}
	byRoute, counted, named := map[route]int{}, map[sender]bool{}, map[netip.Addr]int{}
	for _, in := range l.inboundConns() {
		s := sender{route{netconn.RemoteIP(in.conn), in.conn.LocalAddr().String()}, in.requesterID()}
		if s.id == 0 || !counted[s] {
			counted[s] = true
			byRoute[s.route]++
		}
		if s.id != 0 && !ids[s.id] {
			ids[s.id] = true
			named[s.host]++
		}
		connected[s.host] = max(connected[s.host], byRoute[s.route], named[s.host])
	}
	return connected, ids
}

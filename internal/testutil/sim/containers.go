// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"net/netip"
	"slices"
	"strconv"
)

// This file simulates nodes in containers, which dial out through their host's address (NAT). A
// container also has its own address, which only its host and the other containers on that host can
// reach.

// containers moves some nodes into containers at the start of the plan. Node 1 stays outside,
// because it may be the only peer that the other nodes list.
func (m *maker) containers() {
	for range 1 + m.IntN(2) {
		n := 2 + m.IntN(m.p.Nodes-1)
		host := m.other(n)
		if m.p.outer(n) == n && m.p.outer(host) == host && !m.p.hosts(n) {
			m.p.Steps = slices.Insert(m.p.Steps, 0, Step{Verb: "behind", Args: []string{strconv.Itoa(n), strconv.Itoa(host)}})
		}
	}
}

// contained is the address of a node in a container.
func contained(n int) netip.Addr { return netip.AddrFrom4([4]byte{172, 17, 0, byte(n)}) }

// contain turns host n into a container on the given host. No node may have started on n yet.
func (c *cluster) contain(n, host int) {
	h := &c.hosts[n]
	h.addr = contained(n)
	c.net.Host(h.addr)
	c.net.Masquerade(h.addr, c.hosts[host].addr)
}

// outer returns the host that runs node n's container, or n if the node is not in a container.
func (p *Plan) outer(n int) int {
	for _, s := range p.Steps {
		if s.Verb == "behind" && s.node(0) == n {
			return s.node(1)
		}
	}
	return n
}

// hosts reports whether a host has containers.
func (p *Plan) hosts(n int) bool {
	return slices.ContainsFunc(p.Steps, func(s Step) bool { return s.Verb == "behind" && s.node(1) == n })
}

// reach reports whether one of two nodes can dial the other.
func (p *Plan) reach(a, b int) bool {
	return p.outer(a) == a || p.outer(b) == b || p.outer(a) == p.outer(b)
}

// hasUnreachablePair reports whether there are two nodes of which neither can dial the other. Their
// writes reach each other only when a third node compares its contents with each of them.
func (p *Plan) hasUnreachablePair() bool {
	for a := range p.Nodes {
		for b := range a {
			if !p.reach(a+1, b+1) {
				return true
			}
		}
	}
	return false
}

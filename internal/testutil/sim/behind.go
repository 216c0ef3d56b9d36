// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"net/netip"
	"slices"
	"strconv"
)

// Several members behind one address: nodes in containers, whose host masquerades what they
// dial. They have addresses of their own, which only their host and its other containers
// reach.

// containers puts some nodes into containers, before anything else happens. The first node
// stays outside: it may be the only one that all list.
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

// contain moves a host that has no node yet behind another.
func (c *cluster) contain(n, host int) {
	h := &c.hosts[n]
	h.addr = contained(n)
	c.net.Host(h.addr)
	c.net.Masquerade(h.addr, c.hosts[host].addr)
}

// outer is the host in whose container a node is, or the node's own.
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

// parted reports whether any two nodes cannot reach each other at all: what they write
// travels by way of a third, when that compares what it holds with each of them.
func (p *Plan) parted() bool {
	for a := range p.Nodes {
		for b := range a {
			if !p.reach(a+1, b+1) {
				return true
			}
		}
	}
	return false
}

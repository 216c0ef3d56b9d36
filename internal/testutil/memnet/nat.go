// SPDX-License-Identifier: Apache-2.0

package memnet

import (
	"net/netip"
)

// This file simulates addresses that do not map to exactly one host: floating addresses, load
// balancers and NAT.

// Lead redirects dials to addr, to simulate a floating address, a load balancer, or a name with
// several addresses. The function to receives the dialler's address and returns the host to connect
// to, or the zero Addr for none. It must not call methods of the Net. A nil function removes the
// redirect. Established connections are not affected.
func (n *Net) Lead(addr netip.Addr, to func(from netip.Addr) netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if to == nil {
		delete(n.redirects, addr)
	} else {
		n.redirects[addr] = to
	}
	n.wakeDialsLocked()
}

// Masquerade puts the host inner behind the NAT of the host outer, as Docker does with containers.
// Hosts outside the NAT see inner's connections come from outer. They cannot dial inner's own
// address, which on a real network could belong to a container of their own.
func (n *Net) Masquerade(inner, outer netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.natGateways[inner] = outer
}

// destinationLocked returns the host that a dial reaches, after redirects and NAT. It returns the
// zero Addr if the dial reaches no host.
func (n *Net) destinationLocked(from, to netip.Addr) netip.Addr {
	if lead := n.redirects[to]; lead != nil {
		return lead(from)
	}
	if outer, inner := n.natGateways[to]; inner && from != to && from != outer && n.natGateways[from] != outer {
		return netip.Addr{}
	}
	return to
}

// sourceAddrLocked returns the source address that the host by sees on connections from the host
// from.
func (n *Net) sourceAddrLocked(from, by netip.Addr) netip.Addr {
	if outer, inner := n.natGateways[from]; inner && by != from && by != outer && n.natGateways[by] != outer {
		return outer
	}
	return from
}

// SPDX-License-Identifier: Apache-2.0

package memnet

import (
	"net/netip"
)

// Addresses that are not those of one host each.

// Lead has dials to an address reach the host that to returns for it, as a floating address, a
// load balancer, or a name with several answers does; the zero Addr is no host. nil ends it.
// Connections that are up stay. to must not use the network.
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

// Masquerade puts a host behind another, as Docker does with containers: others see
// what it dials come from there, and do not reach it by its own address, which may be
// that of another one behind its own host.
func (n *Net) Masquerade(inner, outer netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.natGateways[inner] = outer
}

// destinationLocked returns where a dial to an address ends.
func (n *Net) destinationLocked(from, to netip.Addr) netip.Addr {
	if lead := n.redirects[to]; lead != nil {
		return lead(from)
	}
	if outer, inner := n.natGateways[to]; inner && from != to && from != outer && n.natGateways[from] != outer {
		return netip.Addr{}
	}
	return to
}

// sourceAddrLocked returns the address from which one host sees another.
func (n *Net) sourceAddrLocked(from, by netip.Addr) netip.Addr {
	if outer, inner := n.natGateways[from]; inner && by != from && by != outer && n.natGateways[by] != outer {
		return outer
	}
	return from
}

// SPDX-License-Identifier: Apache-2.0

package witnessadmin

import (
	"net/netip"
	"slices"

	"lateral/internal/db/replication"
	"lateral/internal/db/replication/arbiter"
)

// This file finds out whether the SQL server runs on the machine of one of the two hosts.

// A locatedStore compares the address of its server with the addresses of the hosts. A host in a container does not
// know its machine's address, but the other host does.
type locatedStore struct {
	Store
	admin *Admin
}

func (s *locatedStore) Inspect() (arbiter.Route, error) {
	route, err := s.Store.Inspect()
	if server := s.Address(); server.IsValid() && !route.Local {
		for _, h := range s.admin.config.Replicator.Views.Hosts() {
			if h.Listed && !h.Ephemeral && !h.Witness && slices.Contains(s.admin.addressesOf(h), server) {
				route.Local, route.AtPeer = route.Local || h.Self, route.AtPeer || !h.Self
			}
		}
	}
	return route, err
}

// addressesOf returns the IP addresses under which a host is known.
func (a *Admin) addressesOf(h replication.HostState) (ips []netip.Addr) {
	addresses := slices.Clone(h.Addrs)
	if l := a.linkTo(h); l != nil {
		addresses = append(addresses, l.RemoteAddr().String()) // the other addresses may be names
	}
	for _, address := range addresses {
		if parsed, err := netip.ParseAddrPort(address); err == nil {
			ips = append(ips, parsed.Addr().Unmap())
		}
	}
	return ips
}

// serverMachines reports for each of two hosts whether its machine runs the server, or a proxy in front of it.
func serverMachines(a, b arbiter.Route) [2]bool {
	// Each host has a proxy of its own, and the server's description fits only one of the machines.
	if a.Local && b.Local && a.RunsHere != b.RunsHere {
		return [2]bool{a.RunsHere, b.RunsHere}
	}
	return [2]bool{a.Local || b.AtPeer, b.Local || a.AtPeer}
}

// onlyServerMachine returns the index of the one host whose machine runs the server, or -1.
func onlyServerMachine(a, b arbiter.Route) int {
	if machines := serverMachines(a, b); machines[0] != machines[1] {
		return slices.Index(machines[:], true)
	}
	return -1
}

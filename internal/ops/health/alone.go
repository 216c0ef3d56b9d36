// SPDX-License-Identifier: Apache-2.0

package health

import (
	"net/netip"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
)

// OnOneHost reports whether all of the nodes are on one host, and know no Lateral or Java peer on any
// other host.
func OnOneHost(nodes ...cache.Status) bool {
	// A Java node does not report its host name, so it may be elsewhere. Addresses count as well as
	// names, because cloned machines share a name.
	mayLeave := func(l cache.LinkStatus) bool { return l.Protocol != "mesh" || LeavesHost(l) }
	hosts := map[string]bool{}
	for _, n := range nodes {
		for _, e := range n.Endpoints {
			if slices.ContainsFunc(e.Links, mayLeave) {
				return false
			}
			for _, m := range e.Members {
				hosts[m.Host] = true
			}
		}
	}
	return len(hosts) == 1
}

// LeavesHost reports whether the other end of a link has another IP address, apart from loopback.
func LeavesHost(l cache.LinkStatus) bool {
	local, remote := linkIPs(l)
	return local != remote && !remote.IsLoopback()
}

func linkIPs(l cache.LinkStatus) (local, remote netip.Addr) {
	here, _ := netip.ParseAddrPort(l.Local)
	there, _ := netip.ParseAddrPort(l.Remote)
	return here.Addr(), there.Addr()
}

// MemberOf returns the member with the given ID, or the zero Member.
func MemberOf(e *cache.EndpointStatus, id string) cache.Member {
	for i := range e.Members {
		if e.Members[i].ID == id {
			return e.Members[i]
		}
	}
	return cache.Member{}
}

// findAlone reports a node that looks for other hosts and has found none. It cannot know whether there
// are any.
func findAlone(n *cache.Status, report func(Problem)) {
	searches := func(e cache.EndpointStatus) bool {
		// The first host of an invitation is alone until another host joins, and a host that fails to
		// join reports that itself.
		invites := n.Order != nil && len(e.Security.Secrets) > 0
		listen, _ := netip.ParseAddrPort(e.Listen)
		return !e.Standalone && !invites && !listen.Addr().IsLoopback()
	}
	hasList := n.Order != nil && len(n.Order.Hosts) > 1
	missesPeer := slices.ContainsFunc(n.Endpoints, func(e cache.EndpointStatus) bool { return len(e.MissingPeers) > 0 })
	if !hasList && !missesPeer && slices.ContainsFunc(n.Endpoints, searches) && OnOneHost(*n) {
		report(aloneProblem(n))
	}
}

func aloneProblem(n *cache.Status) Problem {
	if slices.ContainsFunc(n.Endpoints, func(e cache.EndpointStatus) bool { return e.Group != "" }) {
		return Problem{}
	}
	return Problem{Text: textfmt.Host(nodeName(n)) + " has heard no other host, and discovery is off",
		Remedy: "comment out TcpServers and set UdpDiscoveryEnabled=true, or list another host in TcpServers"}
}

// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"lateral/internal/ops/sysinfo"
)

// routeHeader is the header line that route -n prints.
const routeHeader = "Destination     Gateway         Genmask         Flags Metric Ref    Use Iface"

// The networks that remedies add routes for. usualMulticastNet is the route that operators are
// usually told to add for 224.0.0.1. allMulticastNet covers every IPv4 group, and ipv6MulticastNet
// every IPv6 group.
var (
	usualMulticastNet = netip.MustParsePrefix("224.0.0.0/8")
	allMulticastNet   = netip.MustParsePrefix("224.0.0.0/4")
	ipv6MulticastNet  = netip.MustParsePrefix("ff00::/8")
	// linkLocalMulticastNet is never forwarded by a router, whatever the TTL (RFC 5771 section 4).
	linkLocalMulticastNet = netip.MustParsePrefix("224.0.0.0/24")
)

// checkRoutes checks, for each group, on which interface the kernel would send the group's packets.
func (s *hostChecker) checkRoutes(context.Context) []Finding {
	var all []Finding
	for _, g := range s.groupAddrs() {
		if !g.IsMulticast() {
			all = append(all, Finding{Severity: Failure, About: []string{g.String()},
				Saw: fmt.Sprintf("%s is not a multicast address%s", g, inParens(s.configLocations(g))),
				Why: "discovery needs a group that several hosts can join",
				Do:  "choose one of 224.0.0.0/4, such as 224.0.0.1 (one segment) or 239.1.2.3"})
			continue
		}
		for _, n := range s.configuredInterfaces(g) {
			all = append(all, s.checkConfiguredRoute(g, n))
		}
		if s.usesKernelRoute(g) {
			all = append(all, s.checkKernelRoute(g))
		}
	}
	return all
}

// checkKernelRoute checks the route of a group for which the kernel chooses the interface.
func (s *hostChecker) checkKernelRoute(g netip.Addr) Finding {
	rt, err := s.route(g)
	f := Finding{About: []string{g.String()}}
	switch {
	case errors.Is(err, sysinfo.ErrNoRoute):
		return s.missingRouteFinding(g)
	case err != nil:
		f.Severity, f.Saw = Warning, err.Error()
		f.Why = "so it is not known where discovery's packets go"
		f.Do = "set the interface in the configuration (attribute Interface)"
		return f
	}
	f.About = append(f.About, rt.Interface)
	f.Saw = fmt.Sprintf("%s leaves by %s from %s: %s", g, rt.Interface, s.sourceAddr(g, rt), rt)
	f.Details = s.routeTableLines(g)
	// A route exists. Warn if it is unlikely to reach the other hosts.
	i, _ := s.findInterface(rt.Interface)
	switch {
	case i.Loopback:
		f.Severity = Warning
		f.Why = "only services of this host find each other this way"
		f.Run, f.Do = s.routeRemedy(g, s.likelyOrPlaceholder(g))
		f.Do = "if there are no other hosts, set the interface in the configuration: attribute Interface=lo\n" + f.Do
	case isVirtualInterface(rt.Interface) && s.mainInterface() != rt.Interface && !isVirtualInterface(s.mainInterface()) && s.mainInterface() != "":
		f.Severity = Warning
		f.Saw += ", which looks like a network of containers or a VPN on this host"
		f.Why = "peers on other hosts are not in it"
		f.Run, f.Do = s.routeRemedy(g, s.mainInterface())
		f.Do += fmt.Sprintf("\nor, if this is intended, set it in the configuration: attribute Interface=%s", rt.Interface)
	case rt.LinkDown:
		f.Severity = Warning
		f.Why = "that interface has no carrier"
		f.Do = "check its cable, or check the route if another interface was intended"
	case linkLocalMulticastNet.Contains(g) && s.ttl(g) > 1:
		f.Severity = Warning
		f.Saw += fmt.Sprintf("; UdpTTL is %d, but routers never forward %s (RFC 5771, section 4)", s.ttl(g), g)
		f.Why = "peers behind a router are not found, though the setting suggests otherwise"
		f.Run = s.setCommands(g, "UdpTTL", "1")
		f.Do = "if all hosts are on one network segment; else choose a group such as 239.1.2.3 on all hosts, or list hosts in TcpServers"
	case linkLocalMulticastNet.Contains(g):
		f.Details = append(f.Details, fmt.Sprintf("%s never crosses a router: all hosts must be on the network segment of %s", g, rt.Interface))
	}
	return f
}

// ttl returns the highest TTL that is configured for a group.
func (s *hostChecker) ttl(group netip.Addr) int {
	most := 0
	for _, g := range s.Groups {
		if g.Addr.Addr() == group {
			most = max(most, g.TTL)
		}
	}
	return most
}

// setCommands returns the commands that set an attribute in every configuration of a group.
func (s *hostChecker) setCommands(group netip.Addr, key, value string) (commands []string) {
	for _, g := range s.Groups {
		if g.Addr.Addr() != group || g.Set == nil {
			continue
		}
		if c := g.Set(key, value); c != "" && !slices.Contains(commands, c) {
			commands = append(commands, c)
		}
	}
	return commands
}

// checkConfiguredRoute checks that packets to g can be sent on dev, an interface that the
// configuration lists. Lateral needs no route in that case, but a Java node on this host does, so
// the details mention a missing or different route.
func (s *hostChecker) checkConfiguredRoute(g netip.Addr, dev string) Finding {
	f := Finding{About: []string{g.String(), dev}}
	via, err := s.routeVia(g, dev)
	if err != nil {
		f.Severity = Failure
		f.Saw = fmt.Sprintf("the kernel sends nothing to %s through %s: %v", g, dev, err)
		f.Why = "discovery can't announce this host there"
		f.Do = "bring the interface up and give it an address; or choose another interface" + inParens(s.configLocations(g))
		return f
	}
	f.Saw = fmt.Sprintf("%s leaves by %s from %s, as configured", g, dev, s.sourceAddr(g, via))
	f.Details = s.routeTableLines(g)
	rt, err := s.route(g)
	switch {
	case errors.Is(err, sysinfo.ErrNoRoute):
		f.Details = append(f.Details, fmt.Sprintf("there is no route for %s; none is needed here, but a Java (JCS) node on this host needs: %s", g, addRoute(s.routePrefix(g), dev)))
	case err == nil && rt.Interface != dev:
		f.Details = append(f.Details, fmt.Sprintf("the kernel's own choice is %s; a Java (JCS) node on this host sends there", rt))
	}
	return f
}

// missingRouteFinding returns the failure for a group that no route covers, with its remedy.
func (s *hostChecker) missingRouteFinding(g netip.Addr) Finding {
	dev := s.likelyOrPlaceholder(g)
	f := Finding{Severity: Failure, About: []string{g.String(), dev}, Details: s.routeTableLines(g)}
	f.Saw = fmt.Sprintf("there is no route for %s%s", g, inParens(s.configLocations(g)))
	f.Why = "announcements do not leave this host, so other hosts cannot find it"
	if s.needsMissingIPv4(g) {
		f.Why, f.Run = "IPv4 packets need an IPv4 address, which no interface of this host has: a route would not help", s.setCommands(g, "UdpDiscoveryAddr", suggestedIPv6Group.String())
		f.Do = fmt.Sprintf("give all hosts of the cluster an IPv6 group: attribute UdpDiscoveryAddr=%s", suggestedIPv6Group)
		return f
	}
	f.Run, f.Do = s.routeRemedy(g, dev)
	// Mention the routes that reject the group, and the routes that exist but do not cover it.
	for _, r := range s.table {
		if r.Prefix.Addr().Is4() != g.Is4() {
			continue
		}
		switch {
		case r.Reject && r.Prefix.Contains(g):
			f.Saw += fmt.Sprintf("; %q forbids it", r)
		case !r.Reject && !r.Prefix.Contains(g) && r.Interface != "":
			f.Saw += fmt.Sprintf("; %q does not cover it", r)
		}
	}
	f.Do += fmt.Sprintf("\nor set the interface in the configuration: attribute Interface=%s", dev)
	return f
}

// suggestedIPv6Group is the group that remedies propose for hosts without an IPv4 address.
var suggestedIPv6Group = netip.MustParseAddr("ff02::4:77")

// needsMissingIPv4 reports whether g is an IPv4 group while this host has only IPv6 addresses,
// apart from loopback.
func (s *hostChecker) needsMissingIPv4(g netip.Addr) bool {
	six := false
	for _, i := range s.ifs {
		if i.Loopback {
			continue
		}
		if i.Addr4().IsValid() {
			return false
		}
		six = six || len(i.Addrs) > 0
	}
	return six && g.Is4()
}

// routeRemedy returns the commands that make packets to g leave through dev, and instructions for
// making the change permanent.
//
// The commands add a route that is more specific than the routes that match g, and that affects
// only multicast. They never replace or remove a route, because the matching route may be the
// default route or belong to a VPN. If no more specific route is possible, they set the Interface
// attribute instead.
func (s *hostChecker) routeRemedy(g netip.Addr, dev string) (run []string, keep string) {
	if p := s.narrowerPrefix(g); p.IsValid() {
		// Bring the interface up first if it is down. That can go unnoticed while another route,
		// such as a VPN's, matches the group.
		if i, ok := s.findInterface(dev); ok && !i.Up {
			run = append(run, "ip link set dev "+dev+" up")
		}
		return append(run, addRoute(p, dev)), s.persistRoute(p, dev)
	}
	return s.setCommands(g, "Interface", dev), fmt.Sprintf("the route for this address alone may serve other programs: set the interface in the configuration, attribute Interface=%s", dev)
}

// narrowerPrefix returns a prefix for g that is more specific than every route that matches g: the
// usual multicast network if possible, or else the group's single address. It returns the zero
// Prefix if the single address already has a route.
func (s *hostChecker) narrowerPrefix(g netip.Addr) netip.Prefix {
	for _, p := range []netip.Prefix{s.routePrefix(g), netip.PrefixFrom(g.WithZone(""), g.BitLen())} {
		if !slices.ContainsFunc(s.table, func(r sysinfo.Route) bool { return r.Prefix.Bits() >= p.Bits() && r.Prefix.Contains(g.WithZone("")) }) {
			return p
		}
	}
	return netip.Prefix{}
}

// addRoute returns the command that adds a multicast route for p through dev.
func addRoute(p netip.Prefix, dev string) string {
	if p.Addr().Is6() {
		return fmt.Sprintf("ip -6 route add %s dev %s table local", p, dev)
	}
	return fmt.Sprintf("ip route add %s dev %s", p, dev)
}

// routePrefix returns the multicast network to add a route for. For IPv4 that is 224.0.0.0/8 if it
// covers all configured IPv4 groups, and otherwise 224.0.0.0/4.
func (s *hostChecker) routePrefix(g netip.Addr) netip.Prefix {
	if g.Is6() {
		return ipv6MulticastNet
	}
	for _, o := range append(s.groupAddrs(), g) {
		if o.Is4() && !usualMulticastNet.Contains(o) {
			return allMulticastNet
		}
	}
	return usualMulticastNet
}

// likelyOrPlaceholder returns the interface that g probably should use, or the placeholder
// "INTERFACE" if there is none.
func (s *hostChecker) likelyOrPlaceholder(g netip.Addr) string {
	if d := s.likelyInterface(g); d != "" {
		return d
	}
	return "INTERFACE"
}

// routeTableLines formats the routes of g's address family that could match a group. IPv4 routes
// look exactly like the output of route -n.
func (s *hostChecker) routeTableLines(g netip.Addr) []string {
	var all []string
	for _, r := range s.table {
		if r.Prefix.Addr().Is4() == g.Is4() {
			all = append(all, r.RouteTableRow())
		}
	}
	if g.Is4() && len(all) > 0 {
		all = append([]string{routeHeader}, all...)
	}
	if len(all) == 0 && s.tableErr == nil {
		all = []string{"the routing table has no row that could match a group"}
	}
	return all
}

// SPDX-License-Identifier: Apache-2.0

package sysinfo

import (
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Routes returns the routes that can match a multicast group, IPv4 first. As with route -n, these are the
// IPv4 routes of the main table, and the IPv6 routes of all tables. The latter include the ff00::/8 route
// that the kernel adds for each interface.
func Routes() (all []Route, err error) {
	four, err4 := netlink.RouteList(nil, netlink.FAMILY_V4)
	six, err6 := netlink.RouteListFiltered(netlink.FAMILY_V6, &netlink.Route{Table: unix.RT_TABLE_UNSPEC}, netlink.RT_FILTER_TABLE)
	if err := errors.Join(err4, err6); err != nil {
		return nil, fmt.Errorf("host: routes: %w", err)
	}
	for _, listed := range append(four, six...) {
		// Of a route with several next hops, show the first.
		if len(listed.MultiPath) > 0 {
			listed.LinkIndex, listed.Gw = listed.MultiPath[0].LinkIndex, listed.MultiPath[0].Gw
		}
		rt := routeOf(listed)
		if listed.Dst != nil {
			rt.Prefix, _ = prefixOf(listed.Dst)
		}
		if rt.ForMulticast() {
			all = append(all, rt)
		}
	}
	return all, nil
}

// routeOf converts a route from package netlink, except for its prefix.
func routeOf(r netlink.Route) Route {
	if r.Type == unix.RTN_UNREACHABLE || r.Type == unix.RTN_PROHIBIT || r.Type == unix.RTN_BLACKHOLE {
		return Route{Metric: r.Priority, Reject: true}
	}
	rt := Route{Index: r.LinkIndex, Metric: r.Priority, Local: r.Type == unix.RTN_LOCAL, LinkDown: r.Flags&unix.RTNH_F_LINKDOWN != 0}
	rt.Gateway, _ = netip.AddrFromSlice(r.Gw)
	rt.Source, _ = netip.AddrFromSlice(r.Src)
	rt.Gateway, rt.Source = rt.Gateway.Unmap(), rt.Source.Unmap()
	if ifi, err := net.InterfaceByIndex(rt.Index); err == nil {
		rt.Interface = ifi.Name
	}
	return rt
}

// RouteTo asks the kernel which route it would use for packets to group, if the sender does not
// choose an interface. group may also be a unicast address. The result includes the interface, the
// source address and the matching prefix. The error wraps ErrNoRoute if the kernel would refuse to
// send.
//
// An IPv6 group matches the ff00::/8 route of every interface, and the kernel picks the first. Give
// group a zone to select a specific interface.
func RouteTo(group netip.Addr) (Route, error) { return RouteVia(group, group.Zone()) }

// RouteVia asks the kernel which route it would use for packets to group that are sent on the
// interface dev. If dev is "", the kernel chooses the interface.
//
// An IPv4 sender that chooses its interface needs no route for the group. Prefix is then the whole
// multicast range, and the error wraps ErrNoRoute only if the interface is unusable.
func RouteVia(group netip.Addr, dev string) (Route, error) {
	if !group.IsValid() {
		return Route{}, errors.New("host: route to an empty address")
	}
	group = group.Unmap()
	ip := net.IP(group.WithZone("").AsSlice())
	got, err := netlink.RouteGetWithOptions(ip, &netlink.RouteGetOptions{Oif: dev})
	if err != nil {
		return Route{}, routeError(group, dev, err)
	}
	if len(got) == 0 {
		return Route{}, fmt.Errorf("host: route to %s: %w: the kernel's answer is empty", group, ErrNoRoute)
	}
	rt := routeOf(got[0])
	rt.Prefix = matchingPrefix(ip, dev, group)
	return rt, nil
}

// matchingPrefix returns the prefix of the routing table entry that the kernel uses for group. This
// takes a second query with RTM_F_FIB_MATCH, which requires Linux 4.13. If there is no entry, as
// for an IPv4 group sent on a chosen interface, it falls back to the whole multicast range, or to
// the single address.
func matchingPrefix(ip net.IP, dev string, group netip.Addr) netip.Prefix {
	got, err := netlink.RouteGetWithOptions(ip, &netlink.RouteGetOptions{Oif: dev, FIBMatch: true})
	if err == nil && len(got) > 0 && got[0].Dst != nil {
		if p, ok := prefixOf(got[0].Dst); ok {
			return p
		}
	}
	for _, m := range []netip.Prefix{multicast4, multicast6} {
		if m.Contains(group) {
			return m
		}
	}
	return netip.PrefixFrom(group.WithZone(""), group.BitLen())
}

// routeError adds context to the error of a route query. It wraps ErrNoRoute if the error means
// that the kernel would refuse to send, as opposed to a failure of the query itself.
func routeError(group netip.Addr, dev string, err error) error {
	what := "host: route to " + group.String()
	if dev != "" {
		what += " dev " + dev
	}
	for _, refusal := range []error{
		unix.ENETUNREACH,  // no route matches
		unix.EHOSTUNREACH, // an unreachable route
		unix.EACCES,       // a prohibit route
		unix.EINVAL,       // a blackhole route
		unix.ENODEV,       // the interface is down or has no IP
		unix.ENETDOWN,
	} {
		if errors.Is(err, refusal) {
			return fmt.Errorf("%s: %w (%w)", what, ErrNoRoute, err)
		}
	}
	return fmt.Errorf("%s: %w", what, err)
}

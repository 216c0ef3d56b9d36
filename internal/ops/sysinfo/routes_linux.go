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
	rt := Route{
		Index:  got[0].LinkIndex,
		Metric: got[0].Priority,
		Local:  got[0].Type == unix.RTN_LOCAL,
	}
	rt.Gateway, _ = netip.AddrFromSlice(got[0].Gw)
	rt.Source, _ = netip.AddrFromSlice(got[0].Src)
	rt.Gateway, rt.Source = rt.Gateway.Unmap(), rt.Source.Unmap()
	rt.LinkDown = got[0].Flags&unix.RTNH_F_LINKDOWN != 0
	if ifi, err := net.InterfaceByIndex(rt.Index); err == nil {
		rt.Interface = ifi.Name
	}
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

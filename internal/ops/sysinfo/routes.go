// SPDX-License-Identifier: Apache-2.0

package sysinfo

import (
	"errors"
	"fmt"
	"io"
	"math/bits"
	"net/netip"
	"strconv"
	"strings"
)

// ErrNoRoute is returned by RouteTo if the kernel would refuse to send, because no route matches or
// the matching route rejects the packet.
var ErrNoRoute = errors.New("no route")

// A Route is one row of the kernel's routing tables.
type Route struct {
	Prefix    netip.Prefix `json:"prefix"`              // 0.0.0.0/0 and ::/0 are the default route
	Interface string       `json:"interface"`           // "" for a reject route
	Index     int          `json:"index,omitempty"`     // the interface's index; set only by RouteTo and RouteVia
	Gateway   netip.Addr   `json:"gateway,omitzero"`    // zero if the destination is reached without a gateway
	Source    netip.Addr   `json:"source,omitzero"`     // the source address of packets; set only by RouteTo and RouteVia
	Metric    int          `json:"metric"`              // smaller wins among equal prefixes
	Reject    bool         `json:"reject,omitempty"`    // the route is of type unreachable, prohibit or blackhole
	Local     bool         `json:"local,omitempty"`     // the address is this machine's own
	LinkDown  bool         `json:"link_down,omitempty"` // the interface has no carrier; set only by RouteTo and RouteVia
}

// String prints the route as ip route does: "224.0.0.0/8 dev eth0".
func (r Route) String() string {
	var b strings.Builder
	switch {
	case r.Reject:
		b.WriteString("unreachable ")
	case r.Local:
		b.WriteString("local ")
	}
	if r.Prefix.Bits() == 0 {
		b.WriteString("default")
	} else {
		b.WriteString(r.Prefix.String())
	}
	if r.Gateway.IsValid() {
		b.WriteString(" via " + r.Gateway.String())
	}
	if r.Interface != "" {
		b.WriteString(" dev " + r.Interface)
	}
	return b.String()
}

// RouteTableRow formats an IPv4 route as a row of route -n:
//
//	224.0.0.0       0.0.0.0         255.0.0.0       U     0      0        0 eth0
//
// For an IPv6 route it returns the same as String.
func (r Route) RouteTableRow() string {
	if !r.Prefix.Addr().Is4() {
		return r.String()
	}
	gw, flags := "0.0.0.0", "U"
	if r.Gateway.IsValid() {
		gw, flags = r.Gateway.String(), "UG"
	}
	if r.Prefix.Bits() == 32 {
		flags += "H"
	}
	dev, refs := r.Interface, "0"
	if r.Reject {
		gw, flags, dev, refs = "-", "!"+strings.TrimPrefix(flags, "U"), "-", "-"
	}
	m := ^uint32(0) << (32 - r.Prefix.Bits())
	mask := fmt.Sprintf("%d.%d.%d.%d", m>>24, m>>16&0xff, m>>8&0xff, m&0xff)
	return fmt.Sprintf("%-15s %-15s %-15s %-5s %-6d %-2s %7d %s", r.Prefix.Addr(), gw, mask, flags, r.Metric, refs, 0, dev)
}

// The multicast ranges (RFC 5771, RFC 4291 section 2.7).
var (
	multicast4 = netip.MustParsePrefix("224.0.0.0/4")
	multicast6 = netip.MustParsePrefix("ff00::/8")
)

// ForMulticast reports whether the route can match a multicast group, because its prefix overlaps a
// multicast range. That includes the default route.
func (r Route) ForMulticast() bool {
	return r.Prefix.Overlaps(multicast4) || r.Prefix.Overlaps(multicast6)
}

// Flags of a row (linux/route.h).
const (
	rtfGateway = 0x0002
	rtfReject  = 0x0200
	rtfLocal   = 0x80000000
)

// ParseRoutes reads /proc/net/route: IPv4, the main table.
func ParseRoutes(r io.Reader) ([]Route, error) {
	return parseTable(r, "IPv4 routes", "Iface", 8, parseRoute4)
}

// parseRoute4 parses a row with the columns Iface, Destination, Gateway, Flags, RefCnt, Use, Metric
// and Mask.
func parseRoute4(f []string) (Route, error) {
	dst, err1 := parseNativeHexAddr(f[1])
	gw, err2 := parseNativeHexAddr(f[2])
	flags, err3 := strconv.ParseUint(f[3], 16, 32)
	metric, err4 := strconv.Atoi(f[6])
	mask, err5 := parseNativeHexAddr(f[7])
	if err := errors.Join(err1, err2, err3, err4, err5); err != nil {
		return Route{}, err
	}
	if !dst.Is4() || !gw.Is4() || !mask.Is4() {
		return Route{}, errors.New("an IPv4 route with an IPv6 address")
	}
	// Convert the netmask to a prefix length. Its one bits must be contiguous.
	b := mask.As4()
	m := uint32(b[0])<<24 | uint32(b[1])<<16 | uint32(b[2])<<8 | uint32(b[3])
	ones := bits.LeadingZeros32(^m)
	if m != uint32(uint64(0xffffffff)<<(32-ones)) {
		return Route{}, fmt.Errorf("mask %s has holes", mask)
	}
	rt := Route{Prefix: netip.PrefixFrom(dst, ones), Interface: f[0], Metric: metric, Reject: flags&rtfReject != 0}
	if flags&rtfGateway != 0 {
		rt.Gateway = gw
	}
	if rt.Reject {
		rt.Interface = ""
	}
	return rt, nil
}

// ParseRoutes6 parses /proc/net/ipv6_route. That file covers all routing tables, so it includes the
// ff00::/8 route that the kernel adds for each interface.
func ParseRoutes6(r io.Reader) ([]Route, error) {
	return parseTable(r, "IPv6 routes", "", 10, parseRoute6)
}

// parseRoute6 parses a row with the columns destination, prefix length, source, prefix length,
// gateway, metric, refs, use, flags and interface.
func parseRoute6(f []string) (Route, error) {
	dst, err1 := parseHexAddr6(f[0])
	ones, err2 := strconv.ParseUint(f[1], 16, 8)
	gw, err3 := parseHexAddr6(f[4])
	metric, err4 := strconv.ParseUint(f[5], 16, 32)
	flags, err5 := strconv.ParseUint(f[8], 16, 32)
	if err := errors.Join(err1, err2, err3, err4, err5); err != nil {
		return Route{}, err
	}
	p := netip.PrefixFrom(dst, int(ones))
	if !p.IsValid() {
		return Route{}, fmt.Errorf("prefix length %d is over 128", ones)
	}
	rt := Route{Prefix: p, Interface: f[9], Metric: int(metric), Reject: flags&rtfReject != 0, Local: flags&rtfLocal != 0}
	if flags&rtfGateway != 0 {
		rt.Gateway = gw
	}
	if rt.Reject {
		rt.Interface = ""
	}
	return rt, nil
}

// Routes returns the routes that can match a multicast group, IPv4 first.
func Routes() ([]Route, error) {
	p, err := systemProcfs()
	if err != nil {
		return nil, fmt.Errorf("host: routes: %w", err)
	}
	all, err := parseFile(p.path("net/route"), ParseRoutes)
	if err != nil {
		return nil, err
	}
	six, err := parseFile(p.path("net/ipv6_route"), ParseRoutes6)
	if err != nil {
		return nil, err
	}
	var rel []Route
	for _, r := range append(all, six...) {
		// Skip the unreachable default route at the end of the IPv6 table. Every machine has it, so
		// it says nothing about this machine's configuration.
		if r.ForMulticast() && !(r.Reject && r.Prefix.Addr().Is6() && r.Prefix.Bits() == 0) {
			rel = append(rel, r)
		}
	}
	return rel, nil
}

// SPDX-License-Identifier: Apache-2.0

package sysinfo

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
)

// ErrNoRoute is returned by RouteTo if the kernel would refuse to send, because no route matches or
// the matching route rejects the packet.
var ErrNoRoute = errors.New("no route")

// A Route is one row of the kernel's routing tables.
type Route struct {
	Prefix    netip.Prefix `json:"prefix"`              // 0.0.0.0/0 and ::/0 are the default route
	Interface string       `json:"interface"`           // "" for a reject route
	Index     int          `json:"index,omitempty"`     // the interface's index
	Gateway   netip.Addr   `json:"gateway,omitzero"`    // zero if the destination is reached without a gateway
	Source    netip.Addr   `json:"source,omitzero"`     // the source address of packets; Routes sets it only if the route specifies one
	Metric    int          `json:"metric"`              // smaller wins among equal prefixes
	Reject    bool         `json:"reject,omitempty"`    // the route is of type unreachable, prohibit or blackhole
	Local     bool         `json:"local,omitempty"`     // the address is this machine's own
	LinkDown  bool         `json:"link_down,omitempty"` // the interface has no carrier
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

// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"lateral/internal/ops/sysinfo"
)

// whyPathMTU explains the effect of a path that drops large packets. The host check and the cluster
// check both use it.
const whyPathMTU = "a switch or tunnel silently drops larger packets: links come up, then time out after LinkTimeout whenever much data is sent"

// checkPathMTU detects a device, such as a switch, that drops full-size packets between this host
// and a member in the same network. The MTUs of both hosts agree and connections succeed, but a
// link fails as soon as it carries much data.
//
// It pings the member with several packet sizes, and returns a warning if only the smaller sizes
// are answered. If nothing is answered it returns nil, because a firewall may block all pings.
func (s *hostChecker) checkPathMTU(ctx context.Context, d dialTarget, to netip.Addr, dev string, mtu int) *Finding {
	if s.pingSizes == nil || !to.Is4() || mtu <= 576 {
		return nil
	}
	ask := []int{mtu}
	for _, n := range sysinfo.PacketSizes {
		if n < mtu {
			ask = append(ask, n)
		}
	}
	answered, err := s.pingSizes(ctx, to, ask)
	if err != nil || len(answered) == 0 || slices.Contains(answered, mtu) {
		return nil
	}
	fit := slices.Max(answered)
	return &Finding{Severity: Warning, About: []string{d.addr},
		Saw: fmt.Sprintf("%s at %s answers packets of %d bytes (ICMP echo) and none of %d, the MTU of %s here", d.name, d.addr, fit, mtu, dev),
		Why: whyPathMTU + " (or a firewall blocks large pings)",
		Run: s.setMTU(dev, fit), Do: s.persistMTU(dev, fit) + "\non all hosts of this network; or give the switch the larger MTU"}
}

// minIPv6MTU is the smallest MTU that IPv6 allows (RFC 8200, section 5). Linux removes the IPv6
// addresses of an interface with a smaller MTU.
const minIPv6MTU = 1280

// setMTU returns the command that sets dev's MTU. It returns nil if the interface would lose its
// IPv6 addresses as a result.
func (s *hostChecker) setMTU(dev string, mtu int) []string {
	i, _ := s.findInterface(dev)
	if mtu < minIPv6MTU && slices.ContainsFunc(i.Addrs, func(p netip.Prefix) bool { return p.Addr().Is6() }) {
		return nil
	}
	return []string{fmt.Sprintf("ip link set dev %s mtu %d", dev, mtu)}
}

// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"lateral/internal/ops/sysinfo"
)

// whyPathMTU is what comes of it, whichever check finds it.
const whyPathMTU = "a switch or tunnel silently drops larger packets: links come up, then end after LinkTimeout whenever much data is sent"

// checkPathMTU finds what lies between this host and a member of its network, such
// as a switch, and loses packets of the size that both have: their MTUs agree,
// connections are made, and a link ends as soon as much is to be said. It needs
// echoes, which firewalls may keep back: where no small one returns, it says nothing.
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

// minIPv6MTU is the smallest with which an interface can have IPv6 (RFC 8200, section 5): below it
// Linux takes the addresses away.
const minIPv6MTU = 1280

// setMTU are the commands that give an interface a smaller MTU; none if that would
// cost addresses.
func (s *hostChecker) setMTU(dev string, mtu int) []string {
	i, _ := s.findInterface(dev)
	if mtu < minIPv6MTU && slices.ContainsFunc(i.Addrs, func(p netip.Prefix) bool { return p.Addr().Is6() }) {
		return nil
	}
	return []string{fmt.Sprintf("ip link set dev %s mtu %d", dev, mtu)}
}

// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"lateral/internal/ops/sysinfo"
)

// whyLost is what comes of it, whichever check finds it.
const whyLost = "a switch or tunnel silently drops larger packets: links come up, then end after LinkTimeout whenever much data is sent"

// onTheWay finds what lies between this host and a member of its network, such
// as a switch, and loses packets of the size that both have: their MTUs agree,
// connections are made, and a link ends as soon as much is to be said. It needs
// echoes, which firewalls may keep back: where no small one returns, it says nothing.
func (s *scene) onTheWay(ctx context.Context, d door, to netip.Addr, dev string, mtu int) *Finding {
	if s.echoes == nil || !to.Is4() || mtu <= 576 {
		return nil
	}
	ask := []int{mtu}
	for _, n := range sysinfo.PacketSizes {
		if n < mtu {
			ask = append(ask, n)
		}
	}
	answered, err := s.echoes(ctx, to, ask)
	if err != nil || len(answered) == 0 || slices.Contains(answered, mtu) {
		return nil
	}
	fit := slices.Max(answered)
	return &Finding{Severity: Warning, About: []string{d.addr},
		Saw: fmt.Sprintf("%s at %s answers packets of %d bytes (ICMP echo) and none of %d, the MTU of %s here", d.whose, d.addr, fit, mtu, dev),
		Why: whyLost + " (or a firewall blocks large pings)",
		Run: s.setMTU(dev, fit), Do: s.keepMTU(dev, fit) + "\non all hosts of this network; or give the switch the larger MTU"}
}

// sixMTU is the smallest with which an interface can have IPv6 (RFC 8200, section 5): below it
// Linux takes the addresses away.
const sixMTU = 1280

// setMTU are the commands that give an interface a smaller MTU; none if that would
// cost addresses.
func (s *scene) setMTU(dev string, mtu int) []string {
	i, _ := s.find(dev)
	if mtu < sixMTU && slices.ContainsFunc(i.Addrs, func(p netip.Prefix) bool { return p.Addr().Is6() }) {
		return nil
	}
	return []string{fmt.Sprintf("ip link set dev %s mtu %d", dev, mtu)}
}

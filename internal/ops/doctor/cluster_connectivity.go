// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
)

// maxPairs limits the findings about individual pairs of members, because a broken network would
// produce one for every pair.
const maxPairs = 12

// A multicastPath is one direction between two members on different hosts. lost is true if the
// receiver did not hear the sender.
type multicastPath struct {
	from, to *cache.Surveyed
	lost     bool
}

// multicastFindings reports which members do not receive each other's multicast packets. If no
// other host hears a member, or a member hears no other host, the finding blames that member's
// host. If only one pair is affected, it blames the network path between them.
func (g *groupView) multicastFindings() []Finding {
	if g.Group == "" {
		return nil
	}
	var far []multicastPath
	var all []Finding
	lost := 0
	// Collect the paths between hosts whose outcome is known. Loss within one host is reported
	// immediately.
	for i := range g.Members {
		for j := range g.Members {
			a, b := &g.Members[i], &g.Members[j]
			on, known := g.heardOn(b, a)
			switch {
			case i == j || !known:
			case a.Host == b.Host && len(on) == 0:
				all = append(all, Finding{Check: checkMulticast, Severity: Warning, Saw: fmt.Sprintf("%s does not hear %s on the same host", memberLabel(b), memberLabel(a)),
					Why: "services on one host find each other by multicast too; either the host drops these packets, or the services use different interfaces",
					Do:  "on " + b.Host + ": lateral doctor; check that both have the same Interface"})
			case a.Host != b.Host:
				far = append(far, multicastPath{a, b, len(on) == 0})
				if len(on) == 0 {
					lost++
				}
			}
		}
	}
	// If every path fails, a single finding blames the network.
	if lost > 0 && lost == len(far) && len(far) > 1 {
		return append(all, Finding{Check: checkMulticast, Severity: Failure, Saw: "no host hears another by multicast in " + g.description,
			Why: "hosts find each other only where they are listed, or were known before",
			Do:  "on each host: lateral doctor. If all is well there, the switch or virtual network between them does not pass multicast (IGMP snooping without a querier, a cloud network):\nlist hosts in TcpServers or DnsPeers instead"})
	}
	// Blame individual members where possible. That needs more than two paths, because with a
	// single pair of members either one could be at fault.
	blamed := map[*cache.Surveyed]bool{}
	if len(far) > 2 {
		all = append(all, g.unheardMembers(far, blamed)...)
		all = append(all, g.deafMembers(far, blamed)...)
	}
	// Report the remaining lost paths one by one.
	n := 0
	for _, p := range far {
		if p.lost && !blamed[p.from] && !blamed[p.to] {
			if n++; n <= maxPairs {
				all = append(all, g.lostPathFinding(p, far))
			}
		}
	}
	if n > maxPairs {
		all = append(all, Finding{Check: checkMulticast, Severity: Warning, Saw: fmt.Sprintf("%d more pairs do not hear each other, see the table", n-maxPairs), Why: "as above", Do: "as above"})
	}
	if lost == 0 && len(far) > 0 {
		all = append(all, Finding{Check: checkMulticast, Saw: fmt.Sprintf("every host hears every other in %s", g.description)})
	}
	return all
}

// unheardMembers returns a failure for each member whose multicast packets reach no other host, and
// adds those members to the set blamed.
func (g *groupView) unheardMembers(far []multicastPath, blamed map[*cache.Surveyed]bool) (all []Finding) {
	for i := range g.Members {
		a := &g.Members[i]
		heard := slices.ContainsFunc(far, func(p multicastPath) bool { return p.from == a && !p.lost })
		if heard || !slices.ContainsFunc(far, func(p multicastPath) bool { return p.from == a }) {
			continue
		}
		blamed[a] = true
		all = append(all, g.hideIfStopped(Finding{Check: checkMulticast, Severity: Failure, Saw: fmt.Sprintf("no other host hears %s", memberLabel(a)),
			Why: "its packets do not leave " + a.Host + ", because of a missing route, the wrong interface or its packet filter; or its switch port drops them",
			Do:  "on " + a.Host + ": lateral doctor"}, a))
	}
	return all
}

// deafMembers returns a failure for each member that receives multicast packets from no other host,
// and adds those members to the set blamed. A member is skipped if all its senders are already in
// that set, because the senders then explain the silence.
func (g *groupView) deafMembers(far []multicastPath, blamed map[*cache.Surveyed]bool) (all []Finding) {
	for i := range g.Members {
		b := &g.Members[i]
		hears := slices.ContainsFunc(far, func(p multicastPath) bool { return p.to == b && !p.lost })
		others := slices.ContainsFunc(far, func(p multicastPath) bool { return p.to == b && !blamed[p.from] })
		if hears || !others {
			continue
		}
		if blamed[b] {
			all = append(all, Finding{Check: checkMulticast, Severity: Failure, Saw: memberLabel(b) + " hears no other host either",
				Why: "it uses another interface or network than the others, or its link is broken", Do: "on " + b.Host + ": lateral doctor"})
			continue
		}
		blamed[b] = true
		all = append(all, Finding{Check: checkMulticast, Severity: Failure, Saw: fmt.Sprintf("%s hears no other host", memberLabel(b)),
			Why: "packets reach " + b.Host + " and are dropped there (packet filter, rp_filter), or its switch port does not get them (IGMP snooping)",
			Do:  "on " + b.Host + ": lateral doctor"})
	}
	return all
}

// lostPathFinding returns the warning for the lost multicast path p. It searches allPaths for the
// reverse direction, to say whether that works.
func (g *groupView) lostPathFinding(p multicastPath, allPaths []multicastPath) Finding {
	back := "the other direction is not known"
	for _, q := range allPaths {
		if q.from == p.to && q.to == p.from {
			back = "the other direction works"
			if q.lost {
				back = "the other direction fails too"
			}
		}
	}
	why := "both exchange multicast with other hosts, so something between these two drops"
	if len(allPaths) < 3 { // only these two members were compared
		why = "something between the two drops"
	}
	f := Finding{Check: checkMulticast, Severity: Warning, Saw: fmt.Sprintf("%s does not hear %s by multicast; %s", memberLabel(p.to), memberLabel(p.from), back),
		Why: why + " packets in that direction: most often a packet filter on " + p.to.Host,
		Do:  fmt.Sprintf("on %s: lateral doctor; see what drops UDP from there: nft list ruleset; iptables -S", p.to.Host)}
	if addr, err := netip.ParseAddr(g.addrOf(p.from)); err == nil {
		group := netip.MustParseAddrPort(g.Group)
		f.Do += fmt.Sprintf("\nor allow it:\n    %s -I INPUT -s %s -p udp --dport %d -j ACCEPT", iptablesProgram(addr), addr.WithZone(""), group.Port())
	}
	return g.hideIfStopped(f, p.from)
}

// tcpFindings reports which members cannot connect to each other. One working direction is enough
// for a link.
func (g *groupView) tcpFindings() []Finding {
	var all []Finding
	dialled, failed := 0, 0
	for i := range g.Members {
		for j := range g.Members {
			a, b := &g.Members[i], &g.Members[j]
			if i == j || a.Asked == "" {
				continue
			}
			up, down := dialResults(a, b)
			if up != nil || down != nil {
				dialled++
			}
			if down == nil {
				continue
			}
			failed++
			// Beyond maxPairs, failures are only counted, and summarized below.
			if failed > maxPairs {
				continue
			}
			all = append(all, g.failedDialFinding(a, b, up, down))
		}
	}
	switch {
	case failed > maxPairs:
		all = append(all, Finding{Check: checkTCP, Severity: Warning, Saw: fmt.Sprintf("%d more connections failed, see the table", failed-maxPairs), Why: "as above", Do: "as above"})
	case failed == 0 && dialled > 0:
		all = append(all, Finding{Check: checkTCP, Saw: fmt.Sprintf("every host can connect to every other (%s)", textfmt.Count(dialled, "direction"))})
	}
	return all
}

// failedDialFinding returns the finding for the failed connection attempt d from a to b. other is a
// successful attempt to a different address of b, or nil.
func (g *groupView) failedDialFinding(a, b *cache.Surveyed, other, d *cache.SurveyedDial) Finding {
	f := Finding{Check: checkTCP, Severity: Warning, Saw: fmt.Sprintf("%s can't connect to %s at %s: %s", memberLabel(a), memberLabel(b), d.Addr, d.Why)}
	if other != nil {
		f.Why = fmt.Sprintf("it can connect at %s, so there is a link, but the announced address is unusable", other.Addr)
		f.Do = "on " + b.Host + ": set the interface that peers should use (attribute Interface), or AdvertiseHost"
		return f
	}
	// The failure is only a warning while the two members have a link.
	back, backDown := dialResults(b, a)
	switch {
	case linked(a, b) && back != nil:
		f.Saw += "; the other direction works"
		f.Why = "one direction is enough for a link; but when it breaks, only one side can reconnect"
	case linked(a, b):
		f.Why = "there is a link now, but it may not reconnect if it breaks"
	default:
		f.Severity = Failure
		f.Why = "there is no link, so changes are not delivered between them"
	}
	if backDown != nil {
		f.Saw += "; the other direction fails too"
	}
	f.Do = g.dialRemedy(a, b, d)
	// If TCP fails in both directions but multicast in only one, the multicast result shows whose
	// packets are dropped.
	_, knowAB := g.heardOn(b, a)
	_, knowBA := g.heardOn(a, b)
	if ab, ba := g.hearsAtAll(b, a), g.hearsAtAll(a, b); backDown != nil && knowAB && knowBA && ab != ba {
		lost := memberLabel(a)
		if ab {
			lost = memberLabel(b)
		}
		f.Why += fmt.Sprintf(". Only the multicast from %s is lost between them: a connection needs both directions, so look for what drops its packets", lost)
	}
	return g.hideIfStopped(f, b)
}

// hearsAtAll reports whether b received a multicast packet from a on any interface.
func (g *groupView) hearsAtAll(b, a *cache.Surveyed) bool {
	on, _ := g.heardOn(b, a)
	return len(on) > 0
}

// dialRemedy returns the advice for the failed connection attempt d from a to b.
func (g *groupView) dialRemedy(a, b *cache.Surveyed, d *cache.SurveyedDial) string {
	switch d.How {
	case cache.DialRefused:
		return fmt.Sprintf("nothing listens at %s, or a packet filter on %s refuses the connection: run lateral doctor there, and check that the service runs", d.Addr, b.Host)
	case cache.DialUnreachable:
		return fmt.Sprintf("on %s, see the route: ip route get %s", a.Host, hostOf(d.Addr))
	}
	text := fmt.Sprintf("on %s: lateral doctor; see what drops TCP from there: nft list ruleset; iptables -S", b.Host)
	from, err := netip.ParseAddr(strings.Trim(g.addrOf(a), "[]"))
	if port := g.portOf(b); err == nil && port != "" {
		text += fmt.Sprintf("\nor allow it:\n    %s -I INPUT -s %s -p tcp --dport %s -j ACCEPT", iptablesProgram(from), from.WithZone(""), port)
	}
	return text
}

// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
)

// checkPacketFilter checks whether this host's packet filter lets connections of other
// hosts come to the listeners, as far as its rules tell.
func (s *hostChecker) checkPacketFilter(ctx context.Context) []Finding {
	fs, all := s.filters()
	if !all || fs.unreadable {
		return []Finding{{Saw: "the packet filter's rules are not readable: as root, lateral doctor checks whether they block peers"}}
	}
	var out []Finding
	for _, p := range s.Ports {
		if p.Addr.IsLoopback() || p.ForClients {
			continue
		}
		dev := s.inboundInterface(p.Service)
		where, v := fs.evaluate(probePacket{dev: dev, proto: "tcp", port: p.Port})
		f := Finding{About: []string{fmt.Sprintf("tcp/%d", p.Port)}, Saw: fmt.Sprintf("no packet filter rule is known to block TCP port %d", p.Port)}
		switch v {
		case verdictUnknown:
			f.Saw = fmt.Sprintf("whether the packet filter (%s) allows TCP port %d depends on conditions such as the source", where, p.Port)
		case verdictDrop:
			f.Severity = Warning
			f.Saw = fmt.Sprintf("the packet filter (%s) blocks other hosts from TCP port %d%s", where, p.Port, inParens(p.At))
			f.Why = "peers can't connect to this host; a link comes up only where this host can connect to them"
			for _, from := range s.peerSources(ctx, p.Service) {
				f.Run = append(f.Run, fs.allowCommands(allowRule{dev: from.dev, from: from.net, proto: "tcp", port: p.Port})...)
			}
			f.Do = "allow TCP from the peers only; lateral ports lists the ports"
			if len(f.Run) > 0 {
				f.Do = "lateral ports lists all ports; add a rule for each other network with peers; " + fs.persistRules(f.Run)
			}
		}
		out = append(out, f)
	}
	return out
}

// An peerSource is where members of a service are.
type peerSource struct {
	dev string // by which they come; "" is any
	net netip.Prefix
}

// peerSources are the networks in which a service looks for others by multicast, and the
// addresses that its configuration lists.
func (s *hostChecker) peerSources(ctx context.Context, service string) (all []peerSource) {
	add := func(o peerSource) {
		if !slices.Contains(all, o) {
			all = append(all, o)
		}
	}
	for _, g := range s.Groups {
		if g.Service != service {
			continue
		}
		for _, dev := range s.usedInterfaces(g.Addr.Addr()) {
			i, _ := s.findInterface(dev)
			for _, p := range i.Addrs {
				if !i.Loopback && p.Addr().Is4() == g.Addr.Addr().Is4() {
					add(peerSource{dev, p.Masked()})
				}
			}
		}
	}
	for _, p := range s.Peers {
		if p.Service != service {
			continue
		}
		addrs, _ := s.lookup(ctx, p.Host)
		if a, err := netip.ParseAddr(p.Host); err == nil {
			addrs = []netip.Addr{a}
		}
		for _, a := range addrs {
			if !a.IsLoopback() {
				add(peerSource{net: netip.PrefixFrom(a.Unmap().WithZone(""), a.Unmap().BitLen())})
			}
		}
	}
	return all
}

// inboundInterface is the interface by which members come to a service: the one of its
// groups; "" if it is not one.
func (s *hostChecker) inboundInterface(service string) string {
	var devs []string
	for _, g := range s.Groups {
		if g.Service == service {
			devs = append(devs, s.usedInterfaces(g.Addr.Addr())...)
		}
	}
	if devs = distinct(devs); len(devs) == 1 {
		if i, ok := s.findInterface(devs[0]); ok && !i.Loopback {
			return devs[0]
		}
	}
	return ""
}

// evaluate tells what becomes of a packet, and names the chain: dropped where one
// certainly drops it, unsure where one may.
func (f packetFilters) evaluate(k probePacket) (where string, v filterVerdict) {
	v = verdictAccept
	take := func(name string, of filterVerdict) {
		if of == verdictDrop && v != verdictDrop || of == verdictUnknown && v == verdictAccept {
			where, v = name, of
		}
	}
	tables := nftRules(f.nftRuleset)
	for _, name := range slices.Sorted(maps.Keys(tables)) {
		if family, _, _ := strings.Cut(name, " "); family != "inet" && family != "ip" {
			continue
		}
		for _, c := range tables[name].base {
			if c.Hook == "input" && c.Type == "filter" {
				take("nftables, chain "+c.Name+" of table "+name, tables[name].all.evaluate(c.Name, c.Policy, k))
			}
		}
	}
	t, policy := iptablesRules(f.iptablesList)
	take("iptables, chain INPUT", t.evaluate("INPUT", policy, k))
	return where, v
}

// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"lateral/internal/ops/sysinfo"
)

// checkPacketFilter checks whether this host's packet filter lets other hosts connect to its
// ports, as far as that can be determined from its rules.
func (s *hostChecker) checkPacketFilter(ctx context.Context) []Finding {
	fs, all := s.filters()
	if !all || fs.unreadable {
		return []Finding{{Saw: "the packet filter's rules are not readable: as root, lateral doctor checks whether they block peers"}}
	}
	var out []Finding
	for _, p := range slices.Concat(s.Ports, s.ReconnectPorts) {
		if p.Addr.IsLoopback() {
			continue
		}
		// A port for clients may be closed on purpose, unless clients on other hosts are sent to it.
		f := s.checkFilterOfPort(ctx, fs, p)
		if !p.ForClients || p.Announced {
			out = append(out, f)
		} else if f.Severity != Ok {
			out = append(out, Finding{About: f.About, Saw: f.Saw + ", so only clients on this host can use it"})
		}
	}
	return out
}

// checkFilterOfPort evaluates the rules for a simulated new connection to a port, or to each port of a
// range.
func (s *hostChecker) checkFilterOfPort(ctx context.Context, fs packetFilters, p Port) Finding {
	dev, sources := s.inboundInterface(p.Service), s.peerSources(ctx, p.Service)
	// Clients and invited hosts can only arrive on the main interface if the host has no other.
	isOther := func(i sysinfo.Interface) bool {
		return i.Up && !i.Loopback && len(i.Addrs) > 0 && i.Name != s.mainInterface()
	}
	if (p.Announced || dev == "") && !slices.ContainsFunc(s.ifs, isOther) {
		dev = s.mainInterface()
	}
	where, v, blocked := fs.evaluateForPeers(probePacket{dev: dev, proto: "tcp", port: p.Port}, p.Addr, sources)
	for port := p.Last; port > p.Port && v != verdictDrop; port-- {
		chain, verdict, networks := fs.evaluateForPeers(probePacket{dev: dev, proto: "tcp", port: port}, p.Addr, sources)
		if verdict.isWorseThan(v) {
			where, v, blocked = chain, verdict, networks
		}
	}
	rule := allowRule{proto: "tcp", port: p.Port, lastPort: p.Last}
	ports := rule.ports("-")
	f := Finding{About: []string{"tcp/" + ports}, Saw: "no packet filter rule is known to block TCP port " + ports, Incidental: p.ForClients || p.Last != 0}
	if v == verdictUnknown {
		f.Saw = fmt.Sprintf("whether the packet filter (%s) allows TCP port %s depends on conditions such as the source", where, ports)
	}
	if v != verdictDrop {
		return f
	}
	f.Severity = Warning
	f.Saw = fmt.Sprintf("the packet filter (%s) blocks other hosts from TCP port %s%s", where, ports, inParens(p.At))
	f.Why = "peers can't connect to this host; a link comes up only where this host can connect to them"
	f.Do = "allow TCP from the peers only; lateral ports lists the ports"
	switch {
	case p.ForClients:
		f.Why, f.Do = "Sentinel and Cluster clients cannot fail over to this host", "allow TCP from the clients and the other hosts; lateral ports lists the ports"
	case p.Last != 0:
		f.Why = "these are ReconnectPorts; a Java node that dials a blocked one also delays its changes to other Java nodes"
	}
	// Open the port only to the networks that peers connect from. The files do not say where clients and
	// invited hosts are, so assume that they are in the host's own private network.
	if len(sources) == 0 || p.Announced {
		blocked = append(blocked, s.privateNetworks(p, blocked)...)
	}
	for _, from := range blocked {
		rule.dev, rule.from = from.dev, from.net
		f.Run = append(f.Run, fs.allowCommands(rule)...)
	}
	if len(f.Run) > 0 {
		f.Do = "lateral ports lists all ports; add a rule for each other network with peers; " + fs.persistRules(f.Run)
	}
	return f
}

// privateNetworks returns the private IPv4 networks of the main interface from which a port can be reached,
// except for those that are listed already.
func (s *hostChecker) privateNetworks(p Port, listed []peerSource) (all []peerSource) {
	main, _ := s.findInterface(s.mainInterface())
	for _, addr := range main.Addrs {
		source := peerSource{main.Name, addr.Masked()}
		listens := !p.Addr.IsValid() || p.Addr.IsUnspecified() || p.Addr == addr.Addr()
		if addr.Addr().Is4() && addr.Addr().IsPrivate() && listens && !slices.Contains(listed, source) {
			all = append(all, source)
		}
	}
	return all
}

// evaluateForPeers predicts the fate of the packet k for each IP version that peers use, and returns
// the worst verdict. The versions are those of the peers' networks, or else that of the listening
// address. blocked lists the networks whose packets are certainly dropped.
func (f packetFilters) evaluateForPeers(k probePacket, listen netip.Addr, sources []peerSource) (where string, v filterVerdict, blocked []peerSource) {
	v = verdictAccept
	for _, k.ipv6 = range []bool{false, true} {
		ofVersion := slices.DeleteFunc(slices.Clone(sources), func(s peerSource) bool { return s.net.Addr().Is6() != k.ipv6 })
		listensOnIPv6 := listen.Is6() && !listen.IsUnspecified()
		if len(ofVersion) == 0 && (len(sources) > 0 || listensOnIPv6 != k.ipv6) {
			continue
		}
		chain, verdict := f.evaluate(k)
		if verdict == verdictDrop {
			blocked = append(blocked, ofVersion...)
		}
		if verdict.isWorseThan(v) {
			where, v = chain, verdict
		}
	}
	return where, v, blocked
}

// isWorseThan orders the final verdicts: verdictAccept, then verdictUnknown, then verdictDrop.
func (v filterVerdict) isWorseThan(other filterVerdict) bool {
	return v != other && (v == verdictDrop || other == verdictAccept)
}

// A peerSource is a network from which the peers of a service connect.
type peerSource struct {
	dev string // the interface that their packets arrive on; "" means any
	net netip.Prefix
}

// peerSources returns the networks in which service discovers peers by multicast, and the addresses
// of its configured peers.
func (s *hostChecker) peerSources(ctx context.Context, service string) (all []peerSource) {
	add := func(o peerSource) {
		if !slices.Contains(all, o) {
			all = append(all, o)
		}
	}
	// Discovered peers are expected in the networks of the interfaces that the service's groups
	// use.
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
	// Each configured peer contributes its individual addresses.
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

// inboundInterface returns the interface on which peers reach service. It returns "" unless the
// service's groups use exactly one interface, and that interface is not loopback.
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

// evaluate predicts what the input chains of nftables and iptables or ip6tables do with the packet k. The
// verdict is verdictDrop if any chain certainly drops the packet, otherwise verdictUnknown if any
// chain might, and otherwise verdictAccept. where describes the chain that is responsible.
func (f packetFilters) evaluate(k probePacket) (where string, v filterVerdict) {
	v = verdictAccept
	take := func(name string, of filterVerdict) {
		if of.isWorseThan(v) {
			where, v = name, of
		}
	}
	ownFamily, program := "ip", "iptables"
	if k.ipv6 {
		ownFamily, program = "ip6", "ip6tables"
	}
	tables := nftRules(f.nftRuleset)
	for _, name := range slices.Sorted(maps.Keys(tables)) {
		if family, _, _ := strings.Cut(name, " "); family != "inet" && family != ownFamily {
			continue
		}
		for _, c := range tables[name].base {
			if c.Hook == "input" && c.Type == "filter" {
				take("nftables, chain "+c.Name+" of table "+name, tables[name].all.evaluate(c.Name, c.Policy, k))
			}
		}
	}
	t, policy := iptablesRules(f.forFamily(k.ipv6).iptablesList)
	take(program+", chain INPUT", t.evaluate("INPUT", policy, k))
	return where, v
}

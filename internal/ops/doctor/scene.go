// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"net/netip"
	"slices"
	"strings"

	"lateral/internal/ops/sysinfo"
)

// A machine is what the checks ask of this host; tests have their own.
type machine struct {
	ifs        []sysinfo.Interface
	ifsErr     error
	table      []sysinfo.Route // that can match a group
	tableErr   error
	joined     []sysinfo.Membership // before any check joined
	joinErr    error
	route      func(group netip.Addr) (sysinfo.Route, error)
	routeVia   func(group netip.Addr, dev string) (sysinfo.Route, error)
	owners     func(proto string, addr netip.Addr, port uint16) ([]sysinfo.Process, error)
	loop       func(ctx context.Context, group netip.AddrPort, dev string) error
	bindShared func(group netip.AddrPort) error
	fileLimit  func() (soft, hard uint64, err error)
	identity   func(ctx context.Context) (sysinfo.Identity, error)
	tools      systemTools
	// readFile returns what a small file of the system says, without the line's end;
	// false: there is none, or it may not be read.
	readFile func(path string) (string, bool)
	lookup   sysinfo.Lookup
	dial     func(ctx context.Context, addr string) (packet int, err error) // bytes that a packet there may have
	// pingSizes returns which sizes of packets are answered; nil where none can be sent.
	pingSizes   func(ctx context.Context, to netip.Addr, sizes []int) ([]int, error)
	fileLimitOf func(pid int) (hard uint64, err error) // what another process may open
	disk        func(path string) (diskInfo, error)
}

// realMachine takes in the real machine.
func realMachine(ctx context.Context) machine {
	m := machine{
		route: sysinfo.RouteTo, routeVia: sysinfo.RouteVia, owners: sysinfo.OwnersOf,
		loop: probeMulticastLoop, bindShared: bindShared, fileLimit: sysinfo.FileLimit, identity: sysinfo.Identify,
		tools: findTools(ctx, "/"), readFile: readSmallFile, lookup: sysinfo.SystemLookup, dial: dialTCP, pingSizes: pingSizes, fileLimitOf: sysinfo.FileLimitOf, disk: diskAt,
	}
	m.ifs, m.ifsErr = sysinfo.Interfaces()
	m.table, m.tableErr = sysinfo.Routes()
	m.joined, m.joinErr = sysinfo.Memberships()
	return m
}

// A hostChecker is a machine and what is to be checked on it. It does not change, so
// the checks share it.
type hostChecker struct {
	Options
	machine
	heard *heardNeighbours
}

// An heardNeighbours keeps what the check of neighbours heard for the one that dials them.
type heardNeighbours struct {
	all  []Neighbour
	done chan struct{} // closed when all is there
}

// get returns the nodes that were heard; none before it is done.
func (e *heardNeighbours) get() []Neighbour {
	select {
	case <-e.done:
		return e.all
	default:
		return nil
	}
}

// running reports whether a running service is in a group.
func (s *hostChecker) running(group netip.Addr) bool {
	return slices.ContainsFunc(s.Groups, func(g Group) bool { return g.Running && g.Addr.Addr() == group })
}

// filters returns this machine's packet filters; false: only root sees them.
func (s *hostChecker) filters() (packetFilters, bool) {
	if s.tools.filters == nil {
		return packetFilters{}, true
	}
	return s.tools.filters()
}

// groupAddrs returns the distinct group addresses in order.
func (s *hostChecker) groupAddrs() []netip.Addr {
	var all []netip.Addr
	for _, g := range s.Groups {
		if a := g.Addr.Addr(); !slices.Contains(all, a) {
			all = append(all, a)
		}
	}
	return all
}

// configLocations returns where a group is configured: "cache.ccf:212, sessioncache.ccf:31".
func (s *hostChecker) configLocations(group netip.Addr) string {
	var all []string
	for _, g := range s.Groups {
		if g.Addr.Addr() == group && g.At != "" && !slices.Contains(all, g.At) {
			all = append(all, g.At)
		}
	}
	return strings.Join(all, ", ")
}

// configuredInterfaces returns the interfaces that the configuration names for a group;
// none where the kernel is to decide.
func (s *hostChecker) configuredInterfaces(group netip.Addr) []string {
	var names []string
	for _, g := range s.Groups {
		if g.Addr.Addr() == group {
			names = append(names, s.expandWildcard(g.Interfaces, group)...)
		}
	}
	return distinct(names)
}

// expandWildcard replaces "*" by every interface that packets to a group can be sent by, as
// beacon does; the zero group is any.
func (s *hostChecker) expandWildcard(names []string, group netip.Addr) []string {
	var all []string
	for _, n := range names {
		if n != "*" {
			all = append(all, n)
			continue
		}
		for _, i := range s.ifs {
			if i.Up && i.Multicast && s.bridgeOf(i.Name) == "" && slices.ContainsFunc(i.Addrs, func(p netip.Prefix) bool { return !group.IsValid() || p.Addr().Is4() == group.Is4() }) {
				all = append(all, i.Name)
			}
		}
	}
	return all
}

// bridgeOf is the bridge that an interface is a port of; "" if it is none.
func (s *hostChecker) bridgeOf(name string) string {
	if !s.isReadable("/sys/class/net/" + name + "/brport/state") {
		return ""
	}
	return s.linkTargetName("/sys/class/net/" + name + "/master")
}

// usesKernelRoute reports whether some configuration leaves a group's interface to the
// kernel.
func (s *hostChecker) usesKernelRoute(group netip.Addr) bool {
	return slices.ContainsFunc(s.Groups, func(g Group) bool { return g.Addr.Addr() == group && len(s.expandWildcard(g.Interfaces, group)) == 0 })
}

// usedInterfaces returns the interfaces that packets to a group would take: the named
// ones, else the one of the kernel's route, else loopback alone, as beacon has
// it.
func (s *hostChecker) usedInterfaces(group netip.Addr) []string {
	names := s.configuredInterfaces(group)
	if !s.usesKernelRoute(group) {
		return names
	}
	if rt, err := s.route(group); err == nil && rt.Interface != "" {
		return distinct(append(names, rt.Interface))
	}
	if len(names) > 0 {
		return names
	}
	for _, i := range s.ifs {
		if i.Loopback {
			return []string{i.Name}
		}
	}
	return nil
}

// sourceAddr returns the address that packets to a group carry on a route's
// interface: one of its own, as beacon binds it. The kernel's choice may be
// another's: on loopback it prefers a network address.
func (s *hostChecker) sourceAddr(g netip.Addr, rt sysinfo.Route) netip.Addr {
	i, ok := s.findInterface(rt.Interface)
	if !ok || i.Has(rt.Source) {
		return rt.Source
	}
	for _, p := range i.Addrs {
		if p.Addr().Is4() == g.Is4() {
			return p.Addr()
		}
	}
	return rt.Source
}

// findInterface returns the interface of that name.
func (s *hostChecker) findInterface(name string) (sysinfo.Interface, bool) {
	i := slices.IndexFunc(s.ifs, func(i sysinfo.Interface) bool { return i.Name == name })
	if i < 0 {
		return sysinfo.Interface{}, false
	}
	return s.ifs[i], true
}

// likelyInterface returns the interface that an operator most probably means by "the
// servers' network": a named one, else one with an address and a default
// route, real rather than made for containers. "" if there is none.
func (s *hostChecker) likelyInterface(group netip.Addr) string {
	for _, n := range s.configuredInterfaces(group) {
		if i, ok := s.findInterface(n); ok && !i.Loopback {
			return n
		}
	}
	return s.mainInterface()
}

// mainInterface returns this machine's most likely connection to its network, whatever
// the configuration says; "" if there is nothing but loopback.
func (s *hostChecker) mainInterface() string {
	best, most := "", -1
	for _, i := range s.ifs {
		if i.Loopback {
			continue
		}
		if p := s.scoreInterface(i); p > most {
			best, most = i.Name, p
		}
	}
	return best
}

// virtualPrefixes are the beginnings of names that container and VPN software gives.
var virtualPrefixes = []string{"docker", "br-", "veth", "virbr", "vnet", "tun", "tap", "wg", "cni", "flannel", "cali", "lxc", "ifb", "dummy", "tailscale", "podman"}

// scoreInterface says how likely an interface is the one meant.
func (s *hostChecker) scoreInterface(i sysinfo.Interface) int {
	p := 0
	if slices.ContainsFunc(s.table, func(r sysinfo.Route) bool { return r.Prefix.Bits() == 0 && r.Interface == i.Name }) {
		p += 8
	}
	if a := i.Addr4(); a.IsValid() && !a.IsLinkLocalUnicast() {
		p += 4
	} else if len(i.Addrs) > 0 {
		p++
	}
	if i.Up && i.Running {
		p += 2
	}
	if isVirtualInterface(i.Name) {
		return p / 4
	}
	return p + 1
}

// isVirtualInterface reports whether container or VPN software names interfaces like this.
func isVirtualInterface(name string) bool {
	return slices.ContainsFunc(virtualPrefixes, func(v string) bool { return strings.HasPrefix(name, v) })
}

// distinct returns the names without repetitions, in order.
func distinct(names []string) []string {
	var all []string
	for _, n := range names {
		if !slices.Contains(all, n) {
			all = append(all, n)
		}
	}
	return all
}

// inParens puts a place into brackets, for the end of a text.
func inParens(place string) string {
	if place == "" {
		return ""
	}
	return " (" + place + ")"
}

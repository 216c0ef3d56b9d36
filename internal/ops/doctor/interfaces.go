// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"lateral/internal/ops/sysinfo"
)

// checkInterfaces checks the network interfaces that the services would use.
func (s *hostChecker) checkInterfaces(context.Context) []Finding {
	if s.ifsErr != nil {
		return []Finding{{Severity: Failure, Saw: s.ifsErr.Error(), Why: "without interfaces no peer can be reached",
			Do: "find out why this process may not ask the system for them (sandbox, seccomp)"}}
	}
	names := s.interfacesToCheck()
	if len(names) == 0 {
		return []Finding{{Severity: Warning, Saw: "there is no interface but loopback",
			Why: "services of this host find each other, but no other host is reachable",
			Do:  "start the network, or give this container one", Details: s.describeInterfaces()}}
	}
	var all []Finding
	for _, n := range names {
		all = append(all, s.checkInterface(n))
	}
	// Services on this host need loopback to reach each other, so report it if it is down.
	for _, i := range s.ifs {
		if i.Loopback && !i.Up && !slices.Contains(names, i.Name) {
			all = append(all, s.checkInterface(i.Name))
		}
	}
	return all
}

// interfacesToCheck returns the interfaces that the groups use. If a group would fall back to
// loopback, for example for lack of a route, or if there are no groups, it adds the interface that
// was probably intended.
func (s *hostChecker) interfacesToCheck() []string {
	var names []string
	for _, g := range s.groupAddrs() {
		used := s.usedInterfaces(g)
		names = append(names, used...)
		if l := s.likelyInterface(g); l != "" && len(s.configuredInterfaces(g)) == 0 && onlyLoopback(s, used) {
			names = append(names, l)
		}
	}
	if len(s.Groups) == 0 {
		names = append(names, s.likelyInterface(netip.Addr{}))
	}
	return slices.DeleteFunc(distinct(names), func(n string) bool {
		i, ok := s.findInterface(n)
		// Report on loopback only if the configuration lists it.
		return n == "" || ok && i.Loopback && !s.isConfigured(n)
	})
}

// isConfigured reports whether any group lists the interface explicitly.
func (s *hostChecker) isConfigured(name string) bool {
	return slices.ContainsFunc(s.Groups, func(g Group) bool { return slices.Contains(g.Interfaces, name) })
}

// onlyLoopback reports whether names contains no existing interface other than loopback.
func onlyLoopback(s *hostChecker, names []string) bool {
	return !slices.ContainsFunc(names, func(n string) bool { i, ok := s.findInterface(n); return ok && !i.Loopback })
}

// checkInterface returns the first problem that makes the named interface unusable, or an Ok
// finding that describes the interface.
func (s *hostChecker) checkInterface(name string) Finding {
	i, ok := s.findInterface(name)
	f := Finding{Severity: Failure, About: []string{name}}
	switch {
	case !ok:
		f.Saw = fmt.Sprintf("there is no interface %s", name)
		f.Why = "the configuration lists it, so discovery waits until it exists"
		f.Do = "correct the name; this machine has " + s.interfaceNames()
		f.Run = s.useMainInterface(name)
	case !i.Up:
		f.Saw = fmt.Sprintf("interface %s is down", name)
		f.Why = "no packet leaves or enters through it, and its routes are gone"
		f.Run = append([]string{"ip link set dev " + name + " up"}, s.restoreRoutes(name)...)
		f.Do = "or, with its full configuration: " + s.bringUpCommand(name)
		if i.Loopback {
			f.Why = "services of this host can't reach each other by it"
		}
	case !i.Running:
		f.Saw = fmt.Sprintf("interface %s is up but has no carrier", name)
		f.Why = "no packet leaves or enters through it"
		f.Do = "plug in the cable, or look at the switch port or the virtual network behind it"
	case !i.Multicast && !i.Loopback && len(s.Groups) > 0:
		f.Saw = fmt.Sprintf("interface %s has its multicast flag off", name)
		f.Why = "the kernel joins no groups on it, so discovery does not work there"
		f.Run = []string{"ip link set dev " + name + " multicast on"}
		f.Do = s.persistMulticastFlag(name)
	case s.bridgeOf(name) != "":
		bridge := s.bridgeOf(name)
		f.Saw = fmt.Sprintf("interface %s is a port of bridge %s", name, bridge)
		f.Why = "packets sent on a bridge port reach only the machine or container behind it; the bridge has the network's address"
		f.Do = "use the bridge instead: attribute Interface=" + bridge
		f.Run = s.replaceInterface(name, bridge)
	case !s.hasNeededAddrs(i) && s.ipv6Disabled(name) == "1" && s.needsIPv6(name):
		setting, _ := s.interfaceSysctl("ipv6", name, "disable_ipv6")
		f.Saw = fmt.Sprintf("IPv6 is switched off on interface %s (%s = 1)", name, setting)
		f.Why = "its groups are IPv6 groups, and peers dial the address that packets come from"
		f.Do = "choose an IPv4 group on all hosts; or switch it on, after which every service of this host that listens on IPv6 is reachable through it:\n    sysctl -w " + setting + "=0\n" +
			persistSysctl(setting, "0")
	case !s.hasNeededAddrs(i) && slices.ContainsFunc(s.groupAddrs(), s.needsMissingIPv4):
		f.Saw = fmt.Sprintf("interface %s has only IPv6 addresses, and its groups are IPv4 groups", name)
		f.Why = "peers dial the address that packets come from"
		f.Do = fmt.Sprintf("give all hosts of the cluster an IPv6 group: attribute UdpDiscoveryAddr=%s", suggestedIPv6Group)
		for _, g := range s.groupAddrs() {
			f.Run = append(f.Run, s.setCommands(g, "UdpDiscoveryAddr", suggestedIPv6Group.String())...)
		}
	case !s.hasNeededAddrs(i):
		f.Saw = fmt.Sprintf("interface %s has no address of the family its groups need", name)
		f.Why = "peers dial the address that packets come from"
		f.Do = "add one, and the routes that were removed with the last:\n    " + strings.Join(append([]string{"ip addr add ADDRESS/LENGTH dev " + name}, s.restoreRoutes(name)...), "\n    ")
	default:
		f.Severity, f.Saw = Ok, describeInterface(i)
	}
	return f
}

// useMainInterface returns the commands that change the configuration from the interface oldName,
// which does not exist, to this machine's main interface.
func (s *hostChecker) useMainInterface(oldName string) (commands []string) {
	return s.replaceInterface(oldName, s.mainInterface())
}

// replaceInterface returns the commands that change the configuration from the interface oldName to
// newName. It changes only the groups that list oldName as their sole interface.
func (s *hostChecker) replaceInterface(oldName, newName string) (commands []string) {
	for _, g := range s.Groups {
		if newName == "" || g.Set == nil || !slices.Equal(g.Interfaces, []string{oldName}) {
			continue
		}
		if c := g.Set("Interface", newName); c != "" && !slices.Contains(commands, c) {
			commands = append(commands, c)
		}
	}
	return commands
}

// ipv6Disabled returns the value of the disable_ipv6 sysctl for dev, which is "1" if IPv6 is off.
func (s *hostChecker) ipv6Disabled(dev string) string {
	_, off := s.interfaceSysctl("ipv6", dev, "disable_ipv6")
	return off
}

// needsIPv6 reports whether an IPv6 group uses the interface.
func (s *hostChecker) needsIPv6(dev string) bool {
	return slices.ContainsFunc(s.groupAddrs(), func(g netip.Addr) bool { return g.Is6() && slices.Contains(s.usedInterfaces(g), dev) })
}

// restoreRoutes returns the commands that restore the multicast routes that dev lost when it went
// down. The kernel restores the routes to the interface's own networks automatically.
func (s *hostChecker) restoreRoutes(dev string) []string {
	var all []string
	for _, g := range s.groupAddrs() {
		if _, err := s.route(g); !g.Is4() || !errors.Is(err, sysinfo.ErrNoRoute) || len(s.configuredInterfaces(g)) > 0 || s.likelyInterface(g) != dev {
			continue
		}
		if c := addRoute(s.routePrefix(g), dev); !slices.Contains(all, c) {
			all = append(all, c)
		}
	}
	return all
}

// bringUpCommand returns the command that starts an interface with this machine's network manager.
func (s *hostChecker) bringUpCommand(name string) string {
	switch s.tools.network {
	case netManager:
		return "nmcli device connect " + name
	case networkd:
		return "networkctl up " + name
	}
	return "ifup " + name
}

// hasNeededAddrs reports whether i has an address, and one in the address family of each group that
// uses i.
func (s *hostChecker) hasNeededAddrs(i sysinfo.Interface) bool {
	for _, g := range s.groupAddrs() {
		if !slices.Contains(s.usedInterfaces(g), i.Name) {
			continue
		}
		if !slices.ContainsFunc(i.Addrs, func(p netip.Prefix) bool { return p.Addr().Is4() == g.Is4() }) {
			return false
		}
	}
	return len(i.Addrs) > 0
}

// describeInterface formats an interface's name, addresses, state and MTU on one line.
func describeInterface(i sysinfo.Interface) string {
	words := []string{i.Name}
	for _, p := range i.Addrs {
		words = append(words, p.String())
	}
	state := "down"
	switch {
	case i.Up && i.Running:
		state = "up"
	case i.Up:
		state = "up without carrier"
	}
	text := strings.Join(words, " ") + ", " + state
	if i.Multicast {
		text += ", multicast"
	}
	return text + fmt.Sprintf(", MTU %d", i.MTU)
}

// interfaceNames returns the names of all interfaces, separated by commas.
func (s *hostChecker) interfaceNames() string {
	var all []string
	for _, i := range s.ifs {
		all = append(all, i.Name)
	}
	return strings.Join(all, ", ")
}

// describeInterfaces returns one line for each interface.
func (s *hostChecker) describeInterfaces() []string {
	var all []string
	for _, i := range s.ifs {
		all = append(all, describeInterface(i))
	}
	return all
}

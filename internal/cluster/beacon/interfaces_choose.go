// SPDX-License-Identifier: Apache-2.0

package beacon

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"
)

var noAddr netip.Addr

// A choice is an interface that was selected for multicast.
type choice struct {
	name string
	ifi  *net.Interface // nil if it does not exist
	// reason explains why the interface is a fallback. It is "" for a regular choice.
	reason string
	remedy string // what to do about the reason

	// missingRoute is the command that adds a route to the group; see InterfaceStatus.MissingRoute.
	missingRoute string
	noAddress    string // see InterfaceStatus.NoAddress
}

// choose selects which of the host's interfaces to use for a multicast group. It has no side
// effects.
//
// names is Config.Interfaces. Only if it is empty does choose call route, which looks up the
// kernel's route. The function sends reports whether an interface can send to the group, and
// filters the interfaces that are not named explicitly.
func choose(group netip.Addr, names []string, all []net.Interface, route func(netip.Addr) (string, error), sends func(*net.Interface) bool) []choice {
	var list []choice
	add := func(name, reason, remedy string) {
		if slices.ContainsFunc(list, func(c choice) bool { return c.name == name }) {
			return
		}
		c := choice{name: name, reason: reason, remedy: remedy}
		if i := slices.IndexFunc(all, func(i net.Interface) bool { return i.Name == name }); i >= 0 {
			c.ifi = &all[i]
		}
		list = append(list, c)
	}
	// Add the named interfaces. "*" falls back to loopback if no other interface is usable.
	for _, n := range names {
		if n != "*" {
			add(n, "", "")
			continue
		}
		found := usableInterfaces(all, sends)
		if len(found) == 0 {
			found = loopbacks(all)
		}
		for _, f := range found {
			add(f, "", "")
		}
	}
	// Without names, follow the kernel's route. If there is none, fall back to loopback and work
	// out what advice to give.
	if len(names) == 0 {
		name, err := route(group)
		if err == nil && name != "" {
			add(name, "", "")
		} else {
			how := routeCommand(group, "IFACE")
			if group.Is4() && isRouteBlocked(err) {
				// Advise a route for this group alone, because the route for the whole range may be
				// the one that blocks it.
				how = fmt.Sprintf("ip route add %v dev IFACE", group)
			}
			usable := usableInterfaces(all, sends)
			if lacksIPv4(group, all, sends) {
				// No route can help if no interface has an IPv4 address.
				how = ipv6GroupAdvice
			}
			for _, f := range loopbacks(all) {
				add(f, noRoute(group, err, how), how)
			}
			if len(usable) > 0 && len(list) > 0 {
				list[0].missingRoute = withInterface(how, usable)
			}
		}
	}
	fellBack := len(list) == 1 && list[0].ifi != nil && list[0].ifi.Flags&net.FlagLoopback != 0 && (list[0].reason != "" || slices.Equal(names, []string{"*"}))
	if fellBack && lacksIPv4(group, all, sends) {
		list[0].noAddress = ipv6GroupAdvice
	}
	slices.SortFunc(list, func(a, b choice) int { return strings.Compare(a.name, b.name) })
	return list
}

// lacksIPv4 reports whether the host has interfaces for multicast, but none with an address from which to
// send to an IPv4 group.
func lacksIPv4(group netip.Addr, all []net.Interface, sends func(*net.Interface) bool) bool {
	return group.Is4() && len(usableInterfaces(all, sends)) == 0 && len(usableInterfaces(all, func(*net.Interface) bool { return true })) > 0
}

// withInterface replaces the placeholder IFACE in a command if there is only one usable interface.
func withInterface(command string, usable []string) string {
	if len(usable) > 1 {
		return command
	}
	return strings.Replace(command, "IFACE", usable[0], 1)
}

// usableInterfaces returns the names of the non-loopback interfaces that are up, support multicast
// and can send. The group is not joined on the others, because a socket can join on only 20
// interfaces (net.ipv4.igmp_max_memberships), and container hosts have many bridges without an
// address.
func usableInterfaces(all []net.Interface, sends func(*net.Interface) bool) (names []string) {
	for _, i := range all {
		if i.Flags&net.FlagUp != 0 && i.Flags&net.FlagMulticast != 0 && i.Flags&net.FlagLoopback == 0 && sends(&i) {
			names = append(names, i.Name)
		}
	}
	return names
}

func loopbacks(all []net.Interface) (names []string) {
	for _, i := range all {
		if i.Flags&net.FlagLoopback != 0 {
			names = append(names, i.Name)
		}
	}
	return names
}

// noRoute returns the text for a missing route, with the remedy.
func noRoute(group netip.Addr, err error, remedy string) string {
	text := fmt.Sprintf("no route to %v", group)
	if err != nil {
		text += fmt.Sprintf(" (%v)", err)
	}
	return fmt.Sprintf("%s, so only services of this host are found: %s, or specify an interface", text, remedy)
}

// ipv6GroupAdvice is the remedy for a host without an IPv4 address.
const ipv6GroupAdvice = "no interface has an IPv4 address: give all hosts an IPv6 group, such as UdpDiscoveryAddr=ff02::4:77"

// routeCommand returns the command that adds a route for the group: the customary 224.0.0.0/8 for
// 224.x, and otherwise the whole multicast range.
func routeCommand(group netip.Addr, ifname string) string {
	switch {
	case !group.Is4():
		return "ip -6 route add multicast ff00::/8 dev " + ifname
	case group.As4()[0] == 224:
		return "ip route add 224.0.0.0/8 dev " + ifname
	default:
		return "ip route add 224.0.0.0/4 dev " + ifname
	}
}

// isRouteBlocked reports whether err means that a route blocks packets to the group (ip route add
// prohibit, unreachable or blackhole).
func isRouteBlocked(err error) bool {
	return errors.Is(err, syscall.EACCES) || errors.Is(err, syscall.EHOSTUNREACH) || errors.Is(err, syscall.EINVAL)
}

// pickSource chooses the source address for an interface with the addresses addrs, or returns the
// reason why there is none. asked is Config.Source. Loopback addresses are used only on loopback
// interfaces, and other addresses only on other interfaces.
func pickSource(group, asked netip.Addr, loopback bool, addrs []netip.Addr) (netip.Addr, string) {
	if asked.IsValid() {
		if asked.IsLoopback() && !loopback {
			return noAddr, fmt.Sprintf("source %v is a loopback address, which no other host could dial: it is not announced here", asked)
		}
		if !asked.IsLoopback() && loopback {
			return noAddr, fmt.Sprintf("source %v is not a loopback address: it is not announced on loopback", asked)
		}
		return asked, ""
	}
	// Use a link-local address only if there is no other.
	var local netip.Addr
	for _, a := range addrs {
		if a.Is4() != group.Is4() || a.IsLoopback() != loopback {
			continue
		}
		if !a.IsLinkLocalUnicast() {
			return a, ""
		}
		if !local.IsValid() {
			local = a
		}
	}
	if local.IsValid() {
		return local, ""
	}
	return noAddr, fmt.Sprintf("it has no %s address to send from", family(group))
}

func family(a netip.Addr) string {
	if a.Is4() {
		return "IPv4"
	}
	return "IPv6"
}

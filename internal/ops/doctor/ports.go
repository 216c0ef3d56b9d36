// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path"
	"slices"
	"strings"

	"lateral/internal/ops/sysinfo"
)

// checkPorts checks that each configured TCP port is free, or held by a running service.
func (s *hostChecker) checkPorts(context.Context) []Finding {
	var all []Finding
	for _, p := range s.Ports {
		all = append(all, s.checkPort(p))
	}
	return all
}

// checkPort checks one TCP port. It looks up which process holds the port instead of trying to bind
// it, because a test bind would make a service fail that starts at the same moment.
func (s *hostChecker) checkPort(p Port) Finding {
	f := Finding{About: []string{fmt.Sprintf("tcp/%d", p.Port)}}
	what := fmt.Sprintf("TCP port %d", p.Port)
	if p.Service != "" {
		what += " of " + p.Service
	}
	// A specific listening address must belong to one of this machine's interfaces.
	if a := p.Addr; a.IsValid() && !a.IsUnspecified() && !a.IsLoopback() && s.ifsErr == nil &&
		!slices.ContainsFunc(s.ifs, func(i sysinfo.Interface) bool { return i.Has(a) }) {
		f.Severity = Failure
		f.Saw = fmt.Sprintf("%s: %s is not an address of this machine%s", what, a, inParens(p.At))
		f.Why = "a service can't listen on it and refuses to start"
		f.Do = "correct the address, or leave it out to listen on all"
		if p.RemoveAddrCommand != "" {
			f.Run = []string{p.RemoveAddrCommand}
		}
		return f
	}
	owners, err := s.owners("tcp", p.Addr, p.Port)
	ours := func(o sysinfo.Process) bool {
		// With socket activation, systemd holds a client port on behalf of the service.
		activates := p.ForClients && o.PID == 1 && o.Name == "systemd"
		return activates || slices.Contains(s.OwnPIDs, o.PID)
	}
	others := slices.DeleteFunc(slices.Clone(owners), ours)
	switch {
	case errors.Is(err, sysinfo.ErrFree):
		f.Saw = what + " is free"
	case err != nil && !errors.Is(err, sysinfo.ErrHidden):
		f.Severity, f.Saw = Warning, fmt.Sprintf("%s: %v", what, err)
		f.Why = "so it is not known whether it is free"
		f.Do = "check with: ss -ltnp"
	case len(others) == 0 && len(owners) > 0:
		f.Saw = fmt.Sprintf("%s is held by our own %s", what, commaList(owners))
	default:
		f.Severity = Failure
		f.Why = "the service can't listen there and refuses to start"
		f.Do = "stop the process that holds it, or give one of the two another port" + inParens(p.At)
		if len(others) > 0 {
			f.Saw = fmt.Sprintf("%s is taken by %s%s", what, commaList(others), inParens(p.At))
			f.Do = "give one of the two another port" + inParens(p.At) + "; or, if it is not needed, stop it" + asTextLines(s.stopCommands(others))
			break
		}
		f.Saw = fmt.Sprintf("%s is taken by a process of another user%s", what, inParens(p.At))
		f.Do += "\nas root, lateral doctor shows which process it is"
	}
	return f
}

// stopCommands returns the commands that stop the given processes. A process that belongs to a
// systemd service is stopped through its unit, because systemd would restart it after a kill.
func (s *hostChecker) stopCommands(all []sysinfo.Process) []string {
	return stopCommands(all, s.readSystemFile)
}

func stopCommands(all []sysinfo.Process, says func(path string) string) (commands []string) {
	for _, p := range all {
		c := fmt.Sprintf("kill %d", p.PID)
		for line := range strings.Lines(says(fmt.Sprintf("/proc/%d/cgroup", p.PID))) {
			unit := path.Base(strings.TrimSpace(line)) // "0::/system.slice/nginx.service"
			if strings.Contains(line, "/system.slice/") && strings.HasSuffix(unit, ".service") && !strings.ContainsAny(unit, " '\"$`;&|<>") {
				c = "systemctl stop " + unit
			}
		}
		if !slices.Contains(commands, c) {
			commands = append(commands, c)
		}
	}
	return commands
}

// asTextLines formats commands as indented lines to append to Finding.Do. Commands that stop
// processes go there instead of into Finding.Run, because only the operator knows whether the
// processes are needed.
func asTextLines(commands []string) string {
	if len(commands) == 0 {
		return ""
	}
	return ":\n    " + strings.Join(commands, "\n    ")
}

// checkUDPPorts checks that each UDP discovery port can be shared, since all services on a host
// must bind the same port.
func (s *hostChecker) checkUDPPorts(context.Context) []Finding {
	var all []Finding
	var seen []netip.AddrPort
	for _, g := range s.Groups {
		if slices.Contains(seen, g.Addr) || !g.Addr.Addr().IsMulticast() {
			continue
		}
		seen = append(seen, g.Addr)
		all = append(all, s.checkUDPPort(g))
	}
	return all
}

// checkUDPPort checks that g's port can be bound alongside the processes that already use it.
func (s *hostChecker) checkUDPPort(g Group) Finding {
	port := g.Addr.Port()
	f := Finding{About: []string{g.Addr.Addr().String(), fmt.Sprintf("udp/%d", port)}}
	owners, ownErr := s.owners("udp", netip.Addr{}, port)
	who := "not in use yet"
	if len(owners) > 0 {
		who = "used by " + commaList(owners)
	} else if errors.Is(ownErr, sysinfo.ErrHidden) {
		who = "used by a process of another user"
	}
	err := s.bindShared(g.Addr)
	if err == nil {
		f.Saw = fmt.Sprintf("UDP port %d can be shared, %s", port, who)
		return f
	}
	f.Severity = Failure
	f.Saw = fmt.Sprintf("UDP port %d can't be shared with the other sockets (%s): %v%s", port, who, err, inParens(g.At))
	f.Why = "all services of this host use this port for discovery, but its holder does not share it (SO_REUSEADDR)"
	f.Do = "choose another UdpDiscoveryPort on all hosts; or, if the process that holds it is not needed, stop it" +
		asTextLines(s.stopCommands(slices.DeleteFunc(slices.Clone(owners), func(o sysinfo.Process) bool { return slices.Contains(s.OwnPIDs, o.PID) })))
	if errors.Is(ownErr, sysinfo.ErrHidden) {
		f.Do += "\nas root, lateral doctor shows which process it is"
	}
	return f
}

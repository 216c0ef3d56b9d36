// SPDX-License-Identifier: Apache-2.0

package preflight

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"

	"lateral/internal/app/ccffiles"
	"lateral/internal/base/ccf"
	"lateral/internal/ops/sysinfo"
)

// TakenPorts returns an error for each TCP port of the service on which another program listens. The
// ports of the service's own running process are free, because a restart releases them.
func (s *Service) TakenPorts() (list []ccf.Finding) {
	check := func(at ccf.Pos, host string, port int, do string) {
		if port != 0 && s.isTaken(host, port) {
			list = append(list, ccf.Finding{File: at.File, Line: at.Line, Severity: ccf.Error,
				Saw: fmt.Sprint("another program is using port ", port), Why: "the service will not start", Do: do})
		}
	}
	for _, a := range ccffiles.LinkingEndpoints(s.Config) {
		if l := a.Lateral; l.Receive {
			check(ccffiles.Position(a, "TcpListenerPort"), l.TcpListenerHost, l.TcpListenerPort,
				"stop that program, or choose another port: --mesh-port of lateral invite or lateral join, or TcpListenerPort")
		}
	}
	// A unit that the operator has modified may start with other flags, and so with other client ports.
	if s.FlagsFile != "" && s.Account == nil {
		return list
	}
	for _, l := range s.Listeners {
		do := "stop that program, or choose another port"
		if l.API == Redis && s.FlagsFile != "" {
			do = fmt.Sprintf("stop and disable that program, or run Lateral on another port:\n"+
				"    echo LATERAL_PORT=%d | sudo tee -a %s\nlateral import --help says how to copy the data of a Redis server", l.Port+1, s.FlagsFile)
		}
		check(ccf.Pos{File: l.At}, l.Host, l.Port, do)
	}
	return list
}

// isTaken reports whether a program other than the service listens on a port. It looks the port up
// instead of binding it, because that would make a service fail that starts at the same moment.
func (s *Service) isTaken(host string, port int) bool {
	ip, _ := netip.ParseAddr(host) // the zero value stands for any address
	owners, err := sysinfo.OwnersOf("tcp", ip, uint16(port))
	isUnit := s.FlagsFile != ""
	isOwn := func(p sysinfo.Process) bool {
		// systemd holds sockets for a unit, and a unit's process may not have opened its control socket yet.
		unit, _ := unitOf(p.PID)
		return p.PID == s.runningPID || (isUnit && (p.PID == 1 || unit.flagsPath() == s.FlagsFile))
	}
	// A socket whose process cannot be inspected is another program's, unless the service's own process
	// cannot be inspected either. Under systemd, that may apply even to root.
	_, ownErr := os.Readlink(fmt.Sprintf("/proc/%d/fd/0", s.runningPID))
	mayBeOwn := isUnit || (s.runningPID != 0 && errors.Is(ownErr, os.ErrPermission))
	hidden := errors.Is(err, sysinfo.ErrHidden) && !mayBeOwn
	return (len(owners) > 0 || hidden) && !slices.ContainsFunc(owners, isOwn)
}

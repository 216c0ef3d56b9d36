// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"lateral/internal/ops/sysinfo"
)

// checkHostname checks that this machine's hostname resolves to one of its own network addresses,
// because JCS announces that address to its peers.
func (s *hostChecker) checkHostname(ctx context.Context) []Finding {
	id, err := s.identity(ctx)
	f := Finding{Severity: Warning, About: []string{id.Hostname}}
	const javas = "Lateral announces the source address of its packets, but JCS and other software announce the address of the hostname"
	switch {
	case err != nil:
		f.Saw = err.Error()
		f.Why, f.Do = javas, "check that /etc/hosts can be read"
	case len(id.Addrs) == 0:
		f.Saw = fmt.Sprintf("the hostname %s does not resolve: %s", id.Hostname, id.Error)
		f.Why = javas
		s.hostsRemedy(&f, id)
	case id.Loopback():
		f.Saw = fmt.Sprintf("the hostname %s resolves to %s only%s", id.Hostname, commaList(id.Addrs), hostsFileLines(id))
		f.Why = javas + ": other hosts would dial themselves"
		s.hostsRemedy(&f, id)
	case s.resolvesElsewhere(id):
		f.Saw = fmt.Sprintf("the hostname %s resolves to %s, which this machine does not have", id.Hostname, commaList(id.Addrs))
		f.Why = javas
		// An interface that has lost its address may be the cause. Listing it in About lets the
		// interfaces check hide this finding.
		for _, name := range s.interfacesToCheck() {
			if i, ok := s.findInterface(name); ok && !s.hasNeededAddrs(i) {
				f.About = append(f.About, name)
			}
		}
		s.hostsRemedy(&f, id)
	default:
		f.Severity = Ok
		f.Saw = fmt.Sprintf("%s resolves to %s", id.Hostname, commaList(id.Addrs))
	}
	return []Finding{f}
}

// resolvesElsewhere reports whether none of the hostname's addresses belongs to this machine, not
// counting loopback.
func (s *hostChecker) resolvesElsewhere(id sysinfo.Identity) bool {
	return s.ifsErr == nil && !slices.ContainsFunc(s.ifs, func(i sysinfo.Interface) bool {
		return !i.Loopback && slices.ContainsFunc(id.Addrs, i.Has)
	})
}

// hostsRemedy fills in f's remedy: the line to replace in /etc/hosts, or the line to add. The
// commands write into the existing file, because in a container it is a mount point and cannot be
// replaced.
func (s *hostChecker) hostsRemedy(f *Finding, id sysinfo.Identity) {
	addr := "ADDRESS"
	if i, ok := s.findInterface(s.mainInterface()); ok && len(i.Addrs) > 0 {
		if addr = i.Addrs[0].Addr().String(); i.Addr4().IsValid() {
			addr = i.Addr4().String()
		}
	}
	safe := addr != "ADDRESS" && isShellSafe(id.Hostname)
	// Replace the first line for this hostname that does not have an address of the main interface.
	// If there is no such line, add one.
	for _, l := range id.Hosts {
		if i, _ := s.findInterface(s.mainInterface()); !l.Addr.IsLoopback() && i.Has(l.Addr) {
			continue
		}
		names := strings.Join(l.Names, " ")
		f.Do = fmt.Sprintf("replace line %d of %s (%s %s) by:\n    %s %s", l.Line, l.File, l.Addr, names, addr, names)
		if safe && !slices.ContainsFunc(l.Names, func(n string) bool { return !isShellSafe(n) || n == "localhost" }) {
			f.Run = []string{fmt.Sprintf(`text=$(sed '%ds/.*/%s %s/' %s) && printf '%%s\n' "$text" >%s`, l.Line, addr, names, l.File, l.File)}
		}
		return
	}
	f.Do = fmt.Sprintf("add to %s:\n    %s %s", sysinfo.HostsFile, addr, id.Hostname)
	if safe {
		f.Run = []string{fmt.Sprintf("echo '%s %s' >>%s", addr, id.Hostname, sysinfo.HostsFile)}
	}
}

// isShellSafe reports whether name can be put into a shell command without quoting.
func isShellSafe(name string) bool {
	return name != "" && !strings.ContainsFunc(name, func(r rune) bool {
		return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '.' || r == '-' || r == '_')
	})
}

// hostsFileLines formats the locations of the /etc/hosts lines that list the hostname, as in
// "(/etc/hosts:2)" with a leading space.
func hostsFileLines(id sysinfo.Identity) string {
	var all []string
	for _, l := range id.Hosts {
		all = append(all, fmt.Sprintf("%s:%d", l.File, l.Line))
	}
	return inParens(strings.Join(all, ", "))
}

// commaList formats addresses or processes as a list: "3706/java, 3582/java".
func commaList[T fmt.Stringer](all []T) string {
	var words []string
	for _, one := range all {
		words = append(words, one.String())
	}
	return strings.Join(words, ", ")
}

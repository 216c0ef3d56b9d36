// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/textfmt"
	"lateral/internal/ops/sysinfo"
)

// If a Java node's port is already in use, the node keeps running without a listener and still
// announces the port (LateralTCPListener.init in JCS logs the error and returns). Updates sent to
// the node then go to whichever process holds the port.

// checkListeners finds Java nodes that do not listen on the port that they announce.
func (j JCS) checkListeners(nodes []JavaNode) []Finding {
	out, told := duplicateListeners(nodes)
	fine := 0
	for _, n := range nodes {
		if told[n.Dialled] {
			continue
		}
		f := j.checkListener(n)
		switch {
		case f.Severity != Ok:
			told[n.Dialled] = true
			out = append(out, f)
		case f.Saw != "":
			fine++
		}
	}
	if len(out) == 0 && fine > 0 {
		return []Finding{{Saw: fmt.Sprintf("%s of this host listen on their announced ports", textfmt.Count(fine, "Java node"))}}
	}
	return out
}

// duplicateListeners returns a failure for each address that several running Java processes
// announce, and the set of those addresses. Different process IDs alone do not prove a conflict,
// because a restart changes the ID too. The processes must also have been heard during the same
// period.
func duplicateListeners(nodes []JavaNode) (out []Finding, done map[netip.AddrPort]bool) {
	done = map[netip.AddrPort]bool{}
	for i, n := range nodes {
		if !n.Dialled.IsValid() || done[n.Dialled] {
			continue
		}
		rivals := []JavaNode{n}
		for _, o := range nodes[i+1:] {
			if o.Dialled == n.Dialled && o.ID != n.ID && o.Generation == n.Generation && heardConcurrently(n, o) {
				rivals = append(rivals, o)
			}
		}
		if len(rivals) < 2 {
			continue
		}
		done[n.Dialled] = true
		f := Finding{Severity: Failure, About: n.about(),
			Saw: fmt.Sprintf("%d Java processes announce that they listen at %s", len(rivals), n.Dialled),
			Why: "only one of them can: JCS keeps running without its listener, so the others receive nothing",
			Do: fmt.Sprintf("on %s: ss -ltnp 'sport = :%d' shows which process has the port\ngive each of the others its own TcpListenerPort in its cache.ccf, and restart them",
				n.Dialled.Addr(), n.Dialled.Port())}
		for _, r := range rivals {
			f.Details = append(f.Details, fmt.Sprintf("%s, id %s, regions %s, last heard %s", r.Generation, r.ID, shortList(r.Regions), r.Last.Format(time.TimeOnly)))
		}
		out = append(out, f)
	}
	return out, done
}

// heardConcurrently reports whether the periods in which a and b were heard overlap.
func heardConcurrently(a, b JavaNode) bool { return a.Last.After(b.First) && b.Last.After(a.First) }

// checkListener checks that n listens on the port that it announces. It returns the zero Finding if
// that cannot be determined.
func (j JCS) checkListener(n JavaNode) Finding {
	if !n.Dialled.IsValid() {
		return Finding{}
	}
	// For a node on another host, the only evidence is that a local service's connection was
	// refused.
	if !j.Has(n.Dialled.Addr()) {
		if !strings.Contains(n.Down, "refused") {
			return Finding{}
		}
		return Finding{Severity: Failure, About: n.about(), Saw: fmt.Sprintf("%s announces %s, where nothing listens: %s", n.name(), n.Dialled, n.Down),
			Why: "JCS keeps running when it cannot open its port, but receives no changes",
			Do: fmt.Sprintf("run lateral doctor on %s to see which process has the port; the Java log has the error of LateralTCPListener\nfix that, and restart the Java process",
				n.Dialled.Addr())}
	}
	// For a node on this host, find the process that holds the port.
	owners, err := j.Owners("tcp", n.Dialled.Addr(), n.Dialled.Port())
	switch {
	case errors.Is(err, sysinfo.ErrFree):
		return Finding{Severity: Failure, About: n.about(), Saw: fmt.Sprintf("%s announces port %d of this host, where nothing listens", n.name(), n.Dialled.Port()),
			Why: "JCS keeps running when it cannot open its port, but receives no changes",
			Do:  "look in its log for the error of LateralTCPListener, and restart the Java process"}
	case err != nil && !errors.Is(err, sysinfo.ErrHidden) || len(owners) == 0:
		return Finding{}
	}
	// A Java node also holds the UDP discovery port. If the process that holds the TCP port does
	// not hold the UDP port, it is some other program.
	group, gerr := netip.ParseAddrPort(n.Group)
	if gerr != nil {
		return Finding{}
	}
	speakers, err := j.Owners("udp", netip.Addr{}, group.Port())
	if err != nil || slices.ContainsFunc(owners, func(o sysinfo.Process) bool {
		return slices.ContainsFunc(speakers, func(s sysinfo.Process) bool { return s.PID == o.PID })
	}) {
		return Finding{Saw: "it listens"} // also assumed if the lookup failed, for example without root
	}
	return Finding{Severity: Failure, About: n.about(),
		Saw: fmt.Sprintf("%s announces port %d of this host, but the port is held by %s, which takes no part in discovery (UDP port %d)", n.name(), n.Dialled.Port(), commaList(owners), group.Port()),
		Why: "its port was taken when it started: JCS keeps running without a listener, and changes meant for it go to that process",
		Do: "give the Java process another TcpListenerPort, and restart the Java process; or, if the process that holds the port is not needed, stop it first" +
			asTextLines(stopCommands(owners, func(path string) string { text, _ := readSmallFile(path); return text }))}
}

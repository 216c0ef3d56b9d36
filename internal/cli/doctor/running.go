// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"lateral/cache"
	"lateral/internal/cli/preflight"
	"lateral/internal/console"
	"lateral/internal/doctor"
	"lateral/internal/health"
	"lateral/internal/history"
	"lateral/internal/inspect"
)

// maxMissing bounds the missing links that are listed.
const maxMissing = 8

// noService says what was checked because no service answers and no files
// are named. It is no fault of the host if none runs.
func noService(why error, checked []preflight.Service) doctor.Check {
	var names []string
	for _, v := range checked {
		names = append(names, v.Name+" ("+cmp.Or(strings.Join(v.Files, ", "), "no cache.ccf")+")")
	}
	return doctor.Check{Name: "services", Run: func(context.Context) []doctor.Finding {
		p := console.ProblemOf(why)
		return []doctor.Finding{{Saw: "checked what would start here, " + strings.Join(names, " and ") + ": no files are named, and " + p.Saw,
			Details: []string{"lateral doctor --config FILE checks other files", p.Why}}}
	}}
}

// links checks that the mesh is complete. It comes last, so that causes such as
// an unreachable member or a wrong clock are reported first.
func links(running []cache.Status) doctor.Check {
	return doctor.Check{Name: "links", DependsOn: []string{"interfaces", "multicast-route", "multicast-loop", "rp-filter", "packet-filter", "security", "clock", "peers"},
		Run: func(context.Context) []doctor.Finding {
			v := health.Mesh(running...)
			f := doctor.Finding{Saw: fmt.Sprintf("%d of %d links are up", v.Present, v.Expected)}
			if len(v.Missing) == 0 { // faults are listed with the regions
				return []doctor.Finding{f}
			}
			f.Severity = doctor.Warning
			f.Why = history.LinkWhy
			f.Do = history.LinkDo
			for _, name := range silent(running, v) {
				f.Do += fmt.Sprintf("\nif %s is gone for good, remove it:\n    lateral forget %s", name, quoted(name))
			}
			for i, m := range v.Missing {
				if i == maxMissing {
					f.Details = append(f.Details, fmt.Sprintf("and %d more: lateral mesh", len(v.Missing)-i))
					break
				}
				f.Details = append(f.Details, fmt.Sprintf("%s – %s: %s", inspect.PartyName(m.From), inspect.PartyName(m.To), m.Reason))
				f.About = append(f.About, m.From.Addr, m.To.Addr)
			}
			return []doctor.Finding{f}
		}}
}

// silent names the unreachable services: no service that was asked has a link
// with them.
func silent(running []cache.Status, v cache.MeshStatus) (names []string) {
	name := func(p cache.Party) string { return p.Host + "/" + p.Service }
	for _, st := range running {
		for _, e := range st.Endpoints {
			for _, m := range e.Members {
				n := m.Host + "/" + m.Service
				linked := slices.ContainsFunc(v.Links, func(l cache.LinkStatus) bool { return name(l.From) == n || name(l.To) == n })
				if m.Stale && m.Service != "" && !linked && !slices.Contains(names, n) && len(names) < maxMissing {
					names = append(names, n)
				}
			}
		}
	}
	slices.Sort(names)
	return names
}

// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/console"
	"lateral/internal/doctor"
	"lateral/internal/history"
	"lateral/internal/inspect"
	"lateral/internal/mesh"
)

// maxMissing bounds the missing links that are listed.
const maxMissing = 8

// noService lists what was not checked because no service answers and no files
// are named. It is no fault of the host if none runs.
func noService(why error) doctor.Check {
	return doctor.Check{Name: "services", Run: func(context.Context) []doctor.Finding {
		p := console.ProblemOf(why)
		return []doctor.Finding{{Saw: "groups, ports, members and the secret are not checked: no files are named, and " + p.Saw,
			Details: []string{"lateral doctor --config FILE checks them, even without a running service", p.Why}}}
	}}
}

// links checks that the mesh is complete. It comes last, so that causes such as
// an unreachable member or a wrong clock are reported first.
func links(running []cache.Status) doctor.Check {
	return doctor.Check{Name: "links", DependsOn: []string{"interfaces", "multicast-route", "multicast-loop", "rp-filter", "packet-filter", "security", "clock", "peers"},
		Run: func(context.Context) []doctor.Finding {
			v := mesh.Verdict(running...)
			f := doctor.Finding{Saw: fmt.Sprintf("%d of %d links are up", v.Present, v.Expected)}
			if v.Complete {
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

// regionsAlike checks that linked members have the same settings for the
// regions that they share.
func regionsAlike(running []cache.Status, services []ccf.Service) doctor.Check {
	return doctor.Check{Name: "regions", Run: func(context.Context) (out []doctor.Finding) {
		shared := map[string]bool{}
		for _, st := range running {
			for _, e := range st.Endpoints {
				for _, r := range st.Regions {
					theirs := map[string][]string{} // mode → members
					for _, l := range e.Links {
						if l.Protocol != "mesh" {
							continue
						}
						if slices.Contains(l.Regions, r.Region) {
							shared[r.Region] = true
						}
						if mode := l.Differ[r.Region]; mode != "" {
							theirs[mode] = append(theirs[mode], l.To.Host+"/"+l.To.Service)
						}
					}
					for _, mode := range slices.Sorted(maps.Keys(theirs)) {
						out = append(out, unlike(st.Service, r.Region, r.Mode, mode, theirs[mode], services))
					}
				}
			}
		}
		if len(out) == 0 && len(shared) > 0 {
			out = append(out, doctor.Finding{Saw: fmt.Sprintf("%d shared regions are the same on all linked members", len(shared))})
		}
		return out
	}}
}

// unlike is the finding for one region. The command adopts the settings of the
// others, although these may be the wrong ones.
func unlike(service, region, mine, theirs string, who []string, services []ccf.Service) doctor.Finding {
	f := doctor.Finding{Severity: doctor.Warning, About: []string{region},
		Saw: fmt.Sprintf("region %s is %s in %s, and %s in %s", region, mine, service, theirs, strings.Join(who, ", ")),
		Why: "members treat this region differently, so copies can be wrong",
		Do:  "give it the same settings in all files (Mode, or IsLateral, IssueRemoveOnPut and the auxiliary), and restart the services whose files changed"}
	for _, v := range services {
		for _, r := range v.Config.Regions {
			if v.Name != service || r.Name != region {
				continue
			}
			if r.Attr.Lateral != (theirs == "replicate") {
				if c := setBelow("jcs.region."+r.Name, r.Where, "elementattributes.IsLateral", fmt.Sprint(theirs == "replicate")); c != "" {
					f.Run = []string{c}
					f.Do = "the command adopts the peers' setting; check that it is the right one: " + f.Do
				}
			}
		}
	}
	return f
}

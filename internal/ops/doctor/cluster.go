// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
)

// The names of the checks that Cluster runs on a survey.
const (
	checkMembers   = "members"
	checkMulticast = "multicast"
	checkTCP       = "tcp"
	checkMTU       = "mtu"
	checkClocks    = "clocks"
	checkRegions   = "regions"
)

// Cluster evaluates surveys, in which each member of a discovery group reports which other members
// it could hear and connect to. Where packets are lost, the findings say on which host to look for
// the cause. Surveys of the same group from several services of one host are merged first.
func Cluster(surveys []cache.Survey) Report {
	var all []Finding
	for _, s := range mergeSurveys(surveys) {
		g := newGroupView(s)
		all = append(all, slices.Concat(g.memberFindings(), g.multicastFindings(), g.tcpFindings(), g.mtuFindings(), g.pathMTUFindings(), g.clockFindings(), g.regionFindings())...)
	}
	r := newReport([]Check{{Name: checkMembers}, {Name: checkMulticast}, {Name: checkTCP}, {Name: checkMTU}, {Name: checkClocks}, {Name: checkRegions}}, all)
	r.Surveys, r.Nouns = mergeSurveys(surveys), nounsOf(surveys...)
	return r
}

// nounsOf chooses the terms for the report (such as "database" or "region") from the modes of the
// surveyed regions, by the rule of health.NounsOf.
func nounsOf(surveys ...cache.Survey) textfmt.Nouns {
	var all cache.Status
	for _, s := range surveys {
		for _, m := range s.Members {
			for name, mode := range m.Regions {
				all.Regions = append(all.Regions, cache.RegionStatus{Region: name, Mode: mode})
			}
		}
	}
	return health.NounsOf(all)
}

// mergeSurveys combines the surveys of each cluster and group into one, and sorts its members. If a
// member appears in several surveys, the best entry is kept. The entry from the member's own survey
// is best, and an entry that says "could not be asked" is worst.
func mergeSurveys(surveys []cache.Survey) (out []cache.Survey) {
	for _, s := range surveys {
		i := slices.IndexFunc(out, func(o cache.Survey) bool { return o.Cluster == s.Cluster && o.Group == s.Group })
		if i < 0 {
			s.Members = slices.Clone(s.Members)
			out = append(out, s)
			continue
		}
		for _, m := range s.Members {
			j := slices.IndexFunc(out[i].Members, func(o cache.Surveyed) bool { return cmp.Or(o.ID, o.Addr) == cmp.Or(m.ID, m.Addr) })
			switch {
			case j < 0:
				out[i].Members = append(out[i].Members, m)
			case out[i].Members[j].Asked == "" || m.Asked == "self":
				out[i].Members[j] = m
			}
		}
	}
	for i := range out {
		slices.SortFunc(out[i].Members, func(a, b cache.Surveyed) int {
			return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Service, b.Service), cmp.Compare(a.Endpoint, b.Endpoint), cmp.Compare(a.ID, b.ID))
		})
	}
	return out
}

// A groupView wraps the survey of one discovery group, and derives findings and table cells from
// it.
type groupView struct {
	cache.Survey
	description string // the group as messages show it: "224.0.0.1:6780 of cluster shop"
	nouns       textfmt.Nouns
}

func newGroupView(s cache.Survey) *groupView {
	g := &groupView{Survey: s, description: s.Group, nouns: nounsOf(s)}
	if s.Group == "" {
		g.description = "listed peers"
	}
	if s.Cluster != "" && s.Cluster != "default" {
		g.description += " of cluster " + s.Cluster
	}
	return g
}

// memberLabel returns the name that reports use for m: its host and service, or its address if the
// service is unknown.
func memberLabel(m *cache.Surveyed) string {
	if m.Service == "" {
		return m.Addr
	}
	return textfmt.Host(m.Host + "/" + m.Service)
}

// heardOn returns the interfaces on which member b received multicast packets from member a. ok
// reports whether an empty result really means that packets from a do not reach b.
//
// A member that the survey could not query sends test packets only in reply to packets that it
// receives. If a is such a member and no other host heard it, a may not have sent anything, so ok
// is false.
func (g *groupView) heardOn(b, a *cache.Surveyed) (on []string, ok bool) {
	for _, h := range b.Heard {
		if h.ID == a.ID && !slices.Contains(on, h.Interface) {
			on = append(on, h.Interface)
		}
	}
	return on, b.Asked != "" && len(b.Interfaces) > 0 && a.ID != "" && (a.Asked != "" || g.heardByOtherHost(a))
}

// heardByOtherHost reports whether a member on another host received a multicast packet from m.
func (g *groupView) heardByOtherHost(m *cache.Surveyed) bool {
	return slices.ContainsFunc(g.Members, func(o cache.Surveyed) bool {
		return o.Host != m.Host && slices.ContainsFunc(o.Heard, func(h cache.SurveyedPacket) bool { return h.ID == m.ID })
	})
}

// dialResults returns a successful and a failed connection attempt from a to b. Each is nil if
// there was no such attempt. Both can be set if a dialled b at several addresses.
func dialResults(a, b *cache.Surveyed) (up, down *cache.SurveyedDial) {
	for i := range a.Reached {
		d := &a.Reached[i]
		if b.ID != "" && d.ID != b.ID || b.ID == "" && d.Addr != b.Addr {
			continue
		}
		if d.How == "" {
			up = d
		} else {
			down = d
		}
	}
	return up, down
}

// linked reports whether a or b lists a link to the other member.
func linked(a, b *cache.Surveyed) bool {
	return slices.Contains(a.Linked, b.ID) || slices.Contains(b.Linked, a.ID)
}

// addrOf returns the source IP address of m's packets, or "" if it is unknown. It prefers m's own
// report, then what other members saw, then m's listening address.
func (g *groupView) addrOf(m *cache.Surveyed) string {
	for _, i := range m.Interfaces {
		if i.Addr != "" {
			return i.Addr
		}
	}
	for _, o := range g.Members {
		for _, h := range o.Heard {
			if h.ID == m.ID {
				return h.From
			}
		}
	}
	host, _, err := net.SplitHostPort(m.Addr)
	if a, bad := netip.ParseAddr(host); err == nil && bad == nil && !a.IsUnspecified() {
		return host
	}
	return ""
}

// portOf returns the TCP port that other members dialled to reach m. If none dialled m, it returns
// the port of m.Addr.
func (g *groupView) portOf(m *cache.Surveyed) string {
	for _, o := range g.Members {
		for _, d := range o.Reached {
			if d.ID == m.ID && m.ID != "" {
				_, port, _ := net.SplitHostPort(d.Addr)
				return port
			}
		}
	}
	_, port, _ := net.SplitHostPort(m.Addr)
	return port
}

// serviceStopped reports whether m's host is up but its service is not running: the survey could
// not query m, and a connection to m was refused. A stopped service explains any other loss to or
// from m.
func (g *groupView) serviceStopped(m *cache.Surveyed) bool {
	return m.Asked == "" && slices.ContainsFunc(g.Members, func(o cache.Surveyed) bool {
		_, down := dialResults(&o, m)
		return down != nil && down.How == cache.DialRefused
	})
}

// hideIfStopped returns f, marked as hidden if the service of one of the given members has stopped.
// The members check already reports a stopped service, and f is only a consequence.
func (g *groupView) hideIfStopped(f Finding, about ...*cache.Surveyed) Finding {
	for _, m := range about {
		if g.serviceStopped(m) {
			f.Because = checkMembers
		}
	}
	return f
}

// memberFindings reports how many members answered the survey. It adds a failure for each member
// that could not be asked, and a warning for each interface that cannot be used for multicast.
func (g *groupView) memberFindings() (all []Finding) {
	asked := 0
	for i := range g.Members {
		m := &g.Members[i]
		if m.Asked != "" {
			asked++
			for _, x := range m.Interfaces {
				if x.Reason != "" {
					all = append(all, Finding{Check: checkMembers, Severity: Warning, Saw: fmt.Sprintf("%s on %s: %s", memberLabel(m), x.Name, x.Reason),
						Code: codeNoMulticast, Why: "it cannot send or receive announcements there", Do: "on " + m.Host + ": lateral doctor"})
				}
			}
			continue
		}
		f := Finding{Check: checkMembers, Severity: Failure, Saw: fmt.Sprintf("%s could not be asked: %s", memberLabel(m), m.Why),
			Why: "its own results are missing; the table shows those of the other hosts",
			Do:  "on " + cmp.Or(m.Host, m.Addr) + ": lateral doctor, and check that the service runs"}
		// If large packets are lost on the path to the member, that may be why its report is
		// missing.
		if g.losesLargePackets(m) {
			f.Because = checkMTU
		}
		all = append(all, f)
	}
	first := Finding{Check: checkMembers, Saw: fmt.Sprintf("%s: %d of %s asked", g.description, asked, textfmt.Count(len(g.Members), g.nouns.Member()))}
	if len(g.Members) == 1 {
		first.Severity, first.Why = Warning, "if there are others, none of them was found"
		first.Do = "run lateral doctor here and on the other hosts"
	}
	return append([]Finding{first}, all...)
}

// codeNoMulticast marks an interface of a member that cannot take part in discovery.
const codeNoMulticast = "no-multicast"

// regionFindings warns about regions whose mode differs between members, adds the faults that
// members report themselves, and lists the regions that exist on only some members.
func (g *groupView) regionFindings() (all []Finding) {
	modes := map[string]map[string][]string{} // region → mode → members
	asked := 0
	for i := range g.Members {
		m := &g.Members[i]
		if m.Asked != "" {
			asked++
		}
		for name, mode := range m.Regions {
			if modes[name] == nil {
				modes[name] = map[string][]string{}
			}
			modes[name][mode] = append(modes[name][mode], memberLabel(m))
		}
	}
	names := slices.Sorted(maps.Keys(modes))
	everywhere, some := 0, []string(nil)
	for _, name := range names {
		holders := 0
		// Describe each mode with the members that use it. More than one mode is a conflict.
		var words []string
		for mode, who := range modes[name] {
			holders += len(who)
			words = append(words, fmt.Sprintf("%s on %s", mode, strings.Join(who, ", ")))
		}
		if len(words) > 1 {
			slices.Sort(words)
			all = append(all, Finding{Check: checkRegions, Severity: Warning, Saw: fmt.Sprintf("%s is %s", textfmt.Region(name), strings.Join(words, ", and ")), About: []string{name},
				Why: "the hosts treat the region differently, so they can serve wrong values",
				Do:  "give it the same settings in all files (Mode, or IsLateral, IssueRemoveOnPut and the auxiliary): lateral config show prints those of a host,\nand lateral doctor prints a fix on the hosts that differ: " + minorityMembers(modes[name])})
		}
		// A region that only some members have is not a problem, and is listed as a detail.
		if holders == asked {
			everywhere++
		} else {
			some = append(some, fmt.Sprintf("%s is on %d of %d %ss only", textfmt.Database(name), holders, asked, g.nouns.Member()))
		}
	}
	all = g.addFaults(all)
	if len(names) > 0 {
		all = append(all, Finding{Check: checkRegions, Saw: fmt.Sprintf("%s on all %ss", textfmt.Count(everywhere, g.nouns.Region()), g.nouns.Member()), Details: some})
	}
	return all
}

// minorityMembers returns the members that use the least common mode of a region, separated by
// commas. modes maps each mode to its members.
func minorityMembers(modes map[string][]string) string {
	var few []string
	for _, mode := range slices.Sorted(maps.Keys(modes)) {
		if who := modes[mode]; few == nil || len(who) < len(few) {
			few = who
		}
	}
	return strings.Join(few, ", ")
}

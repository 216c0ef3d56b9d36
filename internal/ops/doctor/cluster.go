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

	"lateral/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
)

// Checks of a cluster, by what its members said in a survey.
const (
	checkMembers   = "members"
	checkMulticast = "multicast"
	checkTCP       = "tcp"
	checkMTU       = "mtu"
	checkClocks    = "clocks"
	checkRegions   = "regions"
)

// Cluster judges what the members of groups could hear and reach, and says
// which side of what does not arrive is to be looked at. Surveys of one group,
// by several services of a host, are taken together.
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

// nounsOf is health.NounsOf for surveys.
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

// mergeSurveys brings surveys of one group together: the word of a member itself is
// taken before that it could not be asked.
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

// A groupView answers questions about one survey.
type groupView struct {
	cache.Survey
	description string // for the ends of texts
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

// memberLabel is how people know a member.
func memberLabel(m *cache.Surveyed) string {
	if m.Service == "" {
		return m.Addr
	}
	return textfmt.Host(m.Host + "/" + m.Service)
}

// heardOn tells on which interfaces b heard a; ok is false where it is not known. A member that
// was not asked answers what it hears: if none heard it, it may have heard none.
func (g *groupView) heardOn(b, a *cache.Surveyed) (on []string, ok bool) {
	for _, h := range b.Heard {
		if h.ID == a.ID && !slices.Contains(on, h.Interface) {
			on = append(on, h.Interface)
		}
	}
	return on, b.Asked != "" && len(b.Interfaces) > 0 && a.ID != "" && (a.Asked != "" || g.heardByOtherHost(a))
}

// heardByOtherHost reports whether a node on another host heard a member.
func (g *groupView) heardByOtherHost(m *cache.Surveyed) bool {
	return slices.ContainsFunc(g.Members, func(o cache.Surveyed) bool {
		return o.Host != m.Host && slices.ContainsFunc(o.Heard, func(h cache.SurveyedPacket) bool { return h.ID == m.ID })
	})
}

// dialResults tells how the dials from a to b went: nil is that none was made.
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

// linked reports whether one of the two says that they have a link.
func linked(a, b *cache.Surveyed) bool {
	return slices.Contains(a.Linked, b.ID) || slices.Contains(b.Linked, a.ID)
}

// addrOf is the address that packets of a member come from; "" if not known.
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

// portOf is where a member listens, by how others dial it.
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

// serviceStopped reports whether a member's service does not run, though its host does: a node was
// refused. What else is lost to and from it follows from that.
func (g *groupView) serviceStopped(m *cache.Surveyed) bool {
	return m.Asked == "" && slices.ContainsFunc(g.Members, func(o cache.Surveyed) bool {
		_, down := dialResults(&o, m)
		return down != nil && down.How == cache.DialRefused
	})
}

// hideIfStopped has a finding that is about a member whose service has ended follow from that.
func (g *groupView) hideIfStopped(f Finding, about ...*cache.Surveyed) Finding {
	for _, m := range about {
		if g.serviceStopped(m) {
			f.Because = checkMembers
		}
	}
	return f
}

// memberFindings tells which members were asked, and which could not be.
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

// regionFindings compares what members think of their common regions.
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
		var words []string
		for mode, who := range modes[name] {
			holders += len(who)
			words = append(words, fmt.Sprintf("%s on %s", mode, strings.Join(who, ", ")))
		}
		if len(words) > 1 {
			slices.Sort(words)
			all = append(all, Finding{Check: checkRegions, Severity: Warning, Saw: fmt.Sprintf("%s is %s", textfmt.Region(name), strings.Join(words, ", and ")), About: []string{name},
				Why: "hosts treat it differently, so copies can be wrong",
				Do:  "give it the same settings in all files (Mode, or IsLateral, IssueRemoveOnPut and the auxiliary): lateral config show prints those of a host,\nand lateral doctor prints a fix on the hosts that differ: " + minorityMembers(modes[name])})
		}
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

// minorityMembers are the members that have made of a region what the fewest have.
func minorityMembers(modes map[string][]string) string {
	var few []string
	for _, mode := range slices.Sorted(maps.Keys(modes)) {
		if who := modes[mode]; few == nil || len(who) < len(few) {
			few = who
		}
	}
	return strings.Join(few, ", ")
}

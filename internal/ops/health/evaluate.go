// SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
)

// Evaluate returns the cluster's health as the node n sees it. The first report must be n's own,
// and the rest are from its peers.
func Evaluate(n *cache.Status, reports ...Report) Status {
	cluster := Of(*n)
	s := Status{Now: n.Now.UTC(), Hosts: hostsOf(n, reports), Databases: databasesOf(n), Problems: []Problem{}, Warnings: []Problem{}}
	s.Survives = survivalOf(n, s.Hosts, reports...)
	if n.Order != nil {
		s.SQLWitness = n.Order.SQLWitness
	}
	// Relative conditions, such as a missing host, depend on the observer. Reports leave them out,
	// so detect them from n's own status. Missing links are added separately below.
	var seen Report
	for _, p := range cluster.Select(func(c *Condition) bool { return c.Relative }) {
		seen.Add(p)
	}
	if LacksWitness(n.Order) {
		seen.Add(Lookup(NoWitness).Describe(Problem{Host: n.Host, Service: n.Service}))
	}
	seen.addMissingLinks(cluster)
	seen.addBlockedLinks(reports)
	for _, r := range append([]Report{seen}, reports...) {
		s.Problems = mergeProblems(s.Problems, reportedBy(r.Host.Name, r.Problems))
		s.Warnings = mergeProblems(s.Warnings, reportedBy(r.Host.Name, r.Warnings))
		s.Backup = newerBackup(s.Backup, r.Backup)
	}
	// Remove redundant problems while the names are still complete, and only then shorten the names
	// for display.
	s.dropConsequences()
	s.adviseUpgrade()
	s.shortenNames(NounsOf(*n))
	s.Require(cluster.Links().Complete)
	return s
}

// addMissingLinks adds the missing links to r's problems. If one end of a missing link has no links
// at all, the problem blames that member. Otherwise it lists both ends.
func (r *Report) addMissingLinks(c *Cluster) {
	links, linked := c.Links(), map[string]bool{}
	for i := range c.Nodes {
		linked[nodeName(&c.Nodes[i])] = true
	}
	for _, l := range links.Links {
		linked[processName(l.From)], linked[processName(l.To)] = true, true
	}
	var down []Problem
	for _, m := range links.Missing {
		a, b := processName(m.From), processName(m.To)
		p := Problem{Subject: b, Details: []string{m.Reason}, About: []string{m.From.Addr, m.To.Addr}}
		// If one end is already reported as a missing host, do not report the link too. Its reason
		// becomes the detail of that problem.
		host := slices.IndexFunc(r.Problems, func(p Problem) bool {
			return p.Code == HostMissing && (p.isAbout(m.From) || p.isAbout(m.To))
		})
		switch {
		// The endpoint cannot join the cluster at all, which the Apart condition reports.
		case b == unknownMembers:
			continue
		case host >= 0:
			// Nothing is known about the link between two missing hosts, so prefer the reason of any other link.
			if linked[a] || linked[b] || len(r.Problems[host].Details) == 0 {
				r.Problems[host].Details = p.Details
			}
			continue
		case !linked[a]:
			p.Subject = a
		case linked[b]:
			p.Subject, p.Remedy = textfmt.Host(a)+" and "+textfmt.Host(b), LinkRemedy
			p.Text = "no link between " + p.Subject
		}
		if len(down) < maxMissing {
			down = mergeProblems(down, []Problem{Lookup(Down).Describe(p)})
		}
	}
	r.Problems = append(r.Problems, down...)
	r.adviseForgetting(unreachableServices(c.Nodes, links))
}

// adviseForgetting adds the command that forgets a member to the problems about the given unreachable members.
func (r *Report) adviseForgetting(unreachable []string) {
	for i := range r.Problems {
		if p := &r.Problems[i]; p.Code == Down && slices.Contains(unreachable, p.Subject) {
			p.Remedy += forgetAdvice(p.Subject)
		}
	}
}

// addBlockedLinks adds the links that neither end could open again. One direction is enough for a link.
func (r *Report) addBlockedLinks(reports []Report) {
	addresses := map[[2]string]string{}
	for _, report := range reports {
		for _, p := range report.BlockedPeers {
			addresses[[2]string{p.From, p.To}] = p.Address
			if back, both := addresses[[2]string{p.To, p.From}]; both {
				r.Add(Lookup(linkBlocked).Describe(Problem{Subject: bothNames(p.Address, back)}))
			}
		}
	}
}

func (p *Problem) isAbout(end cache.Party) bool {
	return p.Subject == processName(end) || slices.Contains(p.About, end.Addr)
}

func processName(p cache.Party) string {
	if p.Service == "" {
		return p.Addr
	}
	return p.Host + "/" + p.Service
}

// reportedBy returns a copy of list in which each problem is attributed to host, or to no host if
// host is "".
func reportedBy(host string, list []Problem) []Problem {
	list = slices.Clone(list)
	for i := range list {
		list[i].Hosts = nil
		if host != "" {
			list[i].Hosts = []string{host}
		}
	}
	return list
}

// mergeProblems appends the problems in more to list. If a problem is already in list, only its
// Hosts are added to the existing entry.
func mergeProblems(list, more []Problem) []Problem {
	for _, p := range more {
		if i := slices.IndexFunc(list, p.isSame); i >= 0 {
			list[i].Hosts = slices.Compact(slices.Sorted(slices.Values(slices.Concat(list[i].Hosts, p.Hosts))))
		} else {
			list = append(list, p)
		}
	}
	return list
}

func (p *Problem) isSame(o Problem) bool {
	return p.Code == o.Code && p.Subject == o.Subject && p.Region == o.Region && p.Key == o.Key
}

func newerBackup(a, b *Backup) *Backup {
	if a == nil || (b != nil && b.At.After(a.At)) {
		return b
	}
	return a
}

// explainingCodes maps a code to the codes of the problems that explain it, provided that both have
// the same subject.
var explainingCodes = map[string][]string{
	Behind:          {HostMissing, Down, peerMissing},
	peerMissing:     {HostMissing},
	javaDown:        {peerMissing},
	HostBehind:      {HostSlow, cache.FaultDisk},
	HostSlow:        {cache.FaultDisk},
	Loading:         {cache.FaultDisk},
	Stalled:         {HostMissing, Down, HostSlow},
	NoAnswer:        {HostMissing, Down, Stalled},
	Slow:            {HostMissing, Down, Stalled, HostBehind, HostSlow},
	Apart:           {"separated"},
	"clock-skew":    {"clock-wrong"},
	removedHostRuns: {hostRemoved},
}

// dropConsequences removes the problems and warnings that another problem explains. It never
// removes all problems.
func (s *Status) dropConsequences() {
	all := slices.Clone(s.Problems)
	explained := func(p Problem) bool {
		return slices.ContainsFunc(all, func(cause Problem) bool {
			// Refused commands are explained by any problem that causes refusals, whatever its
			// subject.
			if p.Code == Refusals {
				return cause.Condition().Unready != "" || cause.causesRefusals()
			}
			// The subject of this warning is a directory, so compare the nodes.
			if p.Code == DiskTooSmall {
				return cause.Code == cache.FaultDisk && cause.Host == p.Host && cause.Service == p.Service
			}
			return cause.Subject == p.Subject && slices.Contains(explainingCodes[p.Code], cause.Code)
		})
	}
	if rest := slices.DeleteFunc(slices.Clone(all), explained); len(rest) > 0 {
		s.Problems = rest
	}
	s.Warnings = slices.DeleteFunc(s.Warnings, func(p Problem) bool { return explained(p) || slices.ContainsFunc(all, p.isSame) })
}

// refusingCodes are conditions under which clients get errors, and which therefore explain
// Refusals.
var refusingCodes = []string{MemoryRefusing, cache.FaultUnwritable, RegionFull, TooFewCopies}

func (p *Problem) causesRefusals() bool {
	return p.Condition().obstacle || slices.Contains(refusingCodes, p.Code)
}

// shortenNames replaces the names of hosts and databases with the short names that users know. It
// must run after merging, which matches reports by their full names.
func (s *Status) shortenNames(nouns textfmt.Nouns) {
	for i := range s.Hosts {
		s.Hosts[i].Name = nouns.Name(s.Hosts[i].Name)
	}
	if s.Backup != nil {
		s.Backup = new(*s.Backup)
		s.Backup.Host = nouns.Name(s.Backup.Host)
	}
	if s.SQLWitness != nil {
		s.SQLWitness = new(*s.SQLWitness)
		s.SQLWitness.Hosts = slices.Clone(s.SQLWitness.Hosts)
		for i, h := range s.SQLWitness.Hosts {
			s.SQLWitness.Hosts[i].Name = nouns.Name(h.Name)
		}
	}
	for _, list := range [][]Problem{s.Problems, s.Warnings} {
		for i, p := range list {
			list[i].Subject, list[i].Hosts = nouns.Name(p.Subject), nouns.Names(p.Hosts)
		}
	}
}

// Require marks s as unhealthy if the mesh is not complete. It adds an Incomplete problem unless s
// already has a problem, and then updates Healthy and Summary.
//
// The mesh can be incomplete without a problem in s if the cause is in another service on the same
// host. A service cannot see such a cause unless the two services are linked.
func (s *Status) Require(complete bool) {
	if !complete && len(s.Problems) == 0 {
		s.Problems = append(s.Problems, Lookup(Incomplete).Describe(Problem{}))
	}
	s.summarize()
}

// summarize sorts the hosts and problems, and sets Healthy and Summary.
func (s *Status) summarize() {
	slices.SortStableFunc(s.Hosts, func(a, b Host) int { return strings.Compare(a.Name, b.Name) })
	slices.SortStableFunc(s.Problems, func(a, b Problem) int { return cmp.Compare(b.Level, a.Level) })
	s.Healthy = len(s.Problems) == 0
	switch problems, warnings := s.Distinct(); {
	case len(problems) > 1:
		s.Summary = fmt.Sprintf("unhealthy: %s, and %d more", problems[0].Text, len(problems)-1)
	case len(problems) == 1:
		s.Summary = "unhealthy: " + problems[0].Text
	case len(warnings) > 0:
		s.Summary = "healthy, with " + textfmt.Count(len(warnings), "warning")
	default:
		s.Summary = "healthy"
	}
}

// Join merges the statuses of all services on a host into one. The result also includes any
// problems given as further arguments.
func Join(all []Status, more ...Problem) Status {
	s := Status{Hosts: []Host{}, Databases: []Database{}, Survives: Survival{Text: []string{}}, Problems: mergeProblems([]Problem{}, more), Warnings: []Problem{}}
	for i, part := range all {
		if i == 0 {
			s.Now, s.Survives = part.Now, part.Survives
		}
		// Look for duplicates only among the hosts from earlier services, because one service may
		// list two different hosts with the same name. Of two duplicates, prefer the entry that
		// comes from the host itself.
		known := len(s.Hosts)
		for _, h := range part.Hosts {
			at := slices.IndexFunc(s.Hosts[:known], h.isSame)
			switch {
			case at < 0:
				s.Hosts = append(s.Hosts, h)
			case h.Self, h.Reported && !s.Hosts[at].Reported:
				s.Hosts[at] = h
			}
		}
		s.Databases = append(s.Databases, part.Databases...)
		s.Problems, s.Warnings = mergeProblems(s.Problems, part.Problems), mergeProblems(s.Warnings, part.Warnings)
		s.Backup = newerBackup(s.Backup, part.Backup)
		s.SQLWitness = cmp.Or(s.SQLWitness, part.SQLWitness)
		s.Survives.limitTo(part.Survives)
	}
	s.summarize()
	return s
}

// SPDX-License-Identifier: Apache-2.0

package health

import (
	"fmt"
	"slices"
	"strings"

	"lateral/internal/base/textfmt"
)

// Distinct returns the problems and warnings as they are shown to people: a problem that several
// hosts share is listed once. Status.Problems and Status.Warnings keep one entry per host, because
// scripts and metrics rely on that.
func (s *Status) Distinct() (problems, warnings []Problem) {
	return mergeShared(s.Problems), mergeShared(s.Warnings)
}

// mergeShared replaces each set of problems that differ only in their host with one problem.
func mergeShared(list []Problem) (merged []Problem) {
	var groups [][]Problem
	for _, p := range list {
		i := slices.IndexFunc(groups, func(g []Problem) bool { return g[0].isSharedWith(&p) })
		if i < 0 {
			i, groups = len(groups), append(groups, nil)
		}
		groups[i] = append(groups[i], p)
	}
	for _, g := range groups {
		merged = append(merged, mergeGroup(g))
	}
	return merged
}

// reporter returns the name of the one host that reports p, or "" if there is none or several.
func (p *Problem) reporter() string {
	if len(p.Hosts) != 1 {
		return ""
	}
	return textfmt.Host(p.Hosts[0])
}

// isSharedWith reports whether p and other are the same problem on two different hosts.
func (p *Problem) isSharedWith(other *Problem) bool {
	onTwoHosts := p.reporter() != "" && other.reporter() != "" && p.reporter() != other.reporter()
	alike := p.Code == other.Code && p.Region == other.Region && p.Key == other.Key && p.Remedy == other.Remedy
	return onTwoHosts && alike && (p.Condition().OneCause || p.textWithoutHost() == other.textWithoutHost())
}

// textWithoutHost returns p.Text without the name of the host that reports it. It compares whole
// words, so that web1 is not found in web10.
func (p *Problem) textWithoutHost() string {
	isHost := func(word string) bool { return strings.TrimRight(word, ":,;") == p.reporter() }
	return strings.Join(slices.DeleteFunc(strings.Fields(p.Text), isHost), " ")
}

// mergeGroup returns one problem that describes a shared problem on all its hosts. For example,
// "web1: memory is full" and "web2: memory is full" become "web1 and web2: memory is full".
func mergeGroup(group []Problem) Problem {
	if len(group) == 1 {
		return group[0]
	}
	slices.SortFunc(group, func(a, b Problem) int { return strings.Compare(a.reporter(), b.reporter()) })
	first := &group[0]
	// hosts lists those that use the same words as the first. The sentences of the other hosts
	// become details.
	var hosts, details []string
	for _, p := range group {
		if p.textWithoutHost() == first.textWithoutHost() {
			hosts = append(hosts, p.reporter())
		} else {
			details = append(details, p.Text)
		}
		for _, detail := range p.Details {
			if !slices.Contains(details, detail) {
				details = append(details, detail)
			}
		}
	}
	merged := *first
	merged.Hosts, merged.Details = nil, details
	switch rest, hasPrefix := strings.CutPrefix(first.Text, first.reporter()+": "); {
	case hasPrefix:
		merged.Text = HostList(hosts) + ": " + rest
	case len(hosts) > 1:
		merged.Text += " (also on " + HostList(hosts[1:]) + ")"
	}
	return merged
}

// maxListedHosts limits the names in a sentence, because a cluster may have hundreds of light hosts.
const maxListedHosts = 16

// HostList joins the names of hosts for use in a sentence: "web1, web2 and web3".
func HostList(names []string) string {
	last := len(names) - 1
	switch {
	case last <= 0:
		return strings.Join(names, "")
	case len(names) > maxListedHosts:
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxListedHosts], ", "), len(names)-maxListedHosts)
	}
	return strings.Join(names[:last], ", ") + " and " + names[last]
}

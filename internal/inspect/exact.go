// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"fmt"
	"slices"
	"strings"

	"lateral/cache"
	"lateral/internal/console"
)

// An Exact is the group of an exact region as a service of this host sees it.
type Exact struct {
	Region  string `json:"region"`
	Service string `json:"service"`
	cache.ExactStatus
}

// ExactRegions lists the exact regions of some services, once where these agree.
func ExactRegions(nodes []cache.Status) (all []Exact) {
	for _, n := range nodes {
		for _, r := range n.Regions {
			if r.Exact != nil && !slices.ContainsFunc(all, func(x Exact) bool {
				return x.Region == r.Region && x.Group == r.Exact.Group && x.Problem == r.Exact.Problem && x.Pending == r.Exact.Pending
			}) {
				all = append(all, Exact{r.Region, n.Service, *r.Exact})
			}
		}
	}
	return all
}

// Summary says whether the region works, and which losses it survives.
func (x *Exact) Summary() string {
	if x.Problem != "" {
		return fmt.Sprintf("exact region %s refuses commands in %s: %s", x.Region, x.Service, x.Problem)
	}
	return fmt.Sprintf("exact region %s survives the loss of %s or %s", x.Region, console.Count(x.SurvivesVoters, "voter"), console.Count(x.SurvivesHosts, "host"))
}

// Roles lists the members with role and lag.
func (x *Exact) Roles() string {
	var all []string
	for _, m := range x.Members {
		state := fmt.Sprint("lag ", m.Lag)
		if !m.Reachable {
			state = "unreachable"
		}
		if m.Witness {
			state = "witness, " + state
		}
		all = append(all, fmt.Sprintf("%s %s (%s)", m.Role, m.Name, state))
	}
	return strings.Join(all, ", ")
}

func (x *Exact) rolesNote() string { return "exact region " + x.Region + ": " + x.Roles() }

// GoodNews returns those of the notes that only describe the groups of exact regions, and ask for nothing.
func (r *Report) GoodNews() (notes []string) {
	for _, x := range r.Exact {
		notes = append(notes, x.rolesNote())
		if x.Problem == "" { // a warning of its own says so if it survives nothing
			notes = append(notes, x.Summary())
		}
	}
	return notes
}

// addExact adds the groups of exact regions. The report is incomplete while a member catches up or
// a wanted vote is missing, as a stop could then cost the only copy.
func (r *Report) addExact(nodes []cache.Status) {
	r.Exact = ExactRegions(nodes)
	for _, x := range r.Exact {
		if x.Problem == "" || x.Joining { // otherwise it is a fault
			r.Notes = append(r.Notes, x.Summary())
		}
		if x.Pending != "" {
			r.Notes = append(r.Notes, "exact region "+x.Region+": "+x.Pending)
		}
		r.Complete = r.Complete && !x.Joining && x.Pending == ""
		for _, note := range append([]string{x.Roles()}, x.Warnings...) {
			r.Notes = append(r.Notes, "exact region "+x.Region+": "+note)
		}
	}
}

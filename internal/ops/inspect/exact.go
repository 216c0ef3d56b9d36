// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"lateral/cache"
	"lateral/internal/ops/health"
)

func rolesNote(x *health.Exact) string { return "exact region " + x.Region + ": " + x.Roles() }

// GoodNews returns those of the notes that only describe the groups of exact regions, and ask for nothing.
func (r *Report) GoodNews() (notes []string) {
	for _, x := range r.Exact {
		notes = append(notes, rolesNote(&x))
		if x.Problem == "" { // a warning of its own says so if it survives nothing
			notes = append(notes, x.Summary())
		}
	}
	return notes
}

// addExact adds the groups of exact regions.
func (r *Report) addExact(nodes []cache.Status) {
	r.Exact = health.ExactRegions(nodes)
	for _, x := range r.Exact {
		if x.Problem == "" || x.Joining { // otherwise it is a fault
			r.Notes = append(r.Notes, x.Summary())
		}
		if x.Pending != "" {
			r.Notes = append(r.Notes, "exact region "+x.Region+": "+x.Pending)
		}
		for _, note := range append([]string{x.Roles()}, x.Warnings...) {
			r.Notes = append(r.Notes, "exact region "+x.Region+": "+note)
		}
	}
}

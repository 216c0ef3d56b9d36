// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
)

func rolesNote(x *health.Exact) string { return "exact region " + x.Region + ": " + x.Roles() }

// InformationalNotes returns the notes about exact regions that are purely informational and need no action.
func (r *Report) InformationalNotes() (notes []string) {
	for _, x := range r.Exact {
		notes = append(notes, rolesNote(&x))
		// Without a Problem, the summary only says which failures the region survives. That needs
		// no action, because a region that survives no failure gets a separate warning.
		if x.Problem == "" {
			notes = append(notes, x.Summary())
		}
	}
	return notes
}

// addExact adds the exact regions of nodes to r, with notes about their Raft groups.
func (r *Report) addExact(nodes []cache.Status) {
	r.Exact = health.ExactRegions(nodes)
	for _, x := range r.Exact {
		// Skip the summary of a region that refuses commands, which is already reported as a fault.
		if x.Problem == "" || x.Joining {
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

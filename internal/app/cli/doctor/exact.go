// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/ops/doctor"
	"lateral/internal/ops/health"
)

// exactRegions returns the check that reports the state of each exact region's Raft group.
func exactRegions(running []cache.Status) doctor.Check {
	return doctor.Check{Name: "exact", Run: func(context.Context) (out []doctor.Finding) {
		all := problems("exact", running...)
		for _, x := range health.ExactRegions(running) {
			var f doctor.Finding
			first := slices.IndexFunc(all, func(p health.Problem) bool { return p.Region == x.Region && p.Service == x.Service })
			if first >= 0 {
				f = doctor.FindingOf(all[first])
			}
			f.Saw, f.Details = x.Summary(), append([]string{x.Roles()}, x.Warnings...)
			out = append(out, f)
		}
		return out
	}}
}

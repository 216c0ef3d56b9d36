// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
)

// faultFinding converts a fault that a member reports into a finding.
func faultFinding(fault cache.Fault, member string) Finding {
	return FindingOf(health.Lookup(fault.Kind).Describe(health.Problem{Text: fault.Text, Subject: cmp.Or(fault.Region, member)}))
}

// addFaults appends the faults that the members report to the given findings, which are about
// region modes. Every member reports the same difference in settings, so such a fault is listed
// only once.
func (g *groupView) addFaults(all []Finding) []Finding {
	listed := map[cache.Fault]bool{}
	for i := range g.Members {
		m := &g.Members[i]
		for _, fault := range m.Faults {
			f := faultFinding(fault, m.Host+"/"+m.Service)
			f.Check = checkRegions
			// Adjust fault.Text, so that fault can serve as the map key that removes duplicates.
			// Without its text, a settings fault is the same on every host, and is listed once. Any
			// other fault gets its host's name, and is listed once per host.
			if fault.Kind == cache.FaultSettings {
				fault.Text = ""
			} else {
				f.Saw = m.Host + ": " + f.Saw
				fault.Text = f.Saw
			}
			// A fault about a region's mode becomes a detail of the existing finding for that
			// region.
			mode := slices.IndexFunc(all, func(o Finding) bool { return fault.Key == health.ModeKey && slices.Contains(o.About, fault.Region) })
			switch {
			case listed[fault]:
			case mode >= 0:
				all[mode].Details = append(all[mode].Details, f.Saw)
			default:
				all = append(all, f)
			}
			listed[fault] = true
		}
	}
	return all
}

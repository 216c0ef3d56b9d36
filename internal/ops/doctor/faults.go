// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"slices"

	"lateral/cache"
	"lateral/internal/ops/health"
)

// OfProblem returns the finding for a problem of running services.
func OfProblem(p health.Problem) Finding {
	return Finding{Code: p.Code, Severity: Severity(p.Condition().LevelIn(health.InDoctor)),
		Saw: p.LocalText, Why: p.Why, Do: p.Remedy, Details: p.Details, About: p.About}
}

// faultFinding returns the finding for a fault that a member reports.
func faultFinding(fault cache.Fault, member string) Finding {
	f := OfProblem(health.Lookup(fault.Kind).Describe(health.Problem{Text: fault.Text, Subject: cmp.Or(fault.Region, member)}))
	f.Severity = max(f.Severity, Warning) // a newer member may know more conditions
	return f
}

// addFaults adds what the members report of themselves to the findings on modes. All members see
// a difference in settings, so it is listed once.
func (g *groupView) addFaults(all []Finding) []Finding {
	listed := map[cache.Fault]bool{}
	for i := range g.Members {
		m := &g.Members[i]
		for _, fault := range m.Faults {
			f := faultFinding(fault, m.Host+"/"+m.Service)
			f.Check = checkRegions
			if fault.Kind == cache.FaultSettings {
				fault.Text = ""
			} else {
				f.Saw = m.Host + ": " + f.Saw
				fault.Text = f.Saw
			}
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

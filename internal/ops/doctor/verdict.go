// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
)

// checkHealth lists the problems of the verdict that belong to no other check.
const checkHealth = "health"

// reportedAsWarnings lists the failures for which the doctor exits with status 1, as it does for a
// missing link. Scripts rely on these statuses.
var reportedAsWarnings = []string{cache.FaultSettings, cache.FaultUnwritable, health.Colliding, health.Skewed, health.Unstored, health.RemoteTier}

// FindingOf converts a health problem into a finding. The finding is at least a warning, because a
// newer host may report a condition that this release does not know.
func FindingOf(p health.Problem) Finding {
	f := Finding{Check: cmp.Or(p.Condition().Check, checkHealth), Code: p.Code, Severity: Warning,
		Saw: p.Text, Why: p.Why, Do: p.Remedy, Details: p.Details, About: p.About}
	if p.Level >= health.Failure && f.Check != health.CheckLinks && !slices.Contains(reportedAsWarnings, p.Code) {
		f.Severity = Failure
	}
	return f
}

// withVerdict returns the findings of a check, preceded by the verdict's findings for that check. If
// the verdict has any, the check's confirmations that all is well are left out.
func withVerdict(check string, own, verdict []Finding) []Finding {
	reported := slices.DeleteFunc(slices.Clone(verdict), func(f Finding) bool { return f.Check != check })
	allWell := len(reported) == 0
	for _, f := range own {
		if f.Severity != Ok || allWell {
			f.Check = check
			reported = append(reported, f)
		}
	}
	return reported
}

// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"lateral/internal/app/cli/preflight"
	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/ops/doctor"
	"lateral/internal/ops/health"
)

// noService returns a check that only explains what was examined, for the case that no service
// answers and --config is not given. It is not a fault if no service is running.
func noService(why error, checked []preflight.Service) doctor.Check {
	var names []string
	for _, v := range checked {
		names = append(names, v.Name+" ("+cmp.Or(strings.Join(v.Files, ", "), "no cache.ccf")+")")
	}
	return doctor.Check{Name: "services", Run: func(context.Context) []doctor.Finding {
		p := console.ProblemOf(why)
		return []doctor.Finding{{Saw: "checked what would start here, " + strings.Join(names, " and ") + ": no files were given, and " + p.Saw,
			Details: []string{"lateral doctor --config FILE checks other files", p.Why}}}
	}}
}

// links returns the check that counts the links. It comes last, so that causes such as an
// unreachable peer or a wrong clock hide the missing links in the verdict.
func links(running []cache.Status) doctor.Check {
	causes := []string{"interfaces", "multicast-route", "multicast-loop", "rp-filter", "packet-filter", "security", checkClock, "jcs-nodes", "neighbours", "peers"}
	return doctor.Check{Name: health.CheckLinks, DependsOn: causes, Run: func(context.Context) []doctor.Finding {
		m := health.Of(running...).Links()
		if len(m.Missing) > 0 {
			return nil // the verdict lists the missing links, or their cause
		}
		return []doctor.Finding{{Saw: fmt.Sprintf("%d of %d links are up", m.Present, m.Expected)}}
	}}
}

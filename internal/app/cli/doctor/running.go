// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"context"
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

// links returns the check that the mesh is complete. It runs last, so that causes such as an
// unreachable peer or a wrong clock are reported first.
func links(running []cache.Status) doctor.Check {
	return doctor.Check{Name: "links", DependsOn: []string{"interfaces", "multicast-route", "multicast-loop", "rp-filter", "packet-filter", "security", "clock", "peers"},
		Run: func(context.Context) []doctor.Finding {
			if found := findingsOf("links", running...); len(found) > 0 {
				return found
			}
			return []doctor.Finding{{Saw: health.LinksUp(health.Of(running...).Links())}}
		}}
}

// aloneWithoutDiscovery returns the check for services that use no multicast and know no other host.
func aloneWithoutDiscovery(running []cache.Status) doctor.Check {
	return doctor.Check{Name: "neighbours", Run: func(context.Context) []doctor.Finding {
		alone := health.Of(running...).Select(func(c *health.Condition) bool { return c.Code == health.NoOtherHost })
		if len(alone) == 0 {
			return nil
		}
		return []doctor.Finding{{Code: health.NoOtherHost, Severity: doctor.Warning, Saw: alone[0].Text + ", and discovery is off", Why: alone[0].Why,
			Do: "comment out TcpServers and set UdpDiscoveryEnabled=true, or list another host in TcpServers"}}
	}}
}

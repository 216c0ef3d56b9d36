// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/base/coherence"
	"lateral/internal/ops/doctor"
	"lateral/internal/ops/health"
)

// regionSettingsMatch returns the check that counts the regions shared with linked members, and lists
// the harmless differences in their settings. The verdict has the harmful differences.
func regionSettingsMatch(running []cache.Status) doctor.Check {
	return doctor.Check{Name: "regions", Run: func(context.Context) (out []doctor.Finding) {
		shared, remarks := sharedRegions(running)
		noun := "shared " + health.NounsOf(running...).Region()
		switch {
		case shared == 0:
		case len(remarks) > 0:
			out = append(out, doctor.Finding{Saw: fmt.Sprintf("%d %ss differ in nothing that changes answers", shared, noun), Details: remarks})
		default:
			out = append(out, doctor.Finding{Saw: "all linked peers have the same settings for " + console.Count(shared, noun)})
		}
		return out
	}}
}

// sharedRegions returns the number of regions shared with linked peers, and remarks on differences
// in their settings that do not affect what clients read.
func sharedRegions(running []cache.Status) (n int, remarks []string) {
	shared := map[string]bool{}
	for _, st := range running {
		for _, e := range st.Endpoints {
			for _, l := range e.Links {
				if l.Protocol != "mesh" {
					continue
				}
				for _, name := range l.Regions {
					shared[name] = true
				}
			}
		}
	}
	return len(shared), health.Remarks(running...)
}

// adoptModeCommands returns the commands that make a region replicated in this host's files if it is
// replicated on the peers, or the reverse. The peers may be the side that is wrong.
func adoptModeCommands(region string, running []cache.Status, services []ccf.Service) (commands []string) {
	for _, v := range services {
		mode := peersMode(region, v.Name, running)
		for _, r := range v.Config.Regions {
			if mode == "" || r.Name != region || r.Attr.Lateral == mode.Replicated() {
				continue
			}
			if c := setBelow("jcs.region."+region, r.Where, "elementattributes.IsLateral", fmt.Sprint(mode.Replicated())); c != "" {
				commands = append(commands, c)
			}
		}
	}
	return commands
}

// peersMode returns the mode of a region on a peer that disagrees with the service, or "".
func peersMode(region, service string, running []cache.Status) coherence.Mode {
	for _, st := range running {
		for _, e := range st.Endpoints {
			for _, l := range e.Links {
				if mode := l.Differ[region]; mode != "" && st.Service == service {
					return coherence.Mode(mode)
				}
			}
		}
	}
	return ""
}

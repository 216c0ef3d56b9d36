// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"slices"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
)

// rollingChangeWindow is how long after a service's start a difference in settings is assumed to be
// part of a rolling change, in which hosts are restarted one at a time.
const rollingChangeWindow = 10 * time.Minute

// justStarted reports whether any of the services started within the last rollingChangeWindow.
func justStarted(nodes []cache.Status) bool {
	return slices.ContainsFunc(nodes, func(n cache.Status) bool { return n.Now.Sub(n.Started) < rollingChangeWindow })
}

// AllowChange marks the report as complete if a rolling change of settings appears to be in
// progress. That is the case if a service has just started, and every fault is expected during such
// a change. Expected faults are settings that differ between hosts, and any fault of a region whose
// mode differs between hosts. The faults stay in the report.
func (r *Report) AllowChange() {
	if len(r.Faults) == 0 || !r.linksComplete || r.unsettled || !r.restarted {
		return
	}
	for _, f := range r.Faults {
		if f.Kind != cache.FaultSettings && !r.modesDiffer(f.Region) {
			return
		}
	}
	r.Complete, r.changing = true, true
	r.Notes = append(r.Notes, "a service here has just started, so --wait assumes that the differing settings are being changed; lateral mesh without --wait fails until all hosts agree")
}

func (r *Report) modesDiffer(region string) bool {
	return slices.ContainsFunc(r.Faults, func(f cache.Fault) bool { return f.Region == region && f.Key == health.ModeKey })
}

// faultsText counts the faults by kind, as text to append to the summary: ", 1 host down, 2 disk
// problems".
func (r *Report) faultsText() (text string) {
	hosts, settings, disks, others, regions := 0, 0, 0, 0, map[string]bool{}
	for _, f := range r.Faults {
		switch f.Kind {
		case cache.FaultSettings:
			settings++
		case health.HostMissing:
			hosts++
		case cache.FaultDisk:
			disks++
		case cache.FaultUnwritable:
			regions[f.Region] = true
		default:
			others++
		}
	}
	if hosts > 0 {
		text += ", " + console.Count(hosts, "host") + " down"
	}
	if settings > 0 {
		text += ", " + console.Count(settings, "different setting")
	}
	if len(regions) > 0 {
		text += ", " + console.Count(len(regions), "unwritable "+r.Nouns.Region())
	}
	if disks > 0 {
		text += ", " + console.Count(disks, "disk problem")
	}
	if others > 0 {
		text += ", " + console.Count(others, "fault")
	}
	return text
}

// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"fmt"
	"slices"

	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
)

// A build before viewVersion takes no part in a region that is ordered here, whichever mode it gives that region.
// The link stays for the other regions, but no change or element of such a region passes it in either direction.

// predatesViews reports whether the sender of a hello is such a build.
func (h *hello) predatesViews() bool { return h.Version < viewVersion }

// isRefusedLocked reports whether the peer is linked, and has a replica of a region that it is refused.
func (p *Member) isRefusedLocked() bool {
	replicates := func(region string) bool { return p.shares[region].Replicated() }
	return p.active != nil && p.known.predatesViews() && slices.ContainsFunc(p.m.supervisor.OrderedRegions(), replicates)
}

func (p *Member) refusalLocked() string {
	if !p.isRefusedLocked() {
		return ""
	}
	return fmt.Sprintf("the release of %s is %s", textfmt.Host(p.known.name()), health.TooOld)
}

// Refusal names a linked peer that is refused a region, and the ways to upgrade it. Without one it returns "".
func (r *Roster) Refusal() string {
	for _, p := range r.Linked() {
		p.mu.Lock()
		why := p.refusalLocked()
		p.mu.Unlock()
		if why != "" {
			return why
		}
	}
	return ""
}

// reviewRefusalLocked logs a refusal once for each process, and completes the report for the peer. Beside a view the
// copy of a refused peer is outdated, so it gets an exclusion that it cannot overrule, and holds its clients back.
// Before the first view the peer has the data that is in use, and goes on serving.
func (p *Member) reviewRefusalLocked(r *report) {
	if !p.isRefusedLocked() {
		return
	}
	if !p.health.refused {
		p.health.refused = true
		p.m.c.Logger.Error("the release of a peer is "+health.TooOld, "peer", p.known.name(), "protocol", p.known.Version)
	}
	if p.m.supervisor.released.Load() {
		r.Excluded, r.Others = "this release is "+health.TooOld, maxMembers
	}
}

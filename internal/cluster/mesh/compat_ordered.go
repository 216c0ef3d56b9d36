// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"fmt"
	"slices"

	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
)

// A build before 173fc03f takes no part in a region that is ordered here, whichever mode it gives that region.
// The link stays for the other regions, but no change or element of such a region passes it in either direction.
// A node of 7ef80dee without any ordered region cannot be told from a later one, and merges as a later one does.

// predatesViews reports whether the sender of a hello is of c582e3b or earlier.
func (h *hello) predatesViews() bool { return h.Version < viewVersion }

func (h *hello) isTooOldForDatabases() bool { return h.predatesViews() || h.oldLayer }

// IsTooOldForDatabases reports whether the peer's build keeps it from the ordered regions.
func (l *Link) IsTooOldForDatabases() bool { return l.peerHello.isTooOldForDatabases() }

// tooOld ends each sentence about the refusal of a hello's sender.
func (h *hello) tooOld() string {
	if h.predatesViews() {
		return health.TooOldByTwo
	}
	return health.TooOld
}

// isRefusedLocked reports whether the peer is linked, and is refused a region of which it has a replica. A peer of
// 7ef80dee needs no common region for that, since all ordered regions of a cluster share one list of hosts.
func (p *Member) isRefusedLocked() bool {
	if p.active == nil || !p.lastHello.isTooOldForDatabases() {
		return false
	}
	concerns := func(region string) bool { return p.lastHello.hasViews() || p.shares[region].Replicated() }
	return slices.ContainsFunc(p.m.supervisor.OrderedRegions(), concerns)
}

func (p *Member) refusalLocked() string {
	if !p.isRefusedLocked() {
		return ""
	}
	return fmt.Sprintf("the release of %s is %s", textfmt.Host(p.lastHello.name()), p.lastHello.tooOld())
}

// Refusal names a linked peer that is refused a region, and the ways to upgrade it. Without one it returns "".
func (r *MemberList) Refusal() string {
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

// reconcileRefusalLocked logs a refusal once for each process, and completes the report for the peer. Beside a view the
// copy of a refused peer is outdated, so it gets an exclusion that it cannot overrule, and holds its clients back.
// Before the first view the peer has the data that is in use, and goes on serving. An exclusion would stop only the
// cache regions of 7ef80dee, so package replication holds the databases of that build back.
func (p *Member) reconcileRefusalLocked(r *healthReport) {
	if !p.isRefusedLocked() {
		return
	}
	if !p.health.refused {
		p.health.refused = true
		p.m.c.Logger.Error("the release of a peer is "+p.lastHello.tooOld(), "peer", p.lastHello.name(), "protocol", p.lastHello.Version)
	}
	if p.m.supervisor.released.Load() && p.lastHello.predatesViews() {
		r.Excluded, r.Others = "this release is "+p.lastHello.tooOld(), maxMembers
	}
}

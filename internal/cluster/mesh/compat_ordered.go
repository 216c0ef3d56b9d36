// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"fmt"
	"slices"

	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
)

// A peer whose build is older than 173fc03f takes no part in this node's databases, whichever mode
// it uses for those regions. The link stays up for the other regions, but no change or element of a
// database crosses it in either direction.
//
// A node of release 7ef80dee without any database cannot be distinguished from a later release, and
// merges in the same way.

// predatesViews reports whether the sender of the hello runs release c582e3b or earlier.
func (h *hello) predatesViews() bool { return h.Version < viewVersion }

func (h *hello) isTooOldForDatabases() bool { return h.predatesViews() || h.oldLayer }

// IsTooOldForDatabases reports whether the peer's release is too old to take part in databases.
func (l *Link) IsTooOldForDatabases() bool { return l.peerHello.isTooOldForDatabases() }

// tooOld returns the phrase that completes messages such as "the release of a peer is ...", for a
// sender that is too old for databases.
func (h *hello) tooOld() string {
	if h.predatesViews() {
		return health.TooOldByTwo
	}
	return health.TooOld
}

// isRefusedLocked reports whether the peer is linked, but is kept out of this node's databases
// because its release is too old. Normally that applies only if the peer replicates a region that
// is a database here. Release 7ef80dee is refused even without a common region, because all
// databases of a cluster share one host list.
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

// Refusal returns a message that identifies a linked peer that is too old for this node's
// databases, and explains how to upgrade it. It returns "" if there is no such peer.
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

// reconcileRefusalLocked handles a peer that is too old for databases. It logs the refusal once per
// peer process, and may add an exclusion to r, the health report for that peer.
//
// Until this node has a view, the old peer holds the live data and keeps serving. From then on the
// peer's replica is outdated, so the peer is sent an exclusion that it cannot overrule, which makes
// it block its clients.
//
// Release 7ef80dee is not sent the exclusion, which would stop only its cache regions. Package
// replication blocks its databases instead.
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

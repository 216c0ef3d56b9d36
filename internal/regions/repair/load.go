// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"lateral/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/mesh"
)

// readyTimeout is how long a region without a full copy waits for peers that are known but
// not linked, or linked but not answering.
const readyTimeout = 30 * time.Second

// loads has the searches of the regions for a full copy.
type loads struct {
	mu      sync.Mutex // guards what follows, and each load
	since   time.Time  // of the start, or of the last rejoin
	regions map[string]*regionLoad
}

// A regionLoad is one region's search.
type regionLoad struct {
	over       bool
	donor      *mesh.Member // the last one that was known to have a full copy with elements
	donorLost  time.Time    // since when no such peer is left
	copied     time.Time    // when a comparison with a full copy was complete; zero before
	incomplete string       // why the region serves without one
}

func (s *loads) ofLocked(region string) *regionLoad {
	if s.regions[region] == nil {
		s.regions[region] = new(regionLoad)
	}
	return s.regions[region]
}

// RestartLoads makes all regions look for a full copy again.
func (rp *Repairer) RestartLoads(now time.Time) {
	rp.loads.mu.Lock()
	defer rp.loads.mu.Unlock()
	rp.loads.since, rp.loads.regions = now, map[string]*regionLoad{}
}

// Lacks returns what a region is waiting for, or "" to end its load.
func (rp *Repairer) Lacks(region string, since, now time.Time) string {
	rp.loads.mu.Lock()
	defer rp.loads.mu.Unlock()
	d := rp.loads.ofLocked(region)
	why := rp.waitReason(region, d, since, now)
	d.over = why == ""
	return why
}

// waitReason returns what a region is waiting for, or "". Once it has been compared with one full
// copy, other peers get only SettleTime, so that a sick one does not hold it back. A member whose
// port refuses connections has ended or does not listen yet, and has nothing to send.
func (rp *Repairer) waitReason(region string, d *regionLoad, since, now time.Time) string {
	if rp.supervisor.IsLeftToReplicator(region) {
		rp.restartWait.release(region)
		return ""
	}
	if percent, donors, ok := rp.bootstraps.percent(region); ok {
		return fmt.Sprintf("filling %d %%, by %d peers", percent, donors)
	}
	donated := func(p *peer) bool { return p.Member.SyncedWithFullCopy(region) }
	if d.copied.IsZero() && slices.ContainsFunc(rp.peers(rp.memberList.All()), donated) {
		d.copied = now
	}
	for _, p := range rp.peers(rp.memberList.Linked()) {
		if p.needsComparison(region, d, since, now) {
			return "comparing with " + textfmt.Host(p.Member.Name())
		}
	}
	if why := rp.awaitsFiles(region, now); why != "" {
		return why
	}
	age := now.Sub(rp.loads.since)
	patient := age < readyTimeout && (d.copied.IsZero() || now.Sub(rp.settleStart(region, d)) < mesh.SettleTime)
	if patient {
		if name := rp.unlinkedPeer(region, age); name != "" {
			return "no link yet with " + name
		}
	}
	switch {
	case !d.copied.IsZero():
		return ""
	case d.donor != nil:
		return rp.awaitDonor(region, d, now)
	case age < rp.own.Settle:
		return "looking for peers"
	}
	return ""
}

// settleStart returns when a region got its first full copy, or when soon after that a comparison
// with another broke off: that peer may have newer changes, and its link is likely to be back.
func (rp *Repairer) settleStart(region string, d *regionLoad) time.Time {
	last := d.copied
	for _, p := range rp.peers(rp.memberList.All()) {
		state := p.Member.State()
		owes := !state.Left && p.Member.HasCopy(region) && state.Compared[region] == 0
		if owes && state.LostAt.After(last) && state.LostAt.Sub(d.copied) < rp.c.LinkTimeout {
			last = state.LostAt
		}
	}
	return last
}

// unlinkedPeer names a member that discovery knows and that may have a region, but has no link.
func (rp *Repairer) unlinkedPeer(region string, age time.Duration) string {
	unidentified := ""
	if rp.own.Unidentified != nil {
		unidentified = rp.own.Unidentified() // first, as an address moves from there to the directory
	}
	for _, p := range rp.c.Directory.Peers() {
		switch {
		case p.ID == rp.mesh.ID(), p.Stale, p.ID != 0 && !p.Receive, p.ID == 0 && len(p.Addrs) == 0, rp.memberList.HasLink(p.ID):
		case rp.knownWithout(p.ID, region):
		case age >= mesh.SettleTime && rp.dialer.RefusesDials(p):
		default:
			return textfmt.Host(rp.dialer.DisplayName(p.Key()))
		}
	}
	return unidentified
}

// awaitDonor returns why a region waits for a full copy that it has lost, or "" once it gives up.
// A process that has ended gets the time for a restart, as it may have the region on disk.
func (rp *Repairer) awaitDonor(region string, d *regionLoad, now time.Time) string {
	d.donorLost = cmp.Or(d.donorLost, now)
	maxWait := rp.c.LinkTimeout
	if member, known := rp.c.Directory.Peer(d.donor.ID()); known && !rp.dialer.RefusesDials(member) {
		maxWait = readyTimeout
	}
	why := "the copy from " + textfmt.Host(d.donor.Name()) + " broke off, and no other peer has a full one"
	if now.Sub(d.donorLost) < maxWait {
		return why
	}
	d.incomplete = why
	rp.c.Logger.Error("a "+textfmt.NounsFor(region).Region()+" is incomplete, and serves what it has", "region", region, "because", why)
	return ""
}

// needsComparison reports whether a peer that has a region is still to be compared with, and is making
// progress.
func (p *peer) needsComparison(region string, d *regionLoad, since, now time.Time) bool {
	l := p.Member.Link()
	if l == nil || !l.Receives() || !p.Member.Replicates(region) || p.isCompared(region) {
		return false
	}
	progressed := p.rp.linkOf(l).elementsArrived.Load()
	if !d.copied.IsZero() {
		return now.Sub(time.Unix(0, max(progressed, d.copied.UnixNano()))) < mesh.SettleTime
	}
	return now.Sub(time.Unix(0, max(progressed, l.Since().UnixNano(), since.UnixNano()))) < readyTimeout
}

// NoteDonor records a peer with elements of a region, and reports whether they are still needed.
func (rp *Repairer) NoteDonor(region string, p *mesh.Member) (needed bool) {
	if r := rp.mesh.ExistingRegion(region); r == nil || !r.Mode().Replicated() {
		return false
	}
	rp.loads.mu.Lock()
	defer rp.loads.mu.Unlock()
	d := rp.loads.ofLocked(region)
	if d.over || !d.copied.IsZero() {
		return false
	}
	d.donor, d.donorLost = p, time.Time{}
	return true
}

// Incomplete returns why a region serves although it may lack elements, or "".
func (rp *Repairer) Incomplete(region string) string {
	s := &rp.loads
	s.mu.Lock()
	defer s.mu.Unlock()
	d := s.regions[region]
	if d == nil || d.incomplete == "" || d.donor.SyncedWithFullCopy(region) {
		return ""
	}
	return d.incomplete
}

// knownWithout reports whether a member did not have a region when its link ended. So a region
// that is first used during a partition serves on both sides, as the others do.
func (rp *Repairer) knownWithout(member cache.NodeID, region string) bool {
	p := rp.memberList.Find(member)
	return p != nil && p.IsWithout(region)
}

// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/mutant"
)

// RegionsChanged makes every link announce the regions created since its hello (a region may
// be created from jcs.default when it is first used), and compare the replicated ones, whose
// elements peers may have already.
func (m *Mesh) RegionsChanged() {
	m.noteRegions()
	for _, p := range m.roster.Linked() {
		if l := p.Link(); l != nil {
			l.moreDue.Store(true)
			l.Wake()
			if m.uncompared(p) {
				l.RequestRound()
			}
		}
	}
}

// uncompared reports whether there is a replicated region that the last
// complete round with a peer did not compare.
func (m *Mesh) uncompared(p *Member) bool {
	for _, r := range m.c.Regions() {
		if r.Digest() != nil && p.syncedRegion(r.Name()) == 0 {
			return true
		}
	}
	return false
}

const (
	// settleTime is how long discovery has to find a peer with a full copy; a node without one by
	// then counts as alone.
	settleTime = time.Second
	// readyPatience is how long a region without a full copy waits for peers that are known but
	// not linked, or linked but not answering.
	readyPatience = 30 * time.Second
)

// The stages of a load.
const (
	filling = iota
	filled  // it has been compared with the peers; they have yet to confirm that they wait for it
	loaded
)

// A load is the way of a replicated region to its first answer. It is guarded by supervisor.mu.
type load struct {
	gate  Gate
	stage int
	since time.Time

	donor      *Member   // the last one that was known to have a full copy with elements
	donorLost  time.Time // since when no such peer is left
	copied     time.Time // when a comparison with a full copy was complete; zero before
	incomplete string    // why the region serves without one
}

// loadOf is called with supervisor.mu.
func (m *Mesh) loadOf(region string) *load {
	s := &m.supervisor
	if s.loads[region] == nil {
		s.loads[region] = &load{since: time.Now()}
	}
	return s.loads[region]
}

// Gate returns the gate of a replicated region.
func (m *Mesh) Gate(region string) *Gate {
	if !m.c.Receive {
		g := new(Gate)
		g.until.Store(Always)
		return g
	}
	m.supervisor.mu.Lock()
	defer m.supervisor.mu.Unlock()
	return &m.loadOf(region).gate
}

// Unready returns why a region may lack elements that peers hold, or "". A region is loaded when
// it has been bootstrapped and compared once with every linked peer that has it; see lacks for
// the peers that it does not wait for. After that it is unready only while this node does not
// keep up. Invalidated regions are always ready.
func (m *Mesh) Unready(r Region) string {
	if r.Digest() == nil || !m.c.Receive {
		return ""
	}
	s := &m.supervisor
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	why := cmp.Or(m.advanceLoad(r, now), s.holding)
	// The confirmation after a pause takes one round trip, which is no news for a load balancer.
	if why == "" && !s.resuming.IsZero() && now.Sub(s.resuming) > maxPause {
		return "this process stood still, and is catching up"
	}
	return why
}

// Incomplete returns why a region serves although it may lack elements, or "".
func (m *Mesh) Incomplete(region string) string {
	s := &m.supervisor
	s.mu.Lock()
	defer s.mu.Unlock()
	d := s.loads[region]
	if d == nil || d.incomplete == "" || d.donor.donated(region) {
		return ""
	}
	return d.incomplete
}

func (m *Mesh) isFilled(region string) bool {
	m.supervisor.mu.Lock()
	defer m.supervisor.mu.Unlock()
	return m.loadOf(region).stage != filling
}

// noteRegions starts the load of newly created regions.
func (m *Mesh) noteRegions() {
	m.supervisor.noting.Lock()
	defer m.supervisor.noting.Unlock()
	timeout := usualTimeout
	var ordered []string
	for _, r := range m.c.Regions() {
		acks := sessionAcks(r)
		if acks != cache.NoAcks {
			m.hasSessions.Store(true)
		}
		if isOrderedRegion(r) {
			ordered = append(ordered, r.Name())
		}
		if acks == cache.LinkedAcks || isOrderedRegion(r) {
			m.hasLinked.Store(true)
			timeout = max(timeout, r.(SessionRegion).AckTimeout())
		}
	}
	m.ackTimeout.Store(int64(timeout))
	m.orderedNames.Store(&ordered)
	m.supervisor.unloaded.Store(true)
	m.supervisor.wake()
}

// restartLoads closes all gates until the regions have been compared again.
func (m *Mesh) restartLoads() {
	s := &m.supervisor
	s.mu.Lock()
	defer s.mu.Unlock()
	s.since = time.Now()
	s.filled.Store(nil)
	s.orderLoaded = false
	for _, d := range s.loads {
		d.gate.until.Store(0)
		d.stage, d.since, d.incomplete = filling, s.since, ""
		d.donor, d.donorLost, d.copied = nil, time.Time{}, time.Time{}
	}
	s.unloaded.Store(true)
	s.wake()
}

// noteDonor records a peer with elements of a region, and reports whether they are still needed.
func (m *Mesh) noteDonor(region string, p *Member) (needed bool) {
	if r := m.Held(region); r == nil || r.Digest() == nil {
		return false
	}
	m.supervisor.mu.Lock()
	defer m.supervisor.mu.Unlock()
	d := m.loadOf(region)
	if d.stage != filling || !d.copied.IsZero() {
		return false
	}
	d.donor, d.donorLost = p, time.Time{}
	return true
}

// advanceLoads reports whether a region is not loaded yet. It is called with supervisor.mu.
func (m *Mesh) advanceLoads(now time.Time) (loading bool) {
	if !m.c.Receive || !m.supervisor.unloaded.Swap(false) {
		return false
	}
	for _, r := range m.c.Regions() {
		if r.Digest() != nil && m.advanceLoad(r, now) != "" {
			loading = true
		}
	}
	if loading {
		m.supervisor.unloaded.Store(true)
	}
	return loading
}

// advanceLoad returns why a region is not loaded, or "". It is called with supervisor.mu.
func (m *Mesh) advanceLoad(r Region, now time.Time) string {
	s, d := &m.supervisor, m.loadOf(r.Name())
	if d.stage == filling {
		why := m.lacks(r.Name(), d, now)
		if why != "" {
			return why
		}
		d.stage = filled
		s.filled.Store(new(append(slices.Clip(s.filledRegions()), r)))
		m.ask(now, now)
		m.pokeSyncs()
	}
	if d.stage == filled {
		name := m.unconfirmed(now)
		if name != "" && !mutant.Off(mutant.LoadedNodeAsksPeers) {
			return "catching up with " + name
		}
		d.stage = loaded
		d.gate.until.Store(s.until)
		s.wake() // the review wakes the callers that wait for the gate
	}
	return ""
}

// lacks returns what a region is waiting for, or "". Once it has been compared with one full
// copy, other peers get only settleTime, so that a sick one does not hold it back. A member whose
// port refuses connections has ended or does not listen yet, and has nothing to send.
func (m *Mesh) lacks(region string, d *load, now time.Time) string {
	if percent, donors, ok := m.bootstraps.percent(region); ok {
		return fmt.Sprintf("filling %d %%, by %d peers", percent, donors)
	}
	donated := func(p *Member) bool { return p.donated(region) }
	if d.copied.IsZero() && slices.ContainsFunc(m.roster.All(), donated) {
		d.copied = now
	}
	for _, p := range m.roster.Linked() {
		if p.owes(region, d, now) {
			return "comparing with " + p.Name()
		}
	}
	if why := m.awaitsFiles(region, now); why != "" {
		return why
	}
	age := now.Sub(m.supervisor.since)
	patient := age < readyPatience && (d.copied.IsZero() || now.Sub(m.lastHope(region, d)) < settleTime)
	if patient {
		if name := m.expected(region, age); name != "" {
			return "no link yet with " + name
		}
	}
	switch {
	case !d.copied.IsZero():
		return ""
	case d.donor != nil:
		return m.awaitDonor(region, d, now)
	case age < m.c.Settle:
		return "looking for peers"
	}
	return ""
}

// lastHope returns when a region got its first full copy, or when soon after that a comparison
// with another broke off: that peer may have newer changes, and its link is likely to be back.
func (m *Mesh) lastHope(region string, d *load) time.Time {
	last := d.copied
	for _, p := range m.roster.All() {
		p.mu.Lock()
		owes := !p.left && p.hasCopyLocked(region) && p.rounds.regions[region] == 0
		if owes && p.lostAt.After(last) && p.lostAt.Sub(d.copied) < m.c.LinkTimeout {
			last = p.lostAt
		}
		p.mu.Unlock()
	}
	return last
}

// expected names a member that discovery knows and that may have a region, but has no link.
func (m *Mesh) expected(region string, age time.Duration) string {
	unidentified := ""
	if m.c.Unidentified != nil && !mutant.Off(mutant.LoadAwaitsSilentAddress) {
		unidentified = m.c.Unidentified() // first, as an address moves from there to the directory
	}
	for _, p := range m.c.Directory.Peers() {
		switch {
		case p.ID == m.ID(), p.Stale, p.ID != 0 && !p.Receive, p.ID == 0 && len(p.Addrs) == 0, m.roster.HasLink(p.ID):
		case m.knownWithout(p.ID, region):
		case age >= settleTime && m.refusesDials(p):
		default:
			return m.called(key(p))
		}
	}
	return unidentified
}

// knownWithout reports whether a member did not have a region when its link ended. So a region
// that is first used during a partition serves on both sides, as the others do.
func (m *Mesh) knownWithout(member cache.NodeID, region string) bool {
	p := m.roster.Find(member)
	if p == nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.known.ID != 0 && !p.shares[region].Replicated()
}

// refusesDials reports whether a member's process has ended, or does not listen yet.
func (m *Mesh) refusesDials(p Peer) bool {
	return len(p.Addrs) > 0 && m.dialledSinceLink(p) && m.absent(&trace{identity: identity{ID: id(p.ID)}, addrs: p.Addrs}, "")
}

// dialledSinceLink reports whether the answers from a member's addresses are newer than its last
// link. If the member has dialled that link, they may be from before its start.
func (m *Mesh) dialledSinceLink(member Peer) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.roster.Find(member.ID)
	if p == nil || mutant.Off(mutant.RefusalIsNewerThanLink) {
		return true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	older := func(addr string) bool { return m.answers[addr].at.Before(p.lostAt) }
	return p.active == nil && !slices.ContainsFunc(member.Addrs, older)
}

// awaitDonor returns why a region waits for a full copy that it has lost, or "" once it gives up.
// A process that has ended gets the time for a restart, as it may have the region on disk.
func (m *Mesh) awaitDonor(region string, d *load, now time.Time) string {
	d.donorLost = cmp.Or(d.donorLost, now)
	patience := m.c.LinkTimeout
	if member, known := m.c.Directory.Peer(d.donor.id); known && !m.refusesDials(member) {
		patience = readyPatience
	}
	why := "the copy from " + d.donor.Name() + " broke off, and no other peer has a full one"
	if now.Sub(d.donorLost) < patience {
		return why
	}
	d.incomplete = why
	m.c.Logger.Error("a region is incomplete, and serves what it has", "region", region, "because", why)
	return ""
}

// donated reports whether a region has been compared with a full copy at the peer.
func (p *Member) donated(region string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.hasCopyLocked(region) && p.rounds.regions[region] >= max(1, p.health.loaded[region])
}

// owes reports whether a peer that has a region is still to be compared with, and is making
// progress.
func (p *Member) owes(region string, d *load, now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.active
	if l == nil || !l.peerHello.Receive || !p.shares[region].Replicated() || p.isComparedLocked(region) {
		return false
	}
	heard := l.syncHeard.Load()
	if !d.copied.IsZero() {
		return now.Sub(time.Unix(0, max(heard, d.copied.UnixNano()))) < settleTime
	}
	return now.Sub(time.Unix(0, max(heard, l.since.UnixNano(), d.since.UnixNano()))) < readyPatience
}

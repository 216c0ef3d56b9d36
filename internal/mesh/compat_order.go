// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"fmt"
	"slices"
	"time"

	"lateral/cache"
)

// Beside c582e3b the changes of ordered regions travel in the mesh's log. This is what the Layer then needs.

// Progress says how far this node and a member have read each other's logs.
type Progress struct {
	Received uint64 // the last change of its log that has arrived or was skipped
	Intact   uint64 // the same, but not beyond a gap that no comparison has repaired yet
	Gaps     uint64 // how often changes were skipped

	Awaited bool   // it may answer reads of ordered regions
	Acked   uint64 // the last change of this node's log up to which it has all
}

// manyChanges is a backlog for which a peer may take longer than the timeout, as long as it advances.
const manyChanges = 4096

// Overdue applies the rules of Acks=linked (exclude.go) to a write of an ordered region.
func (s *Supervisor) Overdue(change uint64, waited time.Duration, late []*Member) {
	timeout := time.Duration(s.ackTimeout.Load())
	var stuck []*Member
	for _, p := range late {
		busy := p.worksOff(timeout)
		if !busy || waited >= SyncPatience {
			stuck = append(stuck, p)
		}
	}
	patient := waited < s.c.LinkTimeout
	if waited < timeout || (patient && s.pausedWithin(timeout)) {
		return
	}
	hasIt := func(p *Member) bool {
		progress := p.Progress()
		return progress.Awaited && progress.Acked >= change
	}
	if patient && unpausedHosts(stuck).several() && !slices.ContainsFunc(s.roster.Linked(), hasIt) {
		s.isolate(change)
		return
	}
	for _, p := range stuck {
		p.exclude(fmt.Sprintf("it has not acknowledged a write within %v", timeout), timeout)
	}
}

// A backlog is the last sample of a peer that a write waits for.
type backlog struct {
	acked, fragments uint64
	advanced         time.Time // when it last worked off many changes or a large value
}

// worksOff reports whether the peer is late because it has much to read, and gets on with that.
func (p *Member) worksOff(timeout time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.active == nil {
		return false
	}
	b, acked, fragments := &p.backlog, p.acked.Load(), p.active.fragmentsOut.Load()
	if fragments != b.fragments || (acked != b.acked && p.m.Logged()-acked >= manyChanges) {
		b.advanced = time.Now()
	}
	b.acked, b.fragments = acked, fragments
	return time.Since(b.advanced) < 2*timeout // a large value is applied after its last fragment
}

// Progress returns the present one.
func (p *Member) Progress() Progress {
	p.mu.Lock()
	defer p.mu.Unlock()
	received := p.received.Load()
	progress := Progress{Received: received, Intact: received, Gaps: p.gap.count, Acked: p.acked.Load()}
	if !p.isIntactLocked() {
		progress.Intact = p.gap.after
	}
	if p.healed < p.lost.to {
		progress.Acked = min(progress.Acked, max(p.lost.from, p.healed, 1)-1)
	}
	progress.Awaited = slices.ContainsFunc(p.m.supervisor.OrderedRegions(), p.hasCopyLocked) && !p.holdsClientsLocked()
	return progress
}

// holdsClientsLocked reports whether writes may go on without a peer. Unlike with Acks=linked, they wait
// until it has confirmed its exclusion, or for the time that SetLayer was given.
func (p *Member) holdsClientsLocked() bool {
	if p.known.Version < HealthVersion { // it cannot be excluded, and has no single order anyway
		return true
	}
	if !p.skipsLocked() {
		return false
	}
	x, theirs := &p.health.exclusion, &p.health.in
	confirmed := theirs.Pong >= x.news && !theirs.Overruled
	return confirmed || time.Since(x.began) >= p.m.supervisor.confirmTime
}

// noteRulingLocked has this node catch up when it rejects an exclusion that it has obeyed: the peer has
// answered writes without it meanwhile. It is called with supervisor.mu.
func (p *Member) noteRulingLocked() {
	h, s := &p.health, &p.m.supervisor
	excluded := h.in.Excluded != ""
	rejects := h.obeyed && excluded && h.ruling != obey
	h.obeyed = excluded && h.ruling == obey
	if rejects && isLayer(p.m.layer) {
		s.asked++
		h.catchUp = s.asked
	}
}

// Ended reports whether its process is known to have ended, or has said goodbye.
func (p *Member) Ended() bool {
	if p.m.frontier.Ended(p.id) {
		return true
	}
	member, known := p.m.c.Directory.Peer(p.id)
	return known && p.Link() == nil && p.m.dialer.RefusesDials(member)
}

// noteConnected records the progress of a dial. member is 0 if that is not known.
func (m *Mesh) noteConnected(member cache.NodeID, at time.Time) {
	if !isLayer(m.layer) || member == 0 {
		return
	}
	p := m.roster.ensure(member)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reached = at
}

// Reached returns when a dial to it last connected, or the zero time if no link has come of that.
func (p *Member) Reached() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.reached
}

// Compare starts a comparison of all regions. done reports whether that is complete.
func (p *Member) Compare() (done func() bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	round := p.rounds.ask()
	if p.active != nil {
		p.active.pokeSync()
	}
	return func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.rounds.done >= round
	}
}

// CompareIfUnlinked reports whether the member has no link. Its next one then starts a comparison.
func (p *Member) CompareIfUnlinked() (unlinked bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.active == nil {
		p.rounds.ask()
	}
	return p.active == nil
}

// ApplyRelayed passes records of a third member's log to its Stream, as if they had come by its own link.
// It ignores them if that member has a link, or if they would leave a hole.
func (l *Link) ApplyRelayed(id cache.NodeID, names []string, first uint64, records string) error {
	p := l.m.roster.Find(id)
	if p == nil || p.Link() != nil || first == 0 || first > p.received.Load()+1 {
		return nil
	}
	p.mu.Lock()
	substitute := &Link{m: l.m, conn: l.conn, peer: p, peerHello: p.known}
	p.rounds.ask() // should it come back: a placeholder stands for a change that only this link's peer has
	p.mu.Unlock()
	for _, name := range p.stream.LearnNames(names) {
		substitute.regions = append(substitute.regions, boundRegion{name: name})
	}
	defer l.m.layer.Advanced()
	defer l.m.repairs.Follow(p)
	return substitute.applyRecords(first, records)
}

// lockedOut is why a host of c582e3b gets no data from hosts that have views.
const lockedOut = "its release is too old for this cluster, which has a list of hosts; upgrade it"

// isLockedOutLocked reports whether the peer has ordered regions that nothing keeps current.
func (p *Member) isLockedOutLocked() bool {
	return p.known.Layer != nil && !p.known.hasViews() && p.m.supervisor.released.Load()
}

// lockOutLocked makes such a peer hold its clients back, by an exclusion that it cannot overrule.
func (p *Member) lockOutLocked(r *report) {
	if p.isLockedOutLocked() {
		r.Excluded, r.Others = lockedOut, maxMembers
	}
}

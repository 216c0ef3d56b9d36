// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/base/textfmt"
)

// Package repair runs the rounds. They are counted here, because acknowledgements, health and the
// handover depend on what they have made up for.

// SyncTimeout is how long a peer may take for a step of a sync, or of another large transfer.
const SyncTimeout = 30 * time.Second

// A round compares all replicated regions with a peer, one after the other. It is complete
// when every region of this node that was replicated at its start has been compared, the
// differences are merged here, and the peer has confirmed that it has merged what it lacked.
// Then
//
//   - this node holds everything of these regions that the peer held when the round began here,
//     or something newer; and
//   - the peer holds everything that this node held then, or something newer.
//
// A round that is interrupted, because the link ends or the peer does not answer for
// SyncTimeout, is repeated as soon as there is a link again. A side starts no round while one
// of the other side is making progress, since that one already merges most of the differences.
// If two rounds cross, the one of the smaller id continues, and the other is repeated after
// it.
//
// A region that is created during a round or later is not covered by it; RegionsChanged
// requests another round. If one of the two sides does not receive, nothing is shared, and a
// round is complete at once without a frame.
//
// rounds counts the rounds with a peer over all its links.
type syncRounds struct {
	begun, done uint64            // numbers of the last round started here, and of the last complete one
	asked       uint64            // a round of at least this number is wanted
	regions     map[string]uint64 // regions of the last complete round → its number

	// through is the position in the peer's log covered by the peer's own last complete round:
	// this node holds everything that the peer held when that was the next number of its log.
	through uint64
}

// request schedules a round that begins after this call and returns the lowest number that it may
// have.
func (r *syncRounds) request() uint64 {
	r.asked = r.begun + 1
	return r.asked
}

// requestAtLinkStart schedules a round at the start of a link, if a requested one is not complete or there
// has never been one. In the latter case it leaves the request to the peer's replay or gap if
// one is announced.
func (r *syncRounds) requestAtLinkStart(announced bool) {
	if r.asked > r.done || (r.done == 0 && !announced) {
		r.request()
	}
}

// RequestRound schedules a round that begins after this call, even if another is under way, and
// returns the lowest number that it may have.
func (l *Link) RequestRound() uint64 {
	l.peer.mu.Lock()
	n := l.peer.rounds.request()
	l.peer.mu.Unlock()
	sleep.Wake(l.syncPoke)
	return n
}

// SyncWakeups signals that a round was requested, or that one that waits may be able to go on.
func (l *Link) SyncWakeups() <-chan struct{} { return l.syncPoke }

// WakeSyncs makes every link check whether its sync can continue.
func (r *MemberList) WakeSyncs() {
	for _, l := range r.Links() {
		sleep.Wake(l.syncPoke)
	}
}

// syncSurvivors starts a sync with every remaining peer after one has gone that could not hand
// over everything: some of them may have its last changes and others not. Each node does so
// when it notices, after it has read all that arrived on the link; so of any two nodes, the
// later one compares what both have.
func (m *Mesh) syncSurvivors(lost *Link) {
	if !m.c.Receive || m.isClosing() {
		return
	}
	for _, l := range m.memberList.Links() {
		if l.peer != lost.peer {
			l.RequestRound()
		}
	}
}

// ResumeRounds repeats what the previous link left incomplete. With a peer that was never met, a round
// must begin after its replay or gap, so these request it.
func (l *Link) ResumeRounds() {
	p := l.peer
	p.mu.Lock()
	p.rounds.requestAtLinkStart(!p.met.Load() && l.m.c.Receive && l.Receives())
	if p.flappingLocked() {
		p.rounds.request() // to prove the link
	}
	p.mu.Unlock()
	sleep.Wake(l.syncPoke)
}

// BeginRound counts a round as begun if one is due. lost is MemberState.Lost at that moment.
func (p *Member) BeginRound() (n, lost uint64, due bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	due = p.rounds.asked > p.rounds.begun
	if due {
		p.rounds.begun++
	}
	return p.rounds.begun, p.lost.to, due
}

// CompleteRound records a complete round and wakes the goroutines that wait for it.
func (p *Member) CompleteRound(n, lost uint64, regions []Region) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.healed = max(p.healed, lost)
	p.rounds.done = n
	p.rounds.regions = make(map[string]uint64, len(regions))
	for _, r := range regions {
		p.rounds.regions[r.Name()] = n
	}
	p.notifyLocked()
}

// CompletePeerRound records a complete round of the member, at whose beginning next was the end of its log.
func (p *Member) CompletePeerRound(next, lost uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rounds.through = next
	p.healed = max(p.healed, lost)
	p.notifyLocked()
}

// VoidRounds forgets the complete rounds of both sides, and requests another.
func (p *Member) VoidRounds() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rounds.regions, p.rounds.through = nil, 0
	p.rounds.request()
}

// AwaitRound requests a round, and waits until that has compared a region.
func (l *Link) AwaitRound(ctx context.Context, region string) error {
	p, n := l.peer, l.RequestRound()
	compared := false
	inTime := p.await(ctx, func() bool {
		compared = p.rounds.regions[region] >= n
		return compared || p.active != l
	})
	switch {
	case !inTime:
		return ctx.Err()
	case !compared:
		return ProtocolErrorf("the link with %s ended in a sync", textfmt.Host(p.Name()))
	}
	return nil
}

// Compared is called when a round of either side is complete.
func (l *Link) Compared() {
	l.proven.Store(true)
	l.m.ackNotifier.Wake()
	l.m.supervisor.wake()
}

// SyncedRegion returns the number of the last complete round if it compared this region,
// otherwise 0.
func (p *Member) SyncedRegion(name string) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.rounds.regions[name]
}

// Donated reports whether a region has been compared with a full copy at the peer.
func (p *Member) Donated(region string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.hasCopyLocked(region) && p.rounds.regions[region] >= max(1, p.health.loaded[region])
}

// Compare asks for a round with the member, which begins now or with its next link.
func (p *Member) Compare() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rounds.request()
	if p.active != nil {
		sleep.Wake(p.active.syncPoke)
	}
}

// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
)

// Name returns host/service.endpoint.
func (p *Member) Name() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return fmt.Sprintf("%.64s/%.64s.%.64s", p.lastHello.Host, p.lastHello.Service, p.lastHello.Endpoint)
}

// wasLinked reports whether this node has ever had a link with the member.
func (p *Member) wasLinked() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lastHello.ID != 0
}

// leftSilently reports whether the member was linked and never said goodbye. It marks the member as
// having left, so it returns true only once.
func (p *Member) leftSilently() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.left || p.lastHello.ID == 0 {
		return false
	}
	p.left = true
	return true
}

// WaitHolds waits until the peer has all of this node's changes up to number last. Changes that
// were dropped from the log must have been delivered by a sync round. It returns an error if the
// peer is not linked, or if ctx is done first.
func (p *Member) WaitHolds(ctx context.Context, last uint64) error {
	var l *Link
	inTime := p.await(ctx, func() bool {
		l = p.active
		holds := p.acked.Load() >= last && p.lost.to <= p.healed
		return l == nil || !l.peerHello.Receive || holds
	})
	switch {
	case !inTime:
		return fmt.Errorf("%s has acknowledged %d of %d changes of %s in time", textfmt.Host(p.Name()), p.acked.Load(), last, textfmt.Host(p.m.Name()))
	case l == nil:
		return fmt.Errorf("%s is no longer linked with %s", textfmt.Host(p.Name()), textfmt.Host(p.m.Name()))
	}
	return nil
}

// highestAckedLocked returns the highest change of this node's log that any peer has acknowledged.
func (m *Mesh) highestAckedLocked() uint64 {
	most := m.ackedByDropped
	for _, p := range m.memberList.All() {
		most = max(most, p.acked.Load())
	}
	return most
}

// Name returns the name of this endpoint as shown to people.
func (m *Mesh) Name() string { return m.self.name() }

// knownName returns the member's name, or "" if it has never been linked.
func (p *Member) knownName() string {
	p.mu.Lock()
	known := p.lastHello.ID != 0
	p.mu.Unlock()
	if !known {
		return ""
	}
	return p.Name()
}

// closeAll says goodbye on every link, and waits until all links have closed, which takes at most
// twice goawayTimeout.
//
// While the application has a key locked for an update, the goodbye does not set Leaving, because
// the data behind the key may still change. Peers then treat this node as crashed, and do not serve
// strict regions until a new process replaces it.
func (m *Mesh) closeAll() {
	var links []*Link
	ended := m.endedIDs()
	for _, l := range m.memberList.Links() {
		g := m.goodbye(l.peer, &l.peerHello)
		g.Ended = ended
		m.On.Goodbye.emit(Goodbye{Link: l, Messages: &g.Messages})
		l.goaway(g)
		links = append(links, l)
	}
	for _, l := range links {
		<-l.done
	}
}

// goodbye returns the goaway frame that tells a peer that this node is leaving. The frame also says
// whether the peer has left any changes unacknowledged.
func (m *Mesh) goodbye(p *Member, h *hello) goaway {
	return goaway{Reason: shutdownReason, Leaving: !m.leases.Holding(), Exits: h.hasViews() && m.isClosing(), Unread: h.Receive && p.acked.Load() < m.Logged()}
}

// A Member holds this node's state for another endpoint. It survives reconnects.
type Member struct {
	m       *Mesh
	id      cache.NodeID
	touched time.Time    // when the record was last used; guarded by MemberList.mu
	lapsed  atomic.Bool  // absent for longer than MaxAbsence; see member_set.go
	role    atomic.Int32 // a cache.PeerRole; see member_roles.go

	// adopting is held while one link replaces another. It is a channel because its holder
	// waits for the old link to end, and synctest does not count a goroutine that waits for a
	// mutex as idle.
	adopting chan struct{}

	mu         sync.Mutex // guards what follows
	active     *Link
	lastHello  hello                     // the hello of the most recent link; zero if never linked
	row        row                       // the member's latest report of its own links
	heard      time.Time                 // when that report arrived
	changed    chan struct{}             // closed and replaced when active, acked or the completed rounds change
	left       bool                      // its last link ended with a goodbye
	exited     bool                      // the process is known to have exited; see processEnded
	lostAt     time.Time                 // when its last link ended
	lastDataAt time.Time                 // when data last arrived on that link
	dialAddr   string                    // where the member can be dialled, according to its last link
	shares     map[string]coherence.Mode // the member's regions and their modes
	// lost is the range of our log that was skipped for the member, or replayed without its values.
	// If that happened more than once, the range spans all occurrences.
	lost    changeRange
	healed  uint64     // sync rounds have delivered the skipped changes before this number
	rounds  syncRounds // sync rounds with the member
	gap     gapRecord
	reached time.Time // when a dial last connected; zero if the exchange of hellos then failed

	states []any // see PerMember
	// brokenLinks counts the consecutive links that broke without having proven to work; see Link.isProven.
	brokenLinks int
	brokenAt    time.Time // when a link last ended without a goaway
	// applying is held while the member's log is applied, since two links may overlap; taken before
	// all other locks.
	applying sync.Mutex
	latency  latencyStats // how long changes take to reach the member

	ended        atomic.Bool   // the directory has been told that the process has exited
	replaced     atomic.Bool   // the member's replacement by a successor has been logged
	met          atomic.Bool   // this node has read the member's log before
	received     atomic.Uint64 // number of the last change of the member's log that was applied here
	written      atomic.Uint64 // version time of the newest change applied in log order
	writtenAhead atomic.Uint64 // version time of the last change applied from a priority frame
	// replayed is the first change of the member's log after its replay, or 0. Earlier changes
	// deliver only removals; see Writer.replay.
	replayed atomic.Uint64
	acked    atomic.Uint64 // number of the last change of our log that the member has acknowledged
	skew     atomic.Int64  // the member's clock minus ours, in ns, accurate to half a round trip
}

// ID returns the id of the member's endpoint.
func (p *Member) ID() cache.NodeID { return p.id }

// Link returns the member's link, or nil.
func (p *Member) Link() *Link {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.active
}

// A changeRange is the half-open range [from, to) of change numbers.
type changeRange struct{ from, to uint64 }

// recordSentGap records that the changes in [from, to) were skipped for the peer. The peer's
// cumulative acknowledgements will cover these changes, although it never received them.
func (p *Member) recordSentGap(from, to uint64) {
	p.mu.Lock()
	if p.lost.to == 0 {
		p.lost.from = from
	}
	p.lost.to = to
	p.mu.Unlock()
}

// lostTo returns the number of the first change after the last range that was skipped for the peer,
// or 0 if none was skipped.
func (p *Member) lostTo() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lost.to
}

// HasApplied reports whether the peer has applied a change of this node's log. A change that
// was skipped for the peer counts only once a sync round has delivered it. To be safe, changes
// between two skipped ranges are treated as skipped too.
func (p *Member) HasApplied(change uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	skipped := p.lost.from <= change && change < p.lost.to
	synced := p.m.c.Receive && change < p.healed
	return p.acked.Load() >= change && (!skipped || synced)
}

// HasCaughtUp reports whether the peer is linked and has acknowledged the log up to the given change,
// either in order or through priority frames. If changes were skipped for the peer, a sync round must
// also have delivered them.
func (p *Member) HasCaughtUp(change uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.active == nil || p.m.c.Receive && p.healed < p.lost.to {
		return false
	}
	return p.acked.Load() >= change || p.active.HasAhead(change)
}

func (p *Member) notifyLocked() {
	close(p.changed)
	p.changed = make(chan struct{})
}

// ack records the last change that the peer has applied.
func (p *Member) ack(seq uint64) {
	for {
		old := p.acked.Load()
		if seq <= old {
			return
		}
		if p.acked.CompareAndSwap(old, seq) {
			p.recordAckLatency(old, seq)
			break
		}
	}
	p.mu.Lock()
	p.notifyLocked()
	p.mu.Unlock()
	p.wakeAckWaiters()
}

// wakeAckWaiters wakes the goroutines that wait for the peer's acknowledgements.
func (p *Member) wakeAckWaiters() {
	p.m.ackNotifier.Wake()
	p.m.On.Acked.emit(p)
}

// await waits until condition returns true, and returns false if ctx is done first. condition is
// called with p.mu held: once immediately, and again whenever the member's link, acknowledgements
// or completed sync rounds change.
func (p *Member) await(ctx context.Context, condition func() bool) bool {
	for {
		p.mu.Lock()
		news, holds := p.changed, condition()
		p.mu.Unlock()
		if holds {
			return true
		}
		select {
		case <-news:
		case <-ctx.Done():
			return false
		}
	}
}

// waitAcked waits until the peer has acknowledged a change, its link is gone or
// ctx ends.
func (p *Member) waitAcked(ctx context.Context, seq uint64) {
	p.await(ctx, func() bool { return p.acked.Load() >= seq || p.active == nil || !p.active.peerHello.Receive })
}

// waitGone waits until the peer has no link.
func (p *Member) waitGone(ctx context.Context) {
	p.await(ctx, func() bool { return p.active == nil })
}

// Acked returns the last change of this node's log that the member has acknowledged.
func (p *Member) Acked() uint64 { return p.acked.Load() }

// Skew returns the member's clock minus this node's.
func (p *Member) Skew() time.Duration { return time.Duration(p.skew.Load()) }

// Mode returns the mode of a region at the member, or "" if it does not have it.
func (p *Member) Mode(region string) coherence.Mode {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.shares[region]
}

// HasMode reports whether the member has a region whose mode satisfies match.
func (p *Member) HasMode(match func(coherence.Mode) bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, mode := range p.shares {
		if match(mode) {
			return true
		}
	}
	return false
}

// IsWithout reports whether the member is known not to replicate a region.
func (p *Member) IsWithout(region string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.shares != nil && !p.replicatesLocked(region)
}

// Reaches reports whether the member has reported a link with the given other member.
func (p *Member) Reaches(other cache.NodeID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, up := p.row.up[other]
	return up
}

// Node returns the member's node ID, which identifies it as the writer in stamps.
func (p *Member) Node() cache.NodeID {
	p.mu.Lock()
	defer p.mu.Unlock()
	return cache.NodeID(p.lastHello.Node)
}

// Barrier waits until every linked peer has applied and acknowledged everything written on this
// node before the call. It returns an error if ctx is done first. For changes that were dropped
// from the log before a peer read them, it waits for the sync that delivers their values. It does
// not wait for peers without a link; Status reports whether the mesh is complete.
func (m *Mesh) Barrier(ctx context.Context) error {
	last := m.Logged()
	for _, p := range m.memberList.Linked() {
		if err := p.WaitHolds(ctx, last); err != nil && ctx.Err() != nil {
			return fmt.Errorf("%w: %w", err, ctx.Err())
		}
	}
	return nil
}

// A Notifier wakes the goroutines that wait for acknowledgements. Without subscribers, Wake costs
// only one atomic load.
type Notifier struct {
	waiting atomic.Int64
	mu      sync.Mutex    // guards news
	news    chan struct{} // closed and replaced when a peer has acknowledged more, or a link came or went
}

// Wake wakes the subscribers.
func (a *Notifier) Wake() {
	if a.waiting.Load() == 0 {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.news != nil {
		close(a.news)
		a.news = nil
	}
}

// Next returns a channel that the next Wake closes.
func (a *Notifier) Next() <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.news == nil {
		a.news = make(chan struct{})
	}
	return a.news
}

// Subscribe registers a waiter. It must be called before Next, because Wake does nothing without
// subscribers.
func (a *Notifier) Subscribe() { a.waiting.Add(1) }

// Unsubscribe undoes Subscribe.
func (a *Notifier) Unsubscribe() { a.waiting.Add(-1) }

// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
)

// Name returns host/service.endpoint.
func (p *Member) Name() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return fmt.Sprintf("%.64s/%.64s.%.64s", p.lastHello.Host, p.lastHello.Service, p.lastHello.Endpoint)
}

// wasLinked reports whether there ever was a link with a peer.
func (p *Member) wasLinked() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lastHello.ID != 0
}

// leftSilently reports, once per peer, that it had a link and did not say goodbye.
func (p *Member) leftSilently() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.left || p.lastHello.ID == 0 {
		return false
	}
	p.left = true
	return true
}

// WaitHolds waits until a peer has all changes up to last, from the log, or, for changes that
// fell off it, from a later round of syncs.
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

// highestAckedLocked returns the last change of this node that some peer has acknowledged.
func (m *Mesh) highestAckedLocked() uint64 {
	most := m.ackedByDropped
	for _, p := range m.memberList.All() {
		most = max(most, p.acked.Load())
	}
	return most
}

// Name returns the name of this endpoint as shown to people.
func (m *Mesh) Name() string { return m.c.name() }

func (c *Config) name() string { return c.Host + "/" + c.Service + "." + c.Endpoint }

// knownName returns name, or "" if the peer has never been linked.
func (p *Member) knownName() string {
	p.mu.Lock()
	known := p.lastHello.ID != 0
	p.mu.Unlock()
	if !known {
		return ""
	}
	return p.Name()
}

// closeAll says goodbye on every link and waits until all have ended, at most twice
// goawayTimeout. While a key is locked, the goodbye does not say that the node leaves: the
// key's source may still change, and peers that take this node for dead do not serve strict
// regions until its successor is there.
func (m *Mesh) closeAll() {
	var links []*Link
	ended := m.endedIDs()
	for _, l := range m.memberList.Links() {
		g := m.goodbye(l.peer, &l.peerHello)
		if l.peerHello.Version >= endedVersion {
			g.Ended = ended
		}
		l.goaway(g)
		links = append(links, l)
	}
	for _, l := range links {
		<-l.done
	}
}

// goodbye returns the goodbye for a peer; it also says whether there are changes that the peer
// has not acknowledged.
func (m *Mesh) goodbye(p *Member, h *hello) goaway {
	return goaway{Reason: shutdownReason, Leaving: !m.leases.Holding(), Exits: h.hasViews() && m.isClosing(), Unread: h.Receive && p.acked.Load() < m.Logged()}
}

// A Member is the record of another endpoint, independent of any one link.
type Member struct {
	m       *Mesh
	id      cache.NodeID
	touched time.Time    // last looked up; guarded by Roster.mu
	lapsed  atomic.Bool  // see lapse.go
	role    atomic.Int32 // see roles.go

	// adopting is held while one link replaces another. It is a channel because its holder
	// waits for the old link to end, and synctest does not count a goroutine that waits for a
	// mutex as idle.
	adopting chan struct{}

	mu        sync.Mutex // guards what follows
	active    *Link
	lastHello hello                     // its last hello
	row       row                       // its latest row
	heard     time.Time                 // when the row arrived
	changed   chan struct{}             // closed and replaced when active or acked changes
	left      bool                      // its last link ended with a goodbye
	exited    bool                      // see processEnded
	lostAt    time.Time                 // when its last link ended
	dialAddr  string                    // address at which it could be dialled by its last link
	shares    map[string]coherence.Mode // regions that it has → mode
	lost      changeRange               // changes of our log that were replaced by a gap
	healed    uint64                    // the end of lost up to which a complete round of syncs has recovered the changes
	rounds    syncRounds                // of syncs
	health    peerHealth
	gap       gapRecord
	reached   time.Time // when a dial last connected; zero if its hellos have failed

	states   []any        // see PerMember
	applying sync.Mutex   // held while its log is applied, since two links may overlap; it comes before all other locks
	latency  latencyStats // how long changes take to reach it

	watched      atomic.Bool   // the supervisor waits for its acknowledgements
	ended        atomic.Bool   // discovery is notified that its process has ended
	replaced     atomic.Bool   // its successor has been logged
	met          atomic.Bool   // this node has followed its log
	received     atomic.Uint64 // last change of its log that was applied here
	written      atomic.Uint64 // time of the newest change of its log that was applied in its place
	writtenAhead atomic.Uint64 // the same of priority frames
	replayed     atomic.Uint64 // up to where its log was replayed for removals only
	acked        atomic.Uint64 // last change of our log that it acknowledged
	skew         atomic.Int64  // its clock minus ours, ns, to within half a round trip
}

// ID returns the id of the member's endpoint.
func (p *Member) ID() cache.NodeID { return p.id }

// Link returns the member's link, or nil.
func (p *Member) Link() *Link {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.active
}

// legacyCount returns 1 for a link whose peer is older than collectionVersion, otherwise 0.
func (l *Link) legacyCount() int64 {
	if l != nil && l.peerHello.Version < collectionVersion {
		return 1
	}
	return 0
}

// A changeRange is the changes numbered from one up to but not including another.
type changeRange struct{ from, to uint64 }

// recordSentGap records a gap in what the peer is sent. Its cumulative acknowledgements also cover
// these changes, which it never received.
func (p *Member) recordSentGap(from, to uint64) {
	p.mu.Lock()
	if p.lost.to == 0 {
		p.lost.from = from
	}
	p.lost.to = to
	p.mu.Unlock()
}

// lostTo returns the first change after the last gap, or 0.
func (p *Member) lostTo() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lost.to
}

// hasAppliedLocked reports whether the peer has applied a change. For changes between two gaps it
// returns false until a sync has followed, which is safe.
func (p *Member) hasAppliedLocked(change uint64) bool {
	skipped := p.lost.from <= change && change < p.lost.to
	synced := p.m.c.Receive && change < p.healed
	return p.acked.Load() >= change && (!skipped || synced)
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

// wakeAckWaiters wakes the goroutines that wait for the peer to have more.
func (p *Member) wakeAckWaiters() {
	p.m.ackNotifier.Wake()
	if p.watched.Load() {
		p.m.supervisor.wake()
	}
}

// await waits until a condition holds, and returns false if ctx ends first. The condition is tested under
// the member's lock: at once, and after each change of its link, its acknowledgements or its rounds.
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

// IsWithout reports whether the member is known not to replicate a region.
func (p *Member) IsWithout(region string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.shares != nil && !p.replicatesLocked(region)
}

// Reaches reports whether the member's last row has a link with another.
func (p *Member) Reaches(other cache.NodeID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, up := p.row.up[other]
	return up
}

// Node returns the writer of its versions.
func (p *Member) Node() cache.NodeID {
	p.mu.Lock()
	defer p.mu.Unlock()
	return cache.NodeID(p.lastHello.Node)
}

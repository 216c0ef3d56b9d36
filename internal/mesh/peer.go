// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/coherence"
	"lateral/internal/mutant"
)

// linked returns the peers with a link.
func (m *Mesh) linked() []*peer {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := make([]*peer, 0, len(m.peers))
	for _, p := range m.peers {
		if p.link() != nil {
			out = append(out, p)
		}
	}
	return out
}

func (p *peer) name() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return fmt.Sprintf("%.64s/%.64s.%.64s", p.known.Host, p.known.Service, p.known.Endpoint)
}

// wasLinked reports whether there ever was a link with a peer.
func (p *peer) wasLinked() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.known.ID != 0
}

// leftSilently reports, once per peer, that it had a link and did not say goodbye.
func (p *peer) leftSilently() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.left || p.known.ID == 0 {
		return false
	}
	p.left = true
	return true
}

// waitHolds waits until a peer has all changes up to last, from the log, or, for changes that
// fell off it, from a later round of syncs.
func (p *peer) waitHolds(ctx context.Context, last uint64) error {
	for {
		p.mu.Lock()
		news, l, healed := p.news, p.active, p.lost.to <= p.healed
		p.mu.Unlock()
		switch {
		case l == nil:
			return fmt.Errorf("%s is no longer linked with %s", p.name(), p.m.name())
		case !l.peerHello.Receive, p.acked.Load() >= last && healed:
			return nil
		}
		select {
		case <-news:
		case <-ctx.Done():
			return fmt.Errorf("%s has acknowledged %d of %d changes of %s in time", p.name(), p.acked.Load(), last, p.m.name())
		}
	}
}

// metName returns the name of a member that this node has been linked with, otherwise "".
func (m *Mesh) metName(id cache.NodeID) string {
	m.mu.Lock()
	p := m.peers[id]
	m.mu.Unlock()
	if p == nil {
		return ""
	}
	return p.knownName()
}

// memberName returns the name of a member, or its id if the name is unknown.
func (m *Mesh) memberName(id cache.NodeID) string {
	return cmp.Or(m.metName(id), "member "+id.String())
}

func (m *Mesh) hasLink(id cache.NodeID) bool {
	m.mu.Lock()
	p := m.peers[id]
	m.mu.Unlock()
	return p != nil && p.link() != nil
}

// arrivedLocked returns the last change of this node that some peer has acknowledged.
func (m *Mesh) arrivedLocked() uint64 {
	most := m.arrived
	for _, p := range m.peers {
		most = max(most, p.acked.Load())
	}
	return most
}

// holders returns the links to the peers that replicate a region, smallest id first, and the
// number of members that do: this node, these peers, and those reported by discovery that are
// not known to do otherwise.
func (m *Mesh) holders(region string) (links []*link, of int) {
	known := map[cache.NodeID]bool{m.me(): true}
	m.mu.Lock()
	for id, p := range m.peers {
		p.mu.Lock()
		l, holds, told := p.active, p.shares[region].Replicated(), p.shares != nil
		p.mu.Unlock()
		if l != nil && l.peerHello.Receive && holds {
			links = append(links, l)
		}
		known[id] = l != nil || told && !holds
	}
	m.mu.Unlock()
	of = 1 + len(links)
	for _, p := range m.c.Directory.Peers() {
		if p.ID != 0 && !known[p.ID] && p.Receive {
			of++
		}
	}
	slices.SortFunc(links, func(a, b *link) int { return cmp.Compare(a.peer.id, b.peer.id) })
	return links, of
}

// name returns the name of this endpoint as shown to people.
func (m *Mesh) name() string { return m.c.Host + "/" + m.c.Service + "." + m.c.Endpoint }

// knownName returns name, or "" if the peer has never been linked.
func (p *peer) knownName() string {
	p.mu.Lock()
	known := p.known.ID != 0
	p.mu.Unlock()
	if !known {
		return ""
	}
	return p.name()
}

// closeAll says goodbye on every link and waits until all have ended, at most twice
// farewellTime. While a key is locked, the goodbye does not say that the node leaves: the
// key's source may still change, and peers that take this node for dead do not serve strict
// regions until its successor is there.
func (m *Mesh) closeAll() {
	var links []*link
	ended := m.endedIDs()
	for _, p := range m.linked() {
		if l := p.link(); l != nil {
			g := m.goodbye(p, &l.peerHello)
			if l.peerHello.Version >= endedVersion {
				g.Ended = ended
			}
			l.goaway(g)
			links = append(links, l)
		}
	}
	for _, l := range links {
		<-l.done
	}
}

// goodbye returns the goodbye for a peer; it also says whether there are changes that the peer
// has not acknowledged.
func (m *Mesh) goodbye(p *peer, h *hello) goaway {
	return goaway{Reason: leaving, Leaving: !m.holding(), Unread: h.Receive && p.acked.Load() < m.Logged()}
}

// A peer is the record of another endpoint, independent of any one link.
type peer struct {
	m       *Mesh
	id      cache.NodeID
	touched time.Time   // last looked up; guarded by Mesh.mu
	lapsed  atomic.Bool // see lapse.go

	// adopting is held while one link replaces another. It is a channel because its holder
	// waits for the old link to end, and synctest does not count a goroutine that waits for a
	// mutex as idle.
	adopting chan struct{}

	mu        sync.Mutex // guards what follows
	active    *link
	known     hello                     // its last hello
	row       row                       // its latest row
	heard     time.Time                 // when the row arrived
	news      chan struct{}             // closed and replaced when active or acked changes
	left      bool                      // its last link ended with a goodbye
	lostAt    time.Time                 // when its last link ended
	at        string                    // address at which it could be dialled by its last link
	shares    map[string]coherence.Mode // regions that it has → mode
	lost      span                      // changes of our log that were replaced by a gap
	healed    uint64                    // the end of lost up to which a complete round of syncs has recovered the changes
	rounds    rounds                    // of syncs
	health    peerHealth
	gap       gapRecord
	backlog   backlog
	coverages peerCoverages
	reached   time.Time // when a dial last connected; zero if its hellos have failed

	stream stream
	canary canary // how long changes take to reach it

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

func (p *peer) link() *link {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.active
}

// plain returns 1 for a link whose peer is older than collectionVersion, otherwise 0.
func (l *link) plain() int64 {
	if l != nil && l.peerHello.Version < collectionVersion {
		return 1
	}
	return 0
}

// A span is the changes numbered from one up to but not including another.
type span struct{ from, to uint64 }

// skipped records a gap in what the peer is sent. Its cumulative acknowledgements also cover
// these changes, which it never received.
func (p *peer) skipped(from, to uint64) {
	p.mu.Lock()
	if p.lost.to == 0 {
		p.lost.from = from
	}
	p.lost.to = to
	p.mu.Unlock()
}

// lostTo returns the first change after the last gap, or 0.
func (p *peer) lostTo() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lost.to
}

// hasLocked reports whether the peer has applied a change. For changes between two gaps it
// returns false until a sync has followed, which is safe.
func (p *peer) hasLocked(change uint64) bool {
	if mutant.Off(mutant.AckExcludesGap) {
		return p.acked.Load() >= change
	}
	skipped := p.lost.from <= change && change < p.lost.to
	synced := p.m.c.Receive && change < p.healed
	return p.acked.Load() >= change && (!skipped || synced)
}

func (p *peer) announceLocked() {
	close(p.news)
	p.news = make(chan struct{})
}

// ack records the last change that the peer has applied.
func (p *peer) ack(seq uint64) {
	for {
		old := p.acked.Load()
		if seq <= old {
			return
		}
		if p.acked.CompareAndSwap(old, seq) {
			p.timed(old, seq)
			break
		}
	}
	p.mu.Lock()
	p.announceLocked()
	p.mu.Unlock()
	p.advanced()
}

// advanced wakes the goroutines that wait for the peer to have more.
func (p *peer) advanced() {
	p.m.ackers.wake()
	p.m.orderAdvanced()
	if p.watched.Load() {
		p.m.supervisor.wake()
	}
}

// waitAcked waits until the peer has acknowledged a change, its link is gone or
// ctx ends.
func (p *peer) waitAcked(ctx context.Context, seq uint64) bool {
	for {
		p.mu.Lock()
		news, active := p.news, p.active
		p.mu.Unlock()
		switch {
		case p.acked.Load() >= seq:
			return true
		case active == nil || !active.peerHello.Receive:
			return false
		}
		select {
		case <-news:
		case <-ctx.Done():
			return false
		}
	}
}

// waitGone waits until the peer has no link.
func (p *peer) waitGone(ctx context.Context) {
	for l := p.link(); l != nil && ctx.Err() == nil; l = p.link() {
		p.waitNext(ctx, l)
	}
}

// waitNext waits until the peer has another link than l, or none.
func (p *peer) waitNext(ctx context.Context, l *link) {
	for {
		p.mu.Lock()
		news, active := p.news, p.active
		p.mu.Unlock()
		if active != l {
			return
		}
		select {
		case <-news:
		case <-ctx.Done():
			return
		}
	}
}

// after waits for the link that follows l, and returns nil if ctx ends first.
func (p *peer) after(ctx context.Context, l *link) *link {
	for {
		p.mu.Lock()
		news, active := p.news, p.active
		p.mu.Unlock()
		if active != nil && active != l {
			return active
		}
		select {
		case <-news:
		case <-ctx.Done():
			return nil
		}
	}
}

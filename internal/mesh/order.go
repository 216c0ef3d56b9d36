// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"fmt"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/coherence"
	"lateral/internal/mutant"
	"lateral/internal/order"
)

// The mesh as package order sees it. order_stream.go has how a primary's log is applied.

// Order returns the order of the endpoint's ordered regions, or nil without Config.Ordered.
func (m *Mesh) Order() *order.Order { return m.order }

// primarySilence is after how long a primary and a follower go on without each other: 2 s by default.
func (m *Mesh) primarySilence() time.Duration { return m.c.LinkTimeout * 2 / 5 }

func (m *Mesh) newOrder() *order.Order {
	return order.New(order.Config{
		ID:          m.ID,
		Node:        m.c.Node,
		Name:        m.Name(),
		Silence:     m.primarySilence(),
		LinkTimeout: m.c.LinkTimeout,
		Now:         m.c.Now,
		Logged:      m.Logged,
		Mark:        m.appendMark,
		Tell:        m.Tell,
		Overdue:     m.overdue,
		Lacking:     m.supervisor.wake,
		Merging:     m.c.Merging,
		Atomic:      m.c.Atomic,
		Logger:      m.c.Logger,
	})
}

func isOrderedRegion(r Region) bool { return r != nil && r.Mode() == coherence.Ordered }

// orderedRegions returns the names of those that have been created.
func (m *Mesh) orderedRegions() []string {
	if names := m.orderedNames.Load(); names != nil {
		return *names
	}
	return nil
}

// reviewFitness is called with supervisor.mu. A region that is created later does not count, as commands
// wait for its load on any member.
func (m *Mesh) reviewFitness() {
	if m.order == nil {
		return
	}
	s, names := &m.supervisor, m.orderedRegions()
	loading := func(name string) bool { return m.loadOf(name).stage != loaded }
	s.orderLoaded = s.orderLoaded || (len(names) > 0 && !slices.ContainsFunc(names, loading))
	switch {
	case !s.orderLoaded:
		m.order.SetFitness(order.Unloaded)
	case s.holding != "":
		m.order.SetFitness(order.Behind)
	case !s.stopping.IsZero():
		m.order.SetFitness(order.Stopping)
	default:
		m.order.SetFitness(order.Fit)
	}
}

// orderLacking says why the order makes this node hold its clients back, or returns "".
func (m *Mesh) orderLacking() string {
	if m.order == nil {
		return ""
	}
	return m.order.Lacking()
}

// orderAdvanced is called when the order.Progress of a peer may have changed.
func (m *Mesh) orderAdvanced() {
	if m.order != nil {
		m.order.Advanced()
	}
}

// manyChanges is a backlog for which a peer may take longer than the timeout, as long as it advances.
const manyChanges = 4096

// overdue applies the rules of Acks=linked (exclude.go) to a write of an ordered region.
func (m *Mesh) overdue(change uint64, waited time.Duration, late []order.Peer) {
	timeout := time.Duration(m.ackTimeout.Load())
	var stuck []*Member
	for _, l := range late {
		p := l.(orderPeer).Member
		busy := p.worksOff(timeout)
		if !busy || waited >= syncPatience {
			stuck = append(stuck, p)
		}
	}
	patient := waited < m.c.LinkTimeout
	if waited < timeout || (patient && m.pausedWithin(timeout)) {
		return
	}
	hasIt := func(p *Member) bool {
		progress := orderPeer{p}.Progress()
		return progress.Awaited && progress.Acked >= change
	}
	if patient && unpausedHosts(stuck).several() && !slices.ContainsFunc(m.roster.Linked(), hasIt) {
		m.isolate(change)
		return
	}
	for _, p := range stuck {
		p.exclude(fmt.Sprintf("it has not acknowledged a write within %v", timeout), timeout)
	}
}

// A backlog is the last look at a peer that a write waits for.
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

// An orderPeer is an order.Peer.
type orderPeer struct{ *Member }

func (p orderPeer) Node() cache.NodeID {
	p.mu.Lock()
	defer p.mu.Unlock()
	return cache.NodeID(p.known.Node)
}

func (p orderPeer) Progress() order.Progress {
	p.mu.Lock()
	defer p.mu.Unlock()
	received := p.received.Load()
	progress := order.Progress{Received: received, Intact: received, Gaps: p.gap.count, Kept: p.stream.kept.Load(), Acked: p.acked.Load()}
	if !p.isIntactLocked() {
		progress.Intact = p.gap.after
	}
	if progress.Kept == 0 {
		progress.Kept = received + 1
	}
	if p.healed < p.lost.to {
		progress.Acked = min(progress.Acked, max(p.lost.from, p.healed, 1)-1)
	}
	progress.Awaited = slices.ContainsFunc(p.m.orderedRegions(), p.hasCopyLocked) && !p.holdsClientsLocked()
	return progress
}

// holdsClientsLocked reports whether writes may go on without a peer. Unlike with Acks=linked, they wait
// until it has confirmed its exclusion, or for as long as for a peer that is silent.
func (p *Member) holdsClientsLocked() bool {
	if p.known.Version < healthVersion { // it cannot be excluded, and has no single order anyway
		return true
	}
	if !p.skipsLocked() {
		return false
	}
	x, theirs := &p.health.exclusion, &p.health.in
	confirmed := theirs.Pong >= x.news && !theirs.Overruled
	return confirmed || time.Since(x.began) >= p.m.primarySilence()*5/4 || mutant.Off(mutant.ExclusionIsConfirmed)
}

// noteRulingLocked has this node catch up when it rejects an exclusion that it has obeyed: a primary has
// answered writes without it meanwhile. It is called with supervisor.mu.
func (p *Member) noteRulingLocked() {
	h, s := &p.health, &p.m.supervisor
	excluded := h.in.Excluded != ""
	rejects := h.obeyed && excluded && h.ruling != obey
	h.obeyed = excluded && h.ruling == obey
	if rejects && p.m.order != nil && !mutant.Off(mutant.OverrulingNodeCatchesUp) {
		s.asked++
		h.catchUp = s.asked
	}
}

func (p orderPeer) Ended() bool {
	if p.m.frontier.Ended(p.id) {
		return true
	}
	member, known := p.m.c.Directory.Peer(p.id)
	return known && p.Link() == nil && p.m.refusesDials(member)
}

// noteConnected records the progress of a dial. member is 0 if that is not known.
func (m *Mesh) noteConnected(member cache.NodeID, at time.Time) {
	if m.order == nil || member == 0 {
		return
	}
	p := m.roster.ensure(member)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reached = at
}

func (p orderPeer) Reached() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.reached
}

func (p orderPeer) Compare() (done func() bool) {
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

// An orderLink is an order.Link.
type orderLink struct{ *Link }

func (l orderLink) Send(message []byte, now bool) {
	l.mu.Lock()
	if len(message) > fragmentSize {
		l.ordered.force(AppendFrame(nil, frameOrder, message))
	} else {
		l.orderOut = AppendFrame(l.orderOut, frameOrder, message)
	}
	l.mu.Unlock()
	if !now || len(message) > fragmentSize || !l.tryOrderOut() {
		l.Wake()
	}
}

// tryOrderOut writes the messages of the order if the write loop is idle.
func (l *Link) tryOrderOut() bool {
	b := &l.bypass
	b.mu.Lock()
	defer b.mu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if b.out == nil || len(l.queue.frames) > 0 {
		return false
	}
	l.m.counters.bytesOut.Add(int64(len(l.orderOut)))
	whole := len(l.orderOut) == 0 || b.out.TryWrite(l.orderOut)
	l.orderOut = reuse(l.orderOut)
	if !whole {
		b.out = nil // the write loop sends the rest
	}
	return whole
}

func (l orderLink) Idle() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.orderOut) == 0
}

func (l orderLink) Silence() time.Duration {
	since := l.in.waiting.Load()
	if since == 0 {
		return 0
	}
	return time.Since(l.in.opened) - time.Duration(since)
}

func (l orderLink) Abandon(why error) { l.abandon(why) }

func (l *Link) takeOrder(s *Payload) error {
	if l.m.order == nil {
		return ProtocolErrorf("an order frame, though no region is ordered here")
	}
	if err := l.m.order.Receive(l.peer.id, s.Rest); err != nil {
		return ProtocolErrorf("order: %v", err)
	}
	return nil
}

// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/mutant"
	"lateral/internal/sleep"
)

const (
	// reviewEvery is the period of reviews while pauses or excluded peers are watched.
	reviewEvery = 100 * time.Millisecond
	// reviewSoon is the period while clients may be waiting.
	reviewSoon = 20 * time.Millisecond
)

// The supervisor decides when regions may answer clients, and keeps the reports to the peers
// current. Its lock is taken before Mesh.mu and peer.mu.
type supervisor struct {
	poke      chan struct{}
	pauses    pauses
	monitored atomic.Bool              // Vitals are read, so pauses matter even without Acks=linked
	unloaded  atomic.Bool              // a region may not be loaded yet
	filled    atomic.Pointer[[]Region] // of which this node has a full copy

	takesNotices atomic.Bool // see Mesh.TakesNotices
	noting       sync.Mutex  // held by noteRegions, so that an older list does not replace a newer one

	mu       sync.Mutex       // guards what follows
	loads    map[string]*load // by region
	since    time.Time        // of the start, or of the last rejoin
	reviewed time.Time
	asked    uint64    // the last Ask
	resuming time.Time // when a pause ended that peers have yet to confirm; zero if none
	isolated uint64    // a change that none of the peers on two or more hosts has acknowledged; 0 if none
	holding  string    // why clients are held back although the regions are loaded
	until    int64     // for the gates of loaded regions
	stopping time.Time // when the handover began; zero before
	stopAsk  uint64    // the Ask of that moment
	memory   Memory    // of this node
	changed  chan struct{}

	orderLoaded bool // the ordered regions have been loaded; see Readiness
}

func (s *supervisor) wake() {
	select {
	case s.poke <- struct{}{}:
	default:
	}
}

func (s *supervisor) filledRegions() []Region {
	if list := s.filled.Load(); list != nil {
		return *list
	}
	return nil
}

// A Gate says whether a region may answer clients.
type Gate struct{ until atomic.Int64 }

// Always is the result of Gate.Until that needs no look at the clock.
const Always = math.MaxInt64

// Until returns the time (ms of Config.Now) before which the region may answer; 0 while it may not.
func (g *Gate) Until() int64 { return g.until.Load() }

// GateOpened returns a channel that is closed when a gate may have opened.
func (m *Mesh) GateOpened() <-chan struct{} {
	s := &m.supervisor
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	return s.changed
}

// setGates opens or closes the gates of the loaded regions.
func (s *supervisor) setGates(until int64) {
	s.until = until
	for _, d := range s.loads {
		if d.stage == loaded {
			d.gate.until.Store(until)
		}
	}
	if until != 0 && s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// supervise reviews the node's state whenever something has changed, and periodically where time
// alone can change it.
func (m *Mesh) supervise(ctx context.Context) error {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-m.supervisor.poke:
		case <-timer.C:
		}
		peers := m.roster.All()
		if next := m.review(peers); next > 0 {
			timer.Reset(next)
		}
		if len(peers) > handful { // each of N peers causes reviews, and each review visits N peers
			sleep.For(ctx, time.Duration(len(peers))*pursuePausePerPeer)
		}
	}
}

// review returns the time until the next review is due, or 0 if only an event makes it so.
func (m *Mesh) review(peers []*Member) (next time.Duration) {
	s := &m.supervisor
	s.mu.Lock()
	defer s.mu.Unlock()
	now, wall := time.Now(), m.c.Now()
	linked := slices.ContainsFunc(peers, func(p *Member) bool { return p.Link() != nil })
	leased := linked && m.hasLinked.Load()
	periodic := leased || linked && s.monitored.Load()
	paused := s.pauses.note(wall, periodic)
	if paused && m.hasLinked.Load() && !mutant.Off(mutant.PausedNodeAsksPeers) {
		s.resuming = now
		m.ask(now, s.reviewed)
	}
	s.reviewed = now
	s.noteVersions(peers)
	loading := m.advanceLoads(now)
	if !s.resuming.IsZero() && m.unconfirmed(now) == "" {
		s.resuming = time.Time{}
	}
	holding, excluding := m.reviewPeers(peers, now)
	m.hold(cmp.Or(holding, m.reviewIsolation(peers), m.layer.Lacking()))
	m.layer.Reviewed(m.readiness())
	switch {
	case s.holding != "" || !s.resuming.IsZero():
		s.setGates(0)
		return reviewSoon
	case leased && !mutant.Off(mutant.PausedNodeAsksPeers):
		s.setGates(wall.Add(maxPause).UnixMilli())
	default:
		s.setGates(Always)
	}
	switch {
	case loading:
		return reviewSoon
	case periodic || excluding || !s.stopping.IsZero():
		return reviewEvery
	}
	return 0
}

// hold records why clients are held back, and logs the beginning and the end.
func (m *Mesh) hold(why string) {
	s := &m.supervisor
	if mutant.Off(mutant.ExcludedNodeHoldsClients) {
		return
	}
	switch {
	case why != "" && s.holding == "":
		m.c.Logger.Warn("holding clients back until this node has caught up", "because", why)
	case why == "" && s.holding != "":
		m.c.Logger.Info("serving clients again")
	}
	s.holding = why
}

func (m *Mesh) isHolding() bool {
	m.supervisor.mu.Lock()
	defer m.supervisor.mu.Unlock()
	return m.supervisor.holding != ""
}

// reviewPeers updates exclusions and reports. It returns why a peer makes this node hold its
// clients back, and whether a linked peer is excluded.
func (m *Mesh) reviewPeers(peers []*Member, now time.Time) (holding string, excluding bool) {
	logged, keepingUp := m.Logged(), 0
	paused := m.pausedWithin(reviewEvery)
	disputed := slices.ContainsFunc(peers, (*Member).disputed)
	for _, p := range peers {
		p.mu.Lock()
		p.noteSilenceLocked(now, !paused)
		admitted := p.reviewExclusionLocked(now, logged)
		overdue := p.overdueLocked(now, logged)
		p.testLocked(now, disputed)
		if p.vouchesLocked(now) && !overdue {
			keepingUp++
		}
		unreached := p.unreachedLocked(now)
		p.mu.Unlock()
		if unreached != nil {
			unreached.Abandon(fmt.Errorf("it does not keep up, and has not answered for %v", m.c.LinkTimeout))
		}
		if admitted {
			m.c.Logger.Info("a peer keeps up again", "peer", p.Name())
		}
	}
	common := report{Ask: m.supervisor.asked, Stopping: !m.supervisor.stopping.IsZero(),
		Paused: m.hasLinked.Load() && m.pausedWithin(repeatWindow), Memory: m.supervisor.memory}
	for _, p := range peers {
		p.mu.Lock()
		p.objectLocked(now, keepingUp, logged)
		p.reportLocked(common, keepingUp)
		excluding = excluding || p.active != nil && p.health.exclusion.cause != ""
		holding = cmp.Or(holding, p.holdsUsLocked(now))
		if holding != "" && !mutant.Off(mutant.ExcludedNodeHoldsClients) {
			m.supervisor.setGates(0) // before the report leaves, which confirms the exclusion
		}
		p.mu.Unlock()
	}
	return holding, excluding
}

// reportLocked completes the report for the peer, and has it sent if it has changed.
func (p *Member) reportLocked(r report, keepingUp int) {
	h := &p.health
	r.Excluded, r.Ping, r.Pong = h.exclusion.cause, h.exclusion.ping, h.in.Ping
	if r.Excluded != "" || h.in.Excluded != "" {
		r.Others = keepingUp // which does not include this peer
		r.Deaf = time.Since(h.deaf) < repeatWindow
	}
	h.ruling = p.ruleLocked(&r)
	r.Overruled = h.ruling == overrule
	p.noteRulingLocked()
	r.Ask = max(r.Ask, h.catchUp)
	r.Confirmed = h.out.Confirmed
	p.watched.Store(r.Confirmed < h.asked || r.Excluded != "") // before the check, so that no acknowledgement is missed
	if p.caughtUpLocked(h.askedAt) {
		r.Confirmed = h.asked
	}
	if h.in.Stopping {
		const step = 64 << 10 // not a frame for each byte
		r.Copied = p.m.copied() / step
	}
	if r == h.out && !h.unsent {
		return
	}
	h.out, h.unsent = r, false
	if l := p.active; l != nil {
		l.healthDue.Store(true)
		l.Wake()
	}
}

// copied counts the bytes of elements and of large batches that have arrived.
func (m *Mesh) copied() uint64 {
	return uint64(m.counters.elementBytesIn.Load() + m.counters.fragmentBytesIn.Load())
}

// isolate makes this node hold its clients back until a peer has a change.
func (m *Mesh) isolate(change uint64) {
	s := &m.supervisor
	s.mu.Lock()
	s.isolated = cmp.Or(s.isolated, change)
	s.mu.Unlock()
	s.wake()
}

// reviewIsolation returns why this node takes itself for the sick one, or "".
func (m *Mesh) reviewIsolation(peers []*Member) string {
	s := &m.supervisor
	if s.isolated == 0 {
		return ""
	}
	late := hostSet{}
	for _, p := range peers {
		p.mu.Lock()
		keepsUp, has, host := p.keepsUpLocked(), p.caughtUpLocked(s.isolated), p.known.Host
		p.mu.Unlock()
		if keepsUp && has {
			clear(late)
			break
		}
		if keepsUp {
			late[host] = true
		}
	}
	if !late.several() {
		s.isolated = 0
		return ""
	}
	return "no peer acknowledges the changes of this node in time"
}

// A hostSet has the hosts of late peers.
type hostSet map[string]bool

// several reports whether it is likelier that this node is sick than all of them.
func (h hostSet) several() bool { return len(h) >= 2 }

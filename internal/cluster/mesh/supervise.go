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

	"lateral/internal/base/sleep"
)

const (
	// reconcileInterval is the period of reviews while pauses or excluded peers are watched.
	reconcileInterval = 100 * time.Millisecond
	// reconcileSoon is the period while clients may be waiting.
	reconcileSoon = 20 * time.Millisecond
)

// A Supervisor decides when regions may answer clients, and which peers a write or a stop waits for.
// It keeps the reports to the peers current. Its lock is taken before all others of the mesh.
type Supervisor struct {
	c             *Config
	sharesChanged func()
	memberList    *MemberList
	dialer        *Dialer
	ackNotifier   *Notifier
	counters      *counters
	layer         Layer
	repairs       Repairs

	hasSessions  atomic.Bool              // one of the regions has Acks
	hasLinked    atomic.Bool              // one of them has Acks=linked, and is not ordered
	ackTimeout   atomic.Int64             // ns: the longest of the regions with Acks=linked, and at least defaultAckTimeout
	orderedNames atomic.Pointer[[]string] // see OrderedRegions
	large        largeChanges

	released atomic.Bool // see Mesh.ReleaseOrdered

	poke      chan struct{}
	pauses    pauseDetector
	monitored atomic.Bool              // Vitals are read, so pauses matter even without Acks=linked
	unloaded  atomic.Bool              // a region may not be loaded yet
	filled    atomic.Pointer[[]Region] // of which this node has a full copy

	takesNotices atomic.Bool // see Supervisor.TakesNotices
	noting       sync.Mutex  // held by noteRegions, so that an older list does not replace a newer one

	mu          sync.Mutex             // guards what follows
	loads       map[string]*regionLoad // by region
	reconciled  time.Time
	asked       uint64    // the last Ask
	resuming    time.Time // when a pause ended that peers have yet to confirm; zero if none
	isolated    uint64    // a change that none of the peers on two or more hosts has acknowledged; 0 if none
	blockReason string    // why clients are held back although the regions are loaded
	until       int64     // for the gates of loaded regions
	stopping    time.Time // when the handover began; zero before
	stopAsk     uint64    // the Ask of that moment
	memory      Memory    // of this node
	changed     chan struct{}

	databasesLoaded bool // the ordered regions have been loaded; see reconcileOrdered
}

func (s *Supervisor) wake() { sleep.Wake(s.poke) }

func (s *Supervisor) filledRegions() []Region {
	if list := s.filled.Load(); list != nil {
		return *list
	}
	return nil
}

// A ServingFlag says whether a region may answer clients.
type ServingFlag struct{ until atomic.Int64 }

// Always is the result of Gate.Until that needs no look at the clock.
const Always = math.MaxInt64

// Until returns the time (ms of Config.Now) before which the region may answer; 0 while it may not.
func (g *ServingFlag) Until() int64 { return g.until.Load() }

// ServingStarted returns a channel that is closed when a gate may have opened.
func (s *Supervisor) ServingStarted() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	return s.changed
}

// setServingFlags opens or closes the gates of the loaded regions.
func (s *Supervisor) setServingFlags(until int64) {
	s.until = until
	for region, d := range s.loads {
		if d.stage == loaded {
			d.servingFlag.until.Store(s.openUntil(region))
		}
	}
	if until != 0 && s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// openUntil is Gate.Until of a loaded region. It is called with supervisor.mu.
func (s *Supervisor) openUntil(region string) int64 {
	if s.IsReleased(region) {
		return Always
	}
	return s.until
}

// supervise reviews the node's state whenever something has changed, and periodically where time
// alone can change it.
func (s *Supervisor) supervise(ctx context.Context) error {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-s.poke:
		case <-timer.C:
		}
		peers := s.memberList.All()
		if next := s.reconcile(peers); next > 0 {
			timer.Reset(next)
		}
		if len(peers) > handful { // each of N peers causes reviews, and each review visits N peers
			sleep.For(ctx, time.Duration(len(peers))*debouncePerPeer)
		}
	}
}

// reconcile returns the time until the next review is due, or 0 if only an event makes it so.
func (s *Supervisor) reconcile(peers []*Member) (next time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, wall := time.Now(), s.c.Now()
	linked := slices.ContainsFunc(peers, func(p *Member) bool { return p.Link() != nil })
	leased := linked && s.AwaitsLinked()
	periodic := leased || linked && s.monitored.Load()
	paused := s.pauses.note(wall, periodic)
	if paused && s.AwaitsLinked() {
		s.resuming = now
		s.requestConfirmations(now, s.reconciled)
	}
	s.reconciled = now
	s.noteVersions(peers)
	s.sharesChanged()
	loading := s.advanceLoads(now)
	if !s.resuming.IsZero() && s.unconfirmed(now) == "" {
		s.resuming = time.Time{}
	}
	holding, excluding := s.reconcilePeers(peers, now)
	s.setBlockReason(cmp.Or(holding, s.reconcileIsolation(peers)))
	s.layer.Reconciled(s.reconcileOrdered())
	switch {
	case s.blockReason != "" || !s.resuming.IsZero():
		s.setServingFlags(0)
		return reconcileSoon
	case leased:
		s.setServingFlags(wall.Add(maxPause).UnixMilli())
	default:
		s.setServingFlags(Always)
	}
	switch {
	case loading:
		return reconcileSoon
	case periodic || excluding || !s.stopping.IsZero():
		return reconcileInterval
	}
	return 0
}

// setBlockReason records why clients are held back, and logs the beginning and the end.
func (s *Supervisor) setBlockReason(why string) {
	switch {
	case why != "" && s.blockReason == "":
		s.c.Logger.Warn("holding clients back until this host has caught up", "because", why)
	case why == "" && s.blockReason != "":
		s.c.Logger.Info("serving clients again")
	}
	s.blockReason = why
}

func (s *Supervisor) isBlockingClients() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.blockReason != ""
}

// reconcilePeers updates exclusions and reports. It returns why a peer makes this node hold its
// clients back, and whether a linked peer is excluded.
func (s *Supervisor) reconcilePeers(peers []*Member, now time.Time) (holding string, excluding bool) {
	logged, keepingUp := s.c.logged(), 0
	paused := s.pausedWithin(reconcileInterval)
	disputed := slices.ContainsFunc(peers, (*Member).disputed)
	for _, p := range peers {
		p.mu.Lock()
		p.noteSilenceLocked(now, !paused)
		admitted := p.reconcileExclusionLocked(now, logged)
		overdue := p.overdueLocked(now, logged)
		p.pingIfDisputedLocked(now, disputed)
		if p.isSoundLinkLocked(now) && !overdue {
			keepingUp++
		}
		unreached := p.unresponsiveLinkLocked(now)
		p.mu.Unlock()
		if unreached != nil {
			unreached.Abandon(fmt.Errorf("it does not keep up, and has not answered for %v", s.c.LinkTimeout))
		}
		if admitted {
			s.c.Logger.Info("a peer keeps up again", "peer", p.Name())
		}
	}
	common := healthReport{Ask: s.asked, Stopping: !s.stopping.IsZero(),
		Paused: s.AwaitsLinked() && s.pausedWithin(repeatWindow), Memory: s.memory}
	for _, p := range peers {
		p.mu.Lock()
		p.excludeInReturnLocked(now, keepingUp, logged)
		p.reportLocked(common, keepingUp)
		excluding = excluding || p.active != nil && p.health.exclusion.cause != ""
		holding = cmp.Or(holding, p.blockReasonLocked(now))
		if holding != "" {
			s.setServingFlags(0) // before the report leaves, which confirms the exclusion
		}
		p.mu.Unlock()
	}
	return holding, excluding
}

// reportLocked completes the report for the peer, and has it sent if it has changed.
func (p *Member) reportLocked(r healthReport, keepingUp int) {
	h := &p.health
	r.Excluded, r.Ping, r.Pong = h.exclusion.cause, h.exclusion.ping, h.in.Ping
	if r.Excluded != "" || h.in.Excluded != "" {
		r.Others = keepingUp // which does not include this peer
		r.Deaf = time.Since(h.deaf) < repeatWindow
	}
	p.reconcileRefusalLocked(&r)
	h.verdict = p.evaluateExclusionLocked(&r)
	r.Overruled = h.verdict == overrule
	r.Confirmed = h.out.Confirmed
	p.watched.Store(r.Confirmed < h.asked || r.Excluded != "") // before the check, so that no acknowledgement is missed
	if p.caughtUpLocked(h.askedAt) {
		r.Confirmed = h.asked
	}
	if h.in.Stopping {
		const step = 64 << 10 // not a frame for each byte
		r.Copied = p.m.supervisor.copied() / step
	}
	if r == h.out && !h.unsent {
		return
	}
	h.out, h.unsent = r, false
	if l := p.active; l != nil {
		l.healthDue.Store(true)
		l.Out.Wake()
	}
}

// copied counts the bytes of elements and of large batches that have arrived.
func (s *Supervisor) copied() uint64 {
	elements, _ := s.repairs.Transferred()
	return elements + uint64(s.counters.fragmentBytesIn.Load())
}

// isolate makes this node hold its clients back until a peer has a change.
func (s *Supervisor) isolate(change uint64) {
	s.mu.Lock()
	s.isolated = cmp.Or(s.isolated, change)
	s.mu.Unlock()
	s.wake()
}

// reconcileIsolation returns why this node takes itself for the sick one, or "".
func (s *Supervisor) reconcileIsolation(peers []*Member) string {
	if s.isolated == 0 {
		return ""
	}
	late := hostSet{}
	for _, p := range peers {
		p.mu.Lock()
		keepsUp, has, host := p.keepsUpLocked(), p.caughtUpLocked(s.isolated), p.lastHello.Host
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
	return "no peer acknowledges the changes of this host in time"
}

// A hostSet has the hosts of late peers.
type hostSet map[string]bool

// several reports whether it is likelier that this node is sick than all of them.
func (h hostSet) several() bool { return len(h) >= 2 }

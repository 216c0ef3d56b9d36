// SPDX-License-Identifier: Apache-2.0

package supervisor

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/mesh"
)

const (
	// reconcileInterval is the period of reconcile passes while the supervisor watches for pauses,
	// has excluded a peer, or is shutting down.
	reconcileInterval = 100 * time.Millisecond
	// reconcileSoon is the period of reconcile passes while clients may be blocked.
	reconcileSoon = 20 * time.Millisecond
	// With more than smallCluster peers, passes are at least debouncePerPeer apart for each peer.
	smallCluster    = 8
	debouncePerPeer = 20 * time.Microsecond
)

// Config configures a Supervisor. Both functions may be nil, and must not block.
type Config struct {
	// MemoryChanged is called when a peer's Memory report changes.
	MemoryChanged func()
	// DatabasesLoaded is told in each reconcile pass whether the databases have been loaded. It is
	// called under the supervisor's lock.
	DatabasesLoaded func(loaded bool)
}

// A Supervisor decides when the regions of one endpoint may serve clients, and which peers a write or
// a shutdown waits for. It also keeps the health reports for the peers current.
type Supervisor struct {
	own         Config
	c           *mesh.Config
	mesh        *mesh.Mesh
	memberList  *mesh.MemberList
	catalog     *mesh.Catalog
	ackNotifier *mesh.Notifier
	loader      Loader
	peerOf      func(*mesh.Member) *peer
	linkOf      func(*mesh.Link) *link

	hasLinked atomic.Bool // some region other than a database has Acks=linked
	// ackTimeout is the longest AckTimeout of the databases and Acks=linked regions, in ns; at
	// least defaultAckTimeout.
	ackTimeout atomic.Int64
	caughtUp   ServingFlag // see CaughtUpFlag
	poke       chan struct{}
	pauses     mesh.PauseDetector            // watches the reconcile passes while they are leased
	unloaded   atomic.Bool                   // a region may not be loaded yet
	filled     atomic.Pointer[[]mesh.Region] // the regions of which this node has a full copy
	databases  atomic.Pointer[[]string]      // the names of the databases
	noting     sync.Mutex                    // held by noteRegions, so that an older list does not replace a newer one

	mu              sync.Mutex             // guards what follows
	loads           map[string]*regionLoad // by region
	databasesLoaded bool                   // see reconcileOrdered
	reconciled      time.Time
	// the number of this node's latest confirmation request (healthReport.Ask)
	asked uint64
	// resuming is when a pause of this process ended. It is reset to zero once the peers have
	// confirmed that this node has caught up.
	resuming time.Time
	// isolated is the number of a change that timed out on all peers, although they are on several
	// hosts; 0 if none. While it is set, this node considers itself unhealthy and blocks its
	// clients.
	isolated uint64
	// blockReason is why clients are blocked although the regions are loaded; "" if they are not.
	blockReason string
	// the time (ms of mesh.Config.Now) until which loaded regions may serve; see ServingFlag
	until    int64
	stopping time.Time // when the handover began; zero before
	// the confirmation request (healthReport.Ask) that was sent with the shutdown announcement
	stopAsk uint64
	memory  Memory // this node's memory report
	changed chan struct{}
}

// New returns a Supervisor, and registers its frames and hooks with m, which must not be running yet.
// It must be called before other protocols subscribe to a rejoin, because clients have to be blocked first.
func New(m *mesh.Mesh, c Config) *Supervisor {
	s := &Supervisor{own: c, c: m.Config(), mesh: m, memberList: m.MemberList(), catalog: m.Catalog(), ackNotifier: m.Acknowledgements(),
		loader: noLoader{}, poke: make(chan struct{}, 1), loads: map[string]*regionLoad{}}
	s.caughtUp.until.Store(Always)
	s.peerOf = mesh.PerMember(m, func(member *mesh.Member) *peer { return &peer{s: s, member: member} })
	s.linkOf = mesh.PerLink(m, func(l *mesh.Link) *link { return &link{Link: l, s: s, peer: s.peerOf(l.Member())} })
	m.Handle(
		mesh.Frame{Type: frameLoaded, Name: "loaded", Needs: cache.AnyPeer, Limit: maxLoadedFrame, Receive: mesh.With(s.linkOf, (*link).handleLoaded)},
		mesh.Frame{Type: frameHealth, Name: "health", Needs: cache.AnyPeer, Receive: mesh.With(s.linkOf, (*link).handleHealth)},
	)
	m.On.Urgent.Add(func(w *mesh.Writer, buf []byte) []byte { return s.linkOf(w.Link()).appendHealth(buf) })
	m.On.LinkUp.Add(func(l *mesh.Link) { s.linkOf(l).healthDue.Store(true) })
	m.On.Reconnecting.Add(func(member *mesh.Member) { s.peerOf(member).excludeIfBehind() })
	m.On.Acked.Add(func(member *mesh.Member) {
		if s.peerOf(member).watched.Load() {
			s.Reconcile()
		}
	})
	m.On.SharesChanged.Add(s.Reconcile)
	m.On.RegionsChanged.Add(s.noteRegions)
	m.On.Released.Add(s.recheckLoads)
	m.On.Starting.Add(s.restartLoads)
	// A rejoin restarts the loads twice: before elements are dropped, and again afterwards, so that
	// sync rounds completed under the old ID do not count.
	m.On.Rejoining.Add(s.restartLoads)
	m.On.Rejoined.Add(s.restartLoads)
	m.On.Status.Add(s.exportTrouble)
	m.AddTask(s.supervise)
	return s
}

// Reconcile wakes the supervisor, so that it decides again whether regions may serve clients.
func (s *Supervisor) Reconcile() { sleep.Wake(s.poke) }

func (s *Supervisor) filledRegions() []mesh.Region {
	if list := s.filled.Load(); list != nil {
		return *list
	}
	return nil
}

// A ServingFlag says whether a region may answer clients.
type ServingFlag struct{ until atomic.Int64 }

// Always is the value of ServingFlag.Until for a region that may serve indefinitely, so the caller
// need not read the clock.
const Always = math.MaxInt64

// Until returns the time (ms of mesh.Config.Now) before which the region may answer; 0 while it may not.
func (g *ServingFlag) Until() int64 { return g.until.Load() }

// CaughtUpFlag returns a flag that is set unless a linked peer may have stopped waiting for this node. An
// invalidated region with Acks=linked reads its memory only while the flag is set.
func (s *Supervisor) CaughtUpFlag() *ServingFlag { return &s.caughtUp }

// ServingStarted returns a channel that is closed when a region may have started serving clients.
func (s *Supervisor) ServingStarted() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	return s.changed
}

// setServingFlags lets the loaded regions serve clients until the given time; 0 blocks their
// clients. The caller holds Supervisor.mu.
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

// openUntil returns the time until which a loaded region may serve clients. After
// Mesh.ReleaseOrdered, the supervisor does not block databases, so their time is unlimited. The caller
// holds Supervisor.mu.
func (s *Supervisor) openUntil(region string) int64 {
	if s.until == Always || s.catalog.IsReleased(region) {
		return Always
	}
	return s.until
}

// supervise runs a reconcile pass whenever it is woken, and periodically while the passage of time
// alone can change the outcome.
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
		peers := s.peers()
		if next := s.reconcile(peers); next > 0 {
			timer.Reset(sleep.Aligned(next))
		}
		// Throttle the passes in a large cluster, where each of N peers triggers passes and each
		// pass visits N peers.
		if len(peers) > smallCluster {
			sleep.For(ctx, time.Duration(len(peers))*debouncePerPeer)
		}
	}
}

// reconcile runs one reconcile pass, which updates region loads, exclusions, health reports and
// serving flags. It returns the delay until the next pass, or 0 if no pass is needed until the next
// event.
func (s *Supervisor) reconcile(peers []*peer) (next time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, wall := time.Now(), s.c.Now()
	linked := slices.ContainsFunc(peers, func(p *peer) bool { return p.member.Link() != nil })
	leased := linked && s.AwaitsLinked()
	promised := time.Duration(0)
	if leased {
		promised = reconcileInterval
	}
	// After a pause, peers may have excluded this node. Block clients until the peers confirm that
	// it has caught up.
	paused := s.pauses.Note(wall, promised)
	if paused && s.AwaitsLinked() {
		s.resuming = now
		s.requestConfirmations(now, s.reconciled)
	}
	s.reconciled = now
	loading := s.advanceLoads(now)
	if !s.resuming.IsZero() && s.unconfirmed(now) == "" {
		s.resuming = time.Time{}
	}
	holding, excluding := s.reconcilePeers(peers, now)
	s.setBlockReason(cmp.Or(holding, s.reconcileIsolation(peers)))
	s.reconcileOrdered()
	// With Acks=linked, let the regions serve only until maxPause from now. Each pass extends that
	// time, so if this process is paused, the permission has expired by the time it resumes.
	until := int64(Always)
	if leased {
		until = wall.Add(maxPause).UnixMilli()
	}
	behind := !s.resuming.IsZero() || slices.ContainsFunc(peers, func(p *peer) bool { return p.excludesSelf(now) })
	if behind {
		s.caughtUp.until.Store(0)
	} else {
		s.caughtUp.until.Store(until)
	}
	if s.blockReason != "" || !s.resuming.IsZero() {
		s.setServingFlags(0)
		return reconcileSoon
	}
	s.setServingFlags(until)
	switch {
	case loading:
		return reconcileSoon
	case leased || excluding || behind || !s.stopping.IsZero():
		return reconcileInterval
	}
	return 0
}

// setBlockReason records why clients are blocked, and logs when blocking begins and ends.
func (s *Supervisor) setBlockReason(why string) {
	switch {
	case why != "" && s.blockReason == "":
		s.c.Logger.Warn("blocking clients until this host has caught up", "because", why)
	case why == "" && s.blockReason != "":
		s.c.Logger.Info("serving clients again")
	}
	s.blockReason = why
}

// BlockReason returns why clients are blocked although the regions are loaded, or "".
func (s *Supervisor) BlockReason() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.blockReason
}

// reconcilePeers updates the exclusions and the health reports. It returns why a peer makes this
// node block its clients, and whether any linked peer is excluded.
func (s *Supervisor) reconcilePeers(peers []*peer, now time.Time) (holding string, excluding bool) {
	logged, keepingUp := s.mesh.Logged(), 0
	paused := s.pausedWithin(reconcileInterval)
	disputed := slices.ContainsFunc(peers, (*peer).disputed)
	// First advance each peer's state, and count the peers that keep up.
	for _, p := range peers {
		p.lock()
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
			unreached.Abandon(fmt.Errorf("it is too slow, and has not responded for %v", s.c.LinkTimeout))
		}
		if admitted {
			s.c.Logger.Info("a peer is no longer slow", "peer", p.member.Name())
		}
	}
	// Then build the reports, which need that count.
	common := healthReport{Ask: s.asked, Stopping: !s.stopping.IsZero(),
		Paused: s.AwaitsLinked() && s.pausedWithin(repeatWindow), Memory: s.memory}
	for _, p := range peers {
		p.lock()
		p.excludeInReturnLocked(now, keepingUp, logged)
		p.reportLocked(common, keepingUp)
		excluding = excluding || p.state.Link != nil && p.health.exclusion.cause != ""
		holding = cmp.Or(holding, p.blockReasonLocked(now))
		if holding != "" {
			// Stop serving before the health report is sent, because the peer takes the report as
			// confirmation that this node has stopped.
			s.setServingFlags(0)
		}
		p.mu.Unlock()
	}
	return holding, excluding
}

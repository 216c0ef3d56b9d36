// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/mesh"
)

// Config configures a Repairer. Zero durations take the defaults.
type Config struct {
	SyncEvery time.Duration // 60 s: comparison of digests with each peer
	Settle    time.Duration // 1 s: how long a node without a full copy looks for peers
	// Unidentified returns a configured address for which regions wait whatever the directory says, as a
	// member there may be slow to answer or about to start; or "". It may be nil.
	Unidentified func() string
}

// A Repairer brings the replicated regions of an endpoint what the logs of its peers do not.
type Repairer struct {
	own        Config
	c          *mesh.Config
	mesh       *mesh.Mesh
	supervisor *mesh.Supervisor
	memberList *mesh.MemberList
	dialer     *mesh.Dialer
	frontier   *converge.Frontier
	linkOf     func(*mesh.Link) *link
	peerOf     func(*mesh.Member) *peer
	began      time.Time // by mesh.Config.Now

	loads       loads
	bootstraps  bootstraps
	coverages   coverages
	restartWait restartWait
	fullSyncs   fullSyncs
	merges      mergeCounter
	traffic     traffic
}

// A peer is a mesh.Member with the coverages that it has sent.
type peer struct {
	Member *mesh.Member
	rp     *Repairer

	mu        sync.Mutex // guards coverages; a State that is taken under it is consistent with them
	coverages peerCoverages
}

// A link is a mesh.Link with the input of its syncer.
type link struct {
	Link    *mesh.Link
	rp      *Repairer
	peer    *peer
	process mesh.Process

	syncIn          chan mesh.Payload
	syncWaiting     atomic.Int64 // bytes in syncIn
	elementsArrived atomic.Int64 // ns since 1970 when the last did
	peerWasMerging  atomic.Bool  // the peer has sent coverageMerging since this side's current sync began
	oversized       sync.Once    // its warning
}

// New registers syncs, fills and coverages with a mesh that is not running yet.
func New(m *mesh.Mesh, c Config) *Repairer {
	c.SyncEvery, c.Settle = cmp.Or(c.SyncEvery, time.Minute), cmp.Or(c.Settle, mesh.SettleTime)
	rp := &Repairer{own: c, c: m.Config(), mesh: m, supervisor: m.Supervisor(), memberList: m.MemberList(), dialer: m.Dialer(),
		frontier: m.Frontier(), began: m.Config().Now().Round(0)}
	rp.bootstraps.active, rp.bootstraps.filled = map[string]*regionBootstrap{}, map[string]bool{}
	rp.traffic.regions = map[string]*Traffic{}
	rp.RestartLoads(time.Now())
	rp.peerOf = mesh.PerMember(m, func(p *mesh.Member) *peer { return &peer{Member: p, rp: rp} })
	rp.linkOf = mesh.PerLink(m, rp.newLink)
	m.Handle(rp.frames()...)
	m.On.FirstMeeting.Add(rp.dropRestoredForOldPeer)
	m.On.LinkUp.Add(func(l *mesh.Link) { rp.linkOf(l).start() })
	m.On.LinkEnding.Add(func(l *mesh.Link) { rp.restartWait.unlinked(rp.linkOf(l)) })
	m.On.Rejoining.Add(rp.restart)
	m.On.Status.Add(rp.traffic.export)
	m.SetRepairs(rp)

	r := &relay{memberList: m.MemberList(), self: m.ID, receives: rp.c.Receive, poke: make(chan struct{}, 1)}
	m.On.LinkUp.Add(func(*mesh.Link) { r.wake() })
	m.On.LinkMissed.Add(r.wake)
	m.AddTask(r.run)
	return rp
}

func (rp *Repairer) newLink(l *mesh.Link) *link {
	return &link{Link: l, rp: rp, peer: rp.peerOf(l.Member()), process: l.Process(), syncIn: make(chan mesh.Payload, maxSyncWaiting)}
}

func (l *link) start() {
	l.rp.restartWait.linked(l)
	l.queueCoverage(0)
	l.Link.AddLoop(l.serveSync)
}

// region returns a region that is merged with the peer, which it creates if necessary.
func (l *link) region(name string) (mesh.Region, bool) {
	r, ok := l.rp.c.Region(name)
	return r, ok && l.peer.Member.Merges(r)
}

// restart is called before a node that rejoins drops elements.
func (rp *Repairer) restart() {
	for _, r := range rp.c.Regions() {
		rp.WithdrawCoverage(r.Name())
	}
	rp.bootstraps.restart()
}

func (rp *Repairer) peers(members []*mesh.Member) []*peer {
	peers := make([]*peer, len(members))
	for i, member := range members {
		peers[i] = rp.peerOf(member)
	}
	return peers
}

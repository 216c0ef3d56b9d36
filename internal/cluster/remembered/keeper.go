// SPDX-License-Identifier: Apache-2.0

package remembered

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/endpoints"
	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/netconn"
)

const (
	// reviewInterval is the longest time between two reviews of the book.
	reviewInterval = time.Second
	// savePause is how long changes are collected before the file is written, because a starting
	// cluster brings many links at once. retrySavePause applies after a failure.
	savePause      = 200 * time.Millisecond
	retrySavePause = time.Minute
)

// A Keeper maintains the book of one endpoint. The book of an endpoint without multicast discovery stays
// empty. All methods of a nil Keeper do nothing.
type Keeper struct {
	e     *endpoints.Endpoint
	java  Java // nil if the endpoint has no Java peers
	scope scope
	path  string // "" without a state directory
	log   *slog.Logger

	formerHost string   // the host's name when the file was written
	formerIPs  []string // the addresses that the host had then
	unreadable string   // see Unreadable

	wake       chan struct{} // asks for a review
	changed    chan struct{} // asks for the file to be written
	anyMissing atomic.Bool

	mu       sync.Mutex // guards what follows; taken after the locks of the mesh
	book     book
	ownIPs   []string
	ownIDs   []mesh.Word // see file.IDs
	unsaved  bool        // the last write of the file has failed
	leaving  bool        // this node is closing its own links, so their end says nothing about the peers
	listener multicastListener
}

// Open reads the peers that the endpoint remembers in stateDir, which may be "". It must be called before
// the endpoint's mesh runs. The Keeper then runs for as long as the mesh does.
func Open(e *endpoints.Endpoint, stateDir string, java Java) *Keeper {
	k := &Keeper{e: e, java: java, log: e.Process.Log.With("endpoint", e.Name), wake: make(chan struct{}, 1), changed: make(chan struct{}, 1),
		scope: scope{e.Cluster(), e.Group.String()}}
	if stateDir != "" {
		k.path = Path(stateDir, e.Process.Service, e.Name)
	}
	if e.Process.StateDir != "" {
		e.Process.FS.MkdirAll(e.Process.StateDir) // save reports a failure
	}
	k.book.inherit(time.Now(), k.load())
	if java == nil {
		k.book.remove(func(p *peer) bool { return p.Java != "" })
	}
	m := e.Mesh
	e.Outages.OthersMissing = k.anyMissing.Load
	m.Dialer().SetFormerPeers(mesh.FormerPeers{FormerHost: k.formerHost, Predecessors: slices.Clone(k.ownIDs), Reaches: k.reaches,
		Forget: func(name string) { k.Forget(name) }})
	m.On.LinkUp.Add(k.linkUp)
	m.On.Unlinked.Add(k.linkDown)
	m.On.Leaving.Add(func() { k.update(func() { k.leaving = true }) })
	m.On.Rejoined.Add(func() { k.update(func() { k.leaving = false }) })
	m.AddTask(k.keepReviewing)
	m.AddTask(k.keepSaving)
	return k
}

// update calls change with k.mu held, and then publishes the book's new state.
func (k *Keeper) update(change func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	change()
	k.anyMissing.Store(slices.ContainsFunc(k.book.peers, (*peer).isMissing))
	if k.book.dirty {
		sleep.Wake(k.changed)
	}
}

func (k *Keeper) linkUp(l *mesh.Link) {
	p, ownID := l.LastingIdentity(), mesh.Word(k.e.Mesh.ID())
	k.update(func() {
		now := time.Now()
		if !slices.Contains(k.ownIDs, ownID) {
			k.ownIDs, k.book.dirty = latestIDs(append(k.ownIDs, ownID)), true
		}
		// A peer outside the group is linked only because a file lists it, and that may change.
		if p.Group != k.scope.Group || l.IsLightPeer() {
			return
		}
		k.book.replace(now, p.Predecessors)
		peer := k.book.link(now, record{Name: p.Name, ID: mesh.Word(p.ID), Addrs: p.Addrs})
		k.book.hear(peer, k.e.Discoverer.AnnouncedAt(p.ID))
		k.noteOwnIPLocked(peer, l.LocalAddr())
	})
}

// noteOwnIPLocked records this host's address on its link with a peer.
func (k *Keeper) noteOwnIPLocked(p *peer, local net.Addr) {
	ip := netconn.IP(local.String())
	if !ip.IsValid() || ip.IsLoopback() || slices.Equal(p.Via, []string{ip.String()}) {
		return
	}
	p.Via, k.book.dirty = []string{ip.String()}, true
	if len(k.ownIPs) < maxAddrs && !slices.Contains(k.ownIPs, ip.String()) {
		k.ownIPs = append(k.ownIPs, ip.String())
	}
}

func (k *Keeper) linkDown(u mesh.Unlinking) {
	k.update(func() {
		p := k.book.find(func(p *peer) bool { return p.ID == mesh.Word(u.Member.ID()) })
		if p == nil {
			return
		}
		k.book.hear(p, k.e.Discoverer.AnnouncedAt(u.Member.ID())) // a short link may end before the first review
		switch {
		// Hosts that stop together expect each other back. If both recorded the other's goodbye, neither
		// would report a partition at their next start.
		case k.isStopping() && u.Left, !u.Left && (k.leaving || k.e.Process.Life.Err() != nil):
			k.book.unlink(time.Now(), p, linked)
		case u.Left:
			k.book.unlink(time.Now(), p, left)
		default:
			k.book.unlink(time.Now(), p, lost)
		}
	})
	sleep.Wake(k.wake)
}

func (k *Keeper) isStopping() bool {
	return k.e.Process.Stopping.Load() || k.e.Process.Life.Err() != nil
}

// keepSaving writes the file after each change, and a last time when the mesh has stopped.
func (k *Keeper) keepSaving(ctx context.Context) error {
	defer k.save()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-k.changed:
		}
		sleep.For(ctx, savePause)
		if !k.save() {
			sleep.For(ctx, retrySavePause)
		}
	}
}

func (k *Keeper) keepReviewing(ctx context.Context) error {
	k.disownIfClone(ctx)
	for !k.isStopping() && ctx.Err() == nil {
		now := time.Now()
		k.reviewJava(now)
		k.reviewExits(now)
		k.reviewMove(now)
		k.reviewMulticast(now)
		sleep.Until(ctx, k.wake, time.Until(k.startDials(now)))
	}
	return nil
}

// reviewExits asks the mesh which of the unlinked peers are known to have exited.
//
// A peer may also have left while this node was down. A survivor, which has been running all along, would
// still count any peer that has not left, and would have added it to this node's member set.
func (k *Keeper) reviewExits(now time.Time) {
	members := k.e.Mesh.Frontier()
	k.update(func() {
		informed := k.book.find(func(p *peer) bool { return p.up && p.survivor && now.Sub(p.Since) >= k.e.Config.HeartbeatInterval }) != nil
		for _, p := range k.book.peers {
			if p.up || p.Java != "" || p.State == left {
				continue
			}
			if id := cache.NodeID(p.ID); members.Ended(id) || informed && p.inherited && !members.Counts(id) {
				k.book.setState(now, p, left)
			}
		}
		k.book.expire(now)
	})
}

// Awaited returns the name of a peer that was running when this node stopped, and that has not been dialled
// yet, or "". Replicated regions wait for it, as they do for a peer that discovery has found.
func (k *Keeper) Awaited() string {
	if k == nil {
		return ""
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if p := k.book.find(func(p *peer) bool { return !p.tried && p.State != left && p.Java == "" }); p != nil {
		return p.Name
	}
	return ""
}

// Missing lists the missing peers that the mesh does not track.
func (k *Keeper) Missing() []cache.MissingPeer {
	if k == nil {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.book.missing()
}

// Unlinked returns the names of the remembered Lateral peers that have no link, including the peers
// that have shut down cleanly.
func (k *Keeper) Unlinked() (names []string) {
	if k == nil {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, p := range k.book.peers {
		if !p.up && p.Java == "" {
			names = append(names, p.Name)
		}
	}
	return names
}

// Forget drops the unlinked peers that an operator's name refers to, and returns their full names.
func (k *Keeper) Forget(name string) (forgotten []string) {
	if k == nil {
		return nil
	}
	var javaAddrs []string
	k.update(func() {
		k.book.remove(func(p *peer) bool {
			if p.up || !p.isCalled(name) {
				return false
			}
			forgotten = append(forgotten, p.Name)
			if p.Java != "" {
				javaAddrs = append(javaAddrs, p.Name)
			}
			return true
		})
	})
	for _, addr := range javaAddrs {
		k.java.Forget(addr)
	}
	return forgotten
}

func (p *peer) isCalled(name string) bool {
	if p.Java != "" {
		host, _, _ := net.SplitHostPort(p.Name)
		return name == p.Name || name == host
	}
	return mesh.MatchesName(p.Name, name) || name == cache.NodeID(p.ID).String()
}

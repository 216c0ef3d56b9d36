// SPDX-License-Identifier: Apache-2.0

package settingstore

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/mesh"
)

// The frame types of the settings protocol. These are wire numbers.
const (
	frameSettings mesh.FrameType = 70
	frameConfirm  mesh.FrameType = 71
	frameStored   mesh.FrameType = 72
)

// The first byte of frameSettings. These are wire numbers.
const (
	entriesAreNew       = 0
	entriesWereMissed   = 1
	senderAwaitsCluster = 2 // no entries follow
	senderChangedBranch = 3 // all entries follow, and replace those that were sent before
)

// A Gossip replicates the shared settings between the mesh members that run a replicator.
//
// When a link comes up, each end sends all its entries. After that, each member forwards the
// entries that are new to it. The frames use the link's urgent lane, so a host has applied the
// primary's settings before it receives a lease or a later part of the log.
type Gossip struct {
	store    *Store
	mesh     *mesh.Mesh
	requests *mesh.Requests[string]
	stateOf  func(*mesh.Link) *linkState

	// awaiting is the set of processes that were waiting for their cluster at the same time as this
	// one.
	awaiting sync.Map

	branching      sync.Mutex    // guards takeovers and linkState.entries; lock it before Store.mu
	takeovers      int           // the number of takeovers that this host is attempting
	branchesDiffer chan struct{} // wakes FollowViews; capacity 1

	reporting sync.Mutex // guards Gossip.own, linkState.up and linkState.reported
	// own holds the settings in force on this host, as last passed to Report.
	own map[string]cache.Setting
}

// linkState is the Gossip's state for one link.
type linkState struct {
	entries  map[string]Entry // what the peer has sent; nil before its first frame
	up       bool
	reported map[string]cache.Setting
	unwatch  func()
	asked    chan struct{} // signals answerConfirms that pending is not empty; capacity 1

	mu      sync.Mutex // guards pending
	pending []uint64   // numbers of the peer's unanswered confirm requests
}

// NewGossip registers the protocol with a mesh that is not running yet.
func NewGossip(m *mesh.Mesh, store *Store) *Gossip {
	g := &Gossip{store: store, mesh: m, requests: mesh.NewRequests[string](m), branchesDiffer: make(chan struct{}, 1)}
	g.stateOf = mesh.PerLink(m, func(*mesh.Link) *linkState { return &linkState{unwatch: func() {}, asked: make(chan struct{}, 1)} })
	m.Handle(
		// The limit exceeds MaxBytes because partitioned hosts may each have filled their store.
		mesh.Frame{Type: frameSettings, Name: "settings", Needs: cache.WitnessPeer, Limit: 8 * MaxBytes, Receive: g.receiveSettings},
		mesh.Frame{Type: frameConfirm, Name: "confirm", Needs: cache.WitnessPeer, Receive: mesh.With(g.stateOf, (*linkState).receiveConfirm)},
		mesh.Frame{Type: frameStored, Name: "stored", Needs: cache.AnyPeer, Receive: g.receiveStored},
		mesh.Frame{Type: frameInForce, Name: "in-force", Needs: cache.WitnessPeer, Limit: MaxBytes, Receive: g.receiveReport},
	)
	m.On.LinkUp.Add(g.linkUp)
	m.On.LinkEnding.Add(func(l *mesh.Link) { g.stateOf(l).unwatch() })
	return g
}

func sharesSettings(l *mesh.Link) bool { return l.LayerHello() != nil }

func send(l *mesh.Link, t mesh.FrameType, payload []byte) {
	l.Out.SendUrgent([][]byte{mesh.AppendFrame(nil, t, payload)})
}

func (g *Gossip) linkUp(l *mesh.Link) {
	if !sharesSettings(l) {
		return
	}
	if g.awaitsCluster() {
		send(l, frameSettings, []byte{senderAwaitsCluster})
	}
	g.beginReports(l)
	l.AddLoop(func(ctx context.Context) { g.answerConfirms(ctx, l) })
	// Watch first delivers all entries, and then each change. Proposals, which apply only on this
	// host, are never sent. The first frame is sent even if it is empty, because it shows the branch.
	isFirst := true
	g.stateOf(l).unwatch = g.store.Watch(func(c Change) {
		kind := []byte{entriesAreNew}
		if c.Missed {
			kind[0] = entriesWereMissed
		}
		if c.isNewBranch {
			kind[0], c.Entries = senderChangedBranch, g.store.Entries()
		}
		entries := slices.DeleteFunc(slices.Clone(c.Entries), Entry.isProposed)
		if len(entries) > 0 || isFirst || c.isNewBranch {
			send(l, frameSettings, AppendEntries(kind, g.store.entriesFor(l, entries)))
		}
		isFirst = false
	})
}

func (g *Gossip) awaitsCluster() bool {
	return g.store.config.AwaitsCluster != nil && g.store.config.AwaitsCluster()
}

// WaitedWith reports whether the given process was connected to this one while both were waiting
// for their cluster.
func (g *Gossip) WaitedWith(process cache.NodeID) bool {
	_, waited := g.awaiting.Load(process)
	return waited
}

func (g *Gossip) receiveSettings(l *mesh.Link, p *mesh.Payload) error {
	kind := p.Byte()
	if kind == senderAwaitsCluster {
		if g.awaitsCluster() {
			g.awaiting.Store(l.Member().Node(), struct{}{})
		}
		return nil
	}
	entries, err := DecodeEntries(p.Rest)
	if err != nil {
		return mesh.ProtocolErrorf("%v", err)
	}
	// Ignore proposals, which apply only on their own host. That host's password must not become the cluster's.
	entries = slices.DeleteFunc(entries, Entry.isProposed)
	g.receiveEntries(l, Change{Entries: entries, Missed: kind != entriesAreNew, isNewBranch: kind == senderChangedBranch})
	return nil
}

// maxPending bounds a peer's unanswered confirm requests. Each of the peer's clients waits for at
// most one, and no peer has this many clients.
const maxPending = 1 << 20

func (s *linkState) receiveConfirm(p *mesh.Payload) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.pending) > maxPending {
		return mesh.ProtocolErrorf("too many requests to confirm settings")
	}
	s.pending = append(s.pending, p.Uvarint64())
	sleep.Wake(s.asked)
	return nil
}

func (s *linkState) takePending() (numbers []uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	numbers, s.pending = s.pending, nil
	return numbers
}

// answerConfirms answers the peer's confirm requests once the settings are on disk. It runs in its
// own goroutine, because the link's read loop must not wait for the disk.
func (g *Gossip) answerConfirms(ctx context.Context, l *mesh.Link) {
	s := g.stateOf(l)
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.asked:
		}
		numbers, problem := s.takePending(), ""
		// A closed link is replaced only after this loop has returned, so it must not hang together with the disk.
		saved := make(chan error, 1)
		go func() { saved <- g.store.Save() }()
		select {
		case <-ctx.Done():
			return
		case err := <-saved:
			if err != nil {
				problem = textfmt.Host(g.mesh.Name()) + " cannot store it: " + err.Error()
			}
		}
		if l.IsLightPeer() {
			problem = cmp.Or(problem, g.confirmForLightPeer(ctx, l))
		}
		for _, number := range numbers {
			send(l, frameStored, append(binary.AppendUvarint(nil, number), problem...))
		}
	}
}

// confirmForLightPeer confirms a change on behalf of a light peer (a light host whose regions are
// all databases). Light peers have no links to each other, so this host asks the other ones. It
// returns a description of the failure, or "".
func (g *Gossip) confirmForLightPeer(ctx context.Context, from *mesh.Link) (problem string) {
	if g.mesh.Config().LightPeer {
		return ""
	}
	others := slices.DeleteFunc(g.mesh.MemberList().Links(), func(l *mesh.Link) bool { return !l.IsLightPeer() || l == from })
	if err := g.confirmWith(ctx, others); err != nil {
		return err.Error()
	}
	return ""
}

func (g *Gossip) receiveStored(l *mesh.Link, p *mesh.Payload) error {
	number := p.Uvarint64()
	g.requests.Deliver(l, number, mesh.Clean(p.Rest, mesh.MaxReason))
	return nil
}

// Confirm blocks until every peer has stored and forwarded this member's entries, or has
// disconnected.
func (g *Gossip) Confirm(ctx context.Context) error {
	return g.confirmWith(ctx, g.mesh.MemberList().Links())
}

// confirmWith waits for the answers of all the links, and returns the first problem that they report.
func (g *Gossip) confirmWith(ctx context.Context, links []*mesh.Link) (problem error) {
	answers, expected, done := g.askToConfirm(links)
	defer done()
	for range expected {
		select {
		case <-ctx.Done():
			return cmp.Or(problem, context.Cause(ctx))
		case a := <-answers:
			if a.Value != "" && problem == nil {
				problem = errors.New(a.Value)
			}
		}
	}
	return problem
}

// askToConfirm sends a confirm request over the links that support it, and returns how many answers
// will arrive. The caller must call done.
func (g *Gossip) askToConfirm(links []*mesh.Link) (_ <-chan mesh.Response[string], expected int, done func()) {
	answers := make(chan mesh.Response[string], len(links))
	number := g.requests.Open(answers)
	for _, l := range links {
		asked := sharesSettings(l) && l.Permits(frameConfirm) && g.requests.Expect(l, number)
		if asked {
			send(l, frameConfirm, binary.AppendUvarint(nil, number))
			expected++
		}
	}
	return answers, expected, func() { g.requests.Close(number) }
}

// slowDiskTime is how long Replicate waits for the other disks once one disk has the entries. A disk
// that takes longer is faulty, as it is for keys.
const slowDiskTime = time.Second

// Replicate saves this member's entries, and blocks until the light hosts have them in force and the
// healthy disks have stored them. It fails with ErrNotStored if the disk of every host with all keys
// has failed. A witness's disk is waited for like the others, but is not enough by itself.
//
// The caller must also wait for the in-sync replicas, because Replicate stops waiting for a host
// whose disk is slow.
func (g *Gossip) Replicate(ctx context.Context) error {
	var witnesses, lights, others []*mesh.Link
	for _, l := range g.mesh.MemberList().Links() {
		switch {
		case l.Role() < cache.FullPeer:
			witnesses = append(witnesses, l)
		case l.IsLight():
			lights = append(lights, l)
		default:
			others = append(others, l)
		}
	}
	inForce, awaitedLights, endLights := g.askToConfirm(lights)
	defer endLights()
	stored, awaitedDisks, endOthers := g.askToConfirm(others)
	defer endOthers()
	witnessed, awaitedWitnesses, endWitnesses := g.askToConfirm(witnesses)
	defer endWitnesses()
	saved := make(chan error, 1)
	if g.store.IsPersisted() {
		go func() { saved <- g.store.Save() }()
		awaitedDisks++
	}

	slow := time.NewTimer(slowDiskTime)
	defer slow.Stop()
	var isOnDisk, isLate bool
	var failure string
	for awaitedLights > 0 || (awaitedDisks > 0 && !(isOnDisk && isLate)) || awaitedWitnesses > 0 {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-inForce:
			awaitedLights--
		case <-witnessed:
			awaitedWitnesses--
		case a := <-stored:
			awaitedDisks--
			isOnDisk, failure = isOnDisk || (a.Lost == nil && a.Value == ""), cmp.Or(failure, a.Value)
		case err := <-saved:
			awaitedDisks--
			if err != nil {
				failure = err.Error()
			}
			isOnDisk = isOnDisk || err == nil
		case <-slow.C:
			// A light peer has no links to the other light peers. It reaches them through the hosts
			// with all keys, and so needs their answers.
			isLate, awaitedWitnesses = !g.mesh.Config().LightPeer, 0
		}
	}
	if !isOnDisk && failure != "" {
		return fmt.Errorf("%w: %s", ErrNotStored, failure)
	}
	return nil
}

// Hosts report to each other the settings that they have in force, so that differences caused by
// their flags can be shown.

const frameInForce mesh.FrameType = 73

// PeerSettings holds the settings in force on one peer, by name.
type PeerSettings struct {
	Peer     cache.Party
	Settings map[string]cache.Setting
}

// Report sets the settings in force on this host, and sends them to all peers if they have changed.
// It retains the map.
func (g *Gossip) Report(settings map[string]cache.Setting) {
	g.reporting.Lock()
	defer g.reporting.Unlock()
	if maps.Equal(settings, g.own) {
		return
	}
	g.own = settings
	for _, l := range g.mesh.MemberList().Links() {
		g.sendReport(l)
	}
}

// sendReport sends this host's settings over l. The caller holds g.reporting.
func (g *Gossip) sendReport(l *mesh.Link) {
	if g.own != nil && g.stateOf(l).up {
		text, _ := json.Marshal(g.own) // strings cannot fail
		send(l, frameInForce, text)
	}
}

func (g *Gossip) beginReports(l *mesh.Link) {
	g.reporting.Lock()
	defer g.reporting.Unlock()
	g.stateOf(l).up = true
	g.sendReport(l)
}

func (g *Gossip) receiveReport(l *mesh.Link, p *mesh.Payload) error {
	var settings map[string]cache.Setting
	err := p.JSON(&settings)
	g.reporting.Lock()
	defer g.reporting.Unlock()
	g.stateOf(l).reported = settings
	return err
}

// Reported returns the settings in force on this host and on its connected peers. The caller must not change
// the maps.
func (g *Gossip) Reported() (own map[string]cache.Setting, peers []PeerSettings) {
	g.reporting.Lock()
	defer g.reporting.Unlock()
	for _, l := range g.mesh.MemberList().Links() {
		if l.Permits(frameInForce) {
			peers = append(peers, PeerSettings{l.Party(), g.stateOf(l).reported})
		}
	}
	return g.own, peers
}

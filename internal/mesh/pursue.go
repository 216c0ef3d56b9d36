// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/mutant"
	"lateral/internal/sleep"
)

const (
	minBackoff = 50 * time.Millisecond
	maxBackoff = 2 * time.Second
	// maxMissed replaces maxBackoff for a peer that had a link before. When a network heals,
	// that peer is back without notice, and this pause alone determines how long the two stay
	// apart. A hundred nodes that miss a killed one cause some 300 refused connections a
	// second on its host.
	maxMissed = 300 * time.Millisecond
)

// pursueAll keeps one pursuit running for every peer that the directory names.
func (m *Mesh) pursueAll(ctx context.Context) error {
	for {
		known := m.c.Directory.Peers()
		m.dropReplaced(slices.Concat(known, m.silentPeers()))
		m.supersede(known)
		m.On.MembersReported.emit() // before any dial
		wanted := map[string]Peer{}
		for _, p := range known {
			if p.ID != m.ID() && len(p.Addrs) > 0 && (p.Receive || p.ID == 0) {
				wanted[key(p)] = p
			}
		}
		m.letGo(wanted)
		m.mu.Lock()
		for k, p := range wanted {
			if m.pursuits[k] == nil && !m.closing {
				one, cancel := context.WithCancel(ctx)
				m.pursuits[k] = cancel
				m.group.Go(func() error { m.pursue(ctx, one, k, p.ID); return nil })
			}
		}
		m.mu.Unlock()
		rest := time.Now().Add(time.Duration(len(wanted)) * pursuePausePerPeer)
		select {
		case <-ctx.Done():
			return nil
		case <-m.c.Directory.Changed():
		case <-m.restartPursuits:
		}
		if d := time.Until(rest); d > 0 {
			sleep.For(ctx, d)
		}
	}
}

// letGo ends the pursuits of peers that are not wanted any more, and drops their failure
// reasons.
func (m *Mesh) letGo(wanted map[string]Peer) {
	explained := false
	m.mu.Lock()
	for k, cancel := range m.pursuits {
		if _, ok := wanted[k]; !ok {
			cancel()
			explained = explained || m.failures[k] != ""
			delete(m.pursuits, k)
			delete(m.failures, k)
		}
	}
	m.mu.Unlock()
	if explained {
		m.rowChanged()
	}
}

// pursuePausePerPeer collects changes of the directory that follow each other closely: while a
// cluster of N starts there are N of them, and each makes this node go through all peers.
const pursuePausePerPeer = 20 * time.Microsecond

func key(p Peer) string {
	if p.ID != 0 {
		return p.ID.String()
	}
	return p.Addrs[0]
}

// addrs returns the current addresses of a pursued peer.
func (m *Mesh) addrs(k string, id cache.NodeID) []string {
	if id != 0 {
		p, _ := m.c.Directory.Peer(id)
		return p.Addrs
	}
	for _, p := range m.c.Directory.Peers() {
		if len(p.Addrs) > 0 && key(p) == k {
			return p.Addrs
		}
	}
	return nil
}

// called returns the name of a pursued peer as shown to people, as far as it is known.
func (m *Mesh) called(k string) string {
	for _, p := range m.c.Directory.Peers() {
		if len(p.Addrs) > 0 && key(p) == k && p.Host != "" {
			return fmt.Sprintf("%.64s/%.64s.%.64s@%s", p.Host, p.Service, p.Endpoint, p.Addrs[0])
		}
	}
	return k
}

// supersede handles peers that the directory has dropped. One that had a link and never said
// goodbye may have removed elements without notice to this node.
func (m *Mesh) supersede(known []Peer) {
	believed := make(map[cache.NodeID]bool, len(known))
	for _, p := range known {
		believed[p.ID] = true
	}
	var lost []*Member
	m.mu.Lock()
	for _, p := range m.roster.All() {
		if believed[p.id] || p.Link() != nil {
			continue
		}
		if p.leftSilently() {
			lost = append(lost, p)
		}
		if !m.frontier.Ended(p.id) {
			continue // other members may wait for it, and its name is needed
		}
		dropped := m.roster.dropUnused(p)
		if dropped {
			m.arrived = max(m.arrived, p.acked.Load())
		}
	}
	m.mu.Unlock()
	if mutant.Off(mutant.SilentExitEmptiesInvalidated) {
		return
	}
	for _, p := range lost {
		m.c.Logger.Info("a peer did not shut down cleanly; emptying invalidated regions",
			"peer", p.Name(), "dropped", m.DropStale())
	}
}

// keepForgotten is how long the record of a peer is kept that has no link and is not in the
// directory any more: it may be about to send a hello.
const keepForgotten = time.Minute

// pursue keeps a link to one peer. It dials when there is none, with a jittered back-off, so
// that the nodes of a restarted cluster do not dial in step.
//
// A dial that has begun goes on when the pursuit ends (ctx), until all pursuits end (all): the
// peer's id may have become known in the meantime, and the peer is then pursued under that id.
func (m *Mesh) pursue(all, ctx context.Context, k string, id cache.NodeID) {
	backoff := minBackoff
	m.firstMove(ctx, id)
	for ctx.Err() == nil {
		if id != 0 {
			m.roster.ensure(id).waitGone(ctx)
			if ctx.Err() != nil {
				return
			}
		}
		if m.isClosing() {
			return
		}
		began := time.Now()
		addrs := m.addrs(k, id)
		if len(addrs) == 0 { // the directory has dropped it, and pursueAll is about to end this pursuit
			sleep.For(ctx, maxBackoff)
			continue
		}
		t := m.turn(ctx)
		if t == nil {
			return
		}
		if id != 0 && m.roster.ensure(id).Link() != nil {
			t.over()
			continue
		}
		l, err := m.dialAny(all, addrs, id, t)
		t.over()
		switch {
		case err != nil && ctx.Err() != nil:
			return
		case err == nil:
			m.note(k, "")
			m.serveLink(l)
			select {
			case <-l.done:
			case <-ctx.Done():
			}
		case errors.Is(err, errSelf) && id == 0, errors.Is(err, cache.ErrClosed):
			return
		case errors.Is(err, errDuplicate):
			m.note(k, "")
		default:
			m.note(k, err.Error())
			if p, ok := m.c.Directory.Peer(id); ok {
				m.dropReplaced([]Peer{p})
			}
		}
		if time.Since(began) > m.c.LinkTimeout {
			backoff = minBackoff
		}
		most := maxBackoff
		if id != 0 && m.roster.ensure(id).wasLinked() {
			most = m.missedAtMost()
		}
		backoff = min(backoff, most)
		sleep.For(ctx, backoff/2+rand.N(backoff))
		backoff = min(2*backoff, most)
	}
}

// waitLinked gives a peer some time to dial this node.
func (m *Mesh) waitLinked(ctx context.Context, id cache.NodeID, d time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	p := m.roster.ensure(id)
	for p.Link() == nil && ctx.Err() == nil {
		p.mu.Lock()
		news, active := p.news, p.active
		p.mu.Unlock()
		if active != nil {
			return
		}
		select {
		case <-news:
		case <-ctx.Done():
		}
	}
}

// note stores why a pursuit has no link, for the status, and logs a changed reason.
func (m *Mesh) note(k, reason string) {
	m.mu.Lock()
	old := m.failures[k]
	if m.pursuits[k] == nil {
		m.mu.Unlock()
		return
	}
	m.failures[k] = reason
	m.mu.Unlock()
	if reason != "" && reason != old {
		m.c.Logger.Warn("no link", "peer", m.called(k), "error", reason)
	}
	if reason != old {
		m.rowChanged()
	}
}

// A configured address may lead to several members in turn, for example a floating address, a
// load balancer or a DNS name. If it were not dialled any more once it has led to a member,
// two parts of a cluster that know of each other only by such an address would stay apart. So
// it is dialled again from time to time. As soon as any node of one part reaches the other
// part, all nodes of both parts learn of each other.
const (
	againEvery = 10 * time.Second // plus or minus a fifth
	aloneEvery = time.Second      // as long as there is no link at all
)

// anyone is the id for a dial that only finds out which member answers: it replaces no link.
const anyone = ^cache.NodeID(0)

// dialAgain dials the configured addresses, one at a time.
func (m *Mesh) dialAgain(ctx context.Context) error {
	last := time.Now()
	for ctx.Err() == nil {
		sleep.For(ctx, time.Duration((0.8+0.4*rand.Float64())*float64(aloneEvery)))
		if len(m.roster.Linked()) > 0 && time.Since(last) < againEvery || ctx.Err() != nil {
			continue
		}
		last = time.Now()
		addr := m.c.Directory.Again()
		if addr == "" {
			continue
		}
		t := m.turn(ctx)
		if t == nil {
			return nil
		}
		if l, err := m.dial(ctx, addr, anyone, t); err == nil {
			m.serveLink(l)
		}
		t.over()
	}
	return nil
}

// firstMove waits until this node may dial a peer that it has just learned of. The larger id
// leaves the first dial to the smaller, so that most pairs need only one dial.
func (m *Mesh) firstMove(ctx context.Context, id cache.NodeID) {
	if id == 0 {
		return
	}
	if m.ID() < id {
		if most := m.spread(); most > 0 {
			m.waitLinked(ctx, id, rand.N(most))
		}
		return
	}
	began := time.Now()
	for m.c.DialGrace > 0 && ctx.Err() == nil && m.roster.ensure(id).Link() == nil {
		d := m.c.DialGrace + 2*m.spread() - time.Since(began) // there may be more peers in the meantime
		if d <= 0 {
			return
		}
		m.waitLinked(ctx, id, d)
	}
}

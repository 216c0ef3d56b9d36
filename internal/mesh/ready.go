// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"fmt"
	"time"

	"lateral/cache"
)

// Lonely reports whether there is no link.
func (m *Mesh) Lonely() bool { return len(m.linked()) == 0 }

// Alone reports whether none of the peers that this node was linked with is left: each has
// said goodbye, or was silent for so long that the directory dropped it. After Run has
// returned, it tells whether this node was the last to leave.
func (m *Mesh) Alone() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range m.peers {
		p.mu.Lock()
		left := p.left || p.known.ID == 0
		p.mu.Unlock()
		if p.link() != nil || !left {
			return false
		}
	}
	return true
}

// RegionsChanged makes every link announce the regions created since its hello (a region may
// be created from jcs.default when it is first used), and compare the replicated ones, whose
// elements peers may have already.
func (m *Mesh) RegionsChanged() {
	m.waiting()
	for _, p := range m.linked() {
		if l := p.link(); l != nil {
			l.moreDue.Store(true)
			l.wake()
			if m.uncompared(p) {
				l.syncShared()
			}
		}
	}
}

// uncompared reports whether there is a replicated region that the last
// complete round with a peer did not compare.
func (m *Mesh) uncompared(p *peer) bool {
	for _, r := range m.c.Regions() {
		if r.Digest() != nil && p.syncedRegion(r.Name()) == 0 {
			return true
		}
	}
	return false
}

const (
	// settleTime is how long discovery has to find the first peer; a node without one by then
	// counts as alone.
	settleTime = time.Second
	// readyPatience is how long a region waits for peers that are known but not linked, or
	// linked but not answering.
	readyPatience = 30 * time.Second
)

// Unready returns why a region may still lack elements that peers hold, or "" once it does
// not; after that it always returns "". A region is ready when it has been bootstrapped and
// compared once with every linked peer that has it. It does not wait for peers that have not
// answered for readyPatience, nor, after settleTime, for those whose port refuses connections.
// Invalidated regions are ready at once.
func (m *Mesh) Unready(r Region) string {
	f := &m.bootstraps
	if r.Digest() == nil || !m.c.Receive || f.isReady(r.Name()) {
		return ""
	}
	since := f.seen(r.Name(), time.Now())
	if why := m.lacks(r.Name(), since); why != "" {
		return why
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ready[r.Name()] = true
	return ""
}

func (f *bootstraps) isReady(region string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.ready[region]
}

// seen returns since when a region has been waiting.
func (f *bootstraps) seen(region string, now time.Time) time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.since[region].IsZero() {
		f.since[region] = now
	}
	return f.since[region]
}

// waiting starts the wait of newly created regions.
func (m *Mesh) waiting() {
	for _, r := range m.c.Regions() {
		if r.Digest() != nil {
			m.bootstraps.seen(r.Name(), time.Now())
		}
	}
}

func (m *Mesh) lacks(region string, since time.Time) string {
	if percent, donors, ok := m.bootstraps.percent(region); ok {
		return fmt.Sprintf("filling %d %%, by %d peers", percent, donors)
	}
	linked := map[cache.NodeID]bool{}
	for _, p := range m.linked() {
		linked[p.id] = true
		if p.owes(region, since) {
			return "comparing with " + p.name()
		}
	}
	waited := time.Since(since)
	if waited >= readyPatience {
		return ""
	}
	known := false
	for _, p := range m.c.Directory.Peers() {
		if p.ID == m.me() || p.Stale || linked[p.ID] || len(p.Addrs) == 0 && p.ID == 0 {
			continue
		}
		if waited >= settleTime && len(p.Addrs) > 0 && m.absent(&trace{identity: identity{ID: id(p.ID)}, addrs: p.Addrs}, "") {
			continue // its process has ended or does not listen yet, so it has nothing to send
		}
		if known = true; p.Receive || p.ID == 0 {
			return "no link yet with " + m.called(key(p))
		}
	}
	if waited < settleTime && len(linked) == 0 && !known {
		return "looking for peers"
	}
	return ""
}

// owes reports whether a peer that has a region is still to be compared with, and is making
// progress.
func (p *peer) owes(region string, since time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.active
	if l == nil || !l.peerHello.Receive || p.shares[region] != replicates || p.rounds.regions[region] > 0 {
		return false
	}
	heard := time.Unix(0, max(l.syncHeard.Load(), l.since.UnixNano(), since.UnixNano()))
	return time.Since(heard) < readyPatience
}

// SyncProgress returns a number that grows while elements are compared or copied.
func (m *Mesh) SyncProgress() uint64 {
	return uint64(m.counters.syncBytesIn.Load() + m.counters.syncBytesOut.Load())
}

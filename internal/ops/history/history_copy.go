// SPDX-License-Identifier: Apache-2.0

package history

import (
	"context"
	"maps"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
)

// Each node keeps a copy of the history of the next member in name order. The copy is shown while
// that member is unreachable, and the member fetches it back after a restart.

const (
	backupEvery = 30 * time.Second
	// copyEventsEvery is much shorter than backupEvery, because one outage often follows another, and
	// only the surviving member has recorded the first.
	copyEventsEvery = 2 * time.Second
	// findPeersEvery is how often a process that has just started looks for new links.
	findPeersEvery = 50 * time.Millisecond
	// maxAskedPeers limits the peers that a new process asks for its earlier events. In a larger
	// cluster, Monitor.restore finds the peer with the copy a little later.
	maxAskedPeers = 8
	maxCopies     = 4
)

// A historyCopy is a copy of one member's history, at the coarse resolutions.
type historyCopy struct {
	store   *seriesStore
	journal journal
	// eventsEnd is the Unix time up to which the journal is complete. It may be later than the store's end.
	eventsEnd int64
}

// withNeighbour calls update for the next member in name order. It skips members that record no history.
func (m *Monitor) withNeighbour(update func(peer) error) {
	peers := slices.DeleteFunc(m.peers(), func(p peer) bool { return p.Peer == m.name })
	next := max(slices.IndexFunc(peers, func(p peer) bool { return p.Peer > m.name }), 0)
	for _, p := range slices.Concat(peers[next:], peers[:next]) {
		if err := update(p); err != errDisabled {
			return // after any other error, the next round resumes the copy
		}
	}
}

// backUp updates this node's copy of its neighbour's history.
func (m *Monitor) backUp(ctx context.Context) {
	m.withNeighbour(func(p peer) error { return m.copyFrom(ctx, p, p.Peer) })
}

// exchangeCopies restores this node's earlier history, and keeps the copy of the neighbour's history
// up to date, until ctx is done.
//
// A rolling restart stops the next host as soon as this node is ready. That host may hold the only copy
// of this node's earlier history, and its own history may have had its only copy in this node's previous
// process. A new process therefore fetches both as soon as it has a link.
func (m *Monitor) exchangeCopies(ctx context.Context) {
	began, asked, restored := time.Now(), map[cache.NodeID]bool{}, false
	eventsCopied, plotsCopied := began, began
	for ctx.Err() == nil {
		hasNewPeer := false
		for _, p := range m.peers() {
			// A light host keeps no events of others, and hundreds of them may have the same peers.
			if !asked[p.Node] && len(asked) < maxAskedPeers && p.HubOf == 0 && !p.LightPeer && m.copyEventsOf(ctx, p, m.name) != errNoAnswer {
				asked[p.Node], hasNewPeer = true, true
			}
		}
		if hasNewPeer || time.Since(eventsCopied) >= copyEventsEvery {
			eventsCopied = time.Now()
			m.copyEvents(ctx)
		}
		if hasNewPeer || time.Since(plotsCopied) >= backupEvery {
			// The peer with the copy may link later than the other peers.
			restored = restored || m.restore(ctx) && time.Since(began) >= backupEvery
			plotsCopied = time.Now()
			m.backUp(ctx)
		}
		if time.Since(began) < linkingTime {
			sleep.For(ctx, findPeersEvery)
		} else {
			sleep.For(ctx, copyEventsEvery)
		}
	}
}

// copyEvents updates this node's copy of the neighbour's events, and of the latest step of its plots.
func (m *Monitor) copyEvents(ctx context.Context) {
	m.withNeighbour(func(p peer) error {
		if p.HubOf != 0 { // This is a light host, and hundreds of those may have the same neighbour.
			return nil
		}
		// Readers use the newest copy, so a copy with only events would hide the plots on another member.
		// This asks for nothing until another step of the plots is complete.
		if err := m.copyFrom(ctx, p, p.Peer); err != nil {
			return err
		}
		return m.copyEventsOf(ctx, p, p.Peer)
	})
}

// copyEventsOf fetches from p the events of member that the local copy may lack.
func (m *Monitor) copyEventsOf(ctx context.Context, p peer, member string) error {
	now, span := m.source.Now().Unix(), int64(day)
	m.mu.Lock()
	// Overlap with the previous request, because the ends of ongoing events have advanced.
	if c := m.copies[member]; c != nil && member != m.name {
		span = min(span, max(now-c.eventsEnd, 0)+int64(2*backupEvery/time.Second))
	}
	m.mu.Unlock()
	a := p.ask(ctx, request{Query: &query{From: now - span, Step: span, Points: 1, Metrics: []metric{metricUp}, Member: member}})
	if a.err != nil || len(a.Reports) == 0 {
		return a.err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.copyLocked(member)
	c.addEvents(member, a.Reports[0].Events)
	c.eventsEnd = now
	return nil
}

func (c *historyCopy) addEvents(member string, events []Finding) {
	for _, e := range observedBy(member, events) {
		c.journal.update(e)
	}
}

// copyLocked returns the local copy of a member's history, and creates it if necessary. The caller holds m.mu.
func (m *Monitor) copyLocked(member string) *historyCopy {
	if m.copies[member] != nil {
		return m.copies[member]
	}
	// At the limit, evict the copy that ends earliest, but never the restored history of this node.
	if len(m.copies) == maxCopies {
		others := slices.DeleteFunc(slices.Collect(maps.Keys(m.copies)), func(name string) bool { return name == m.name })
		delete(m.copies, slices.MinFunc(others, func(a, b string) int { return int(m.copies[a].store.end - m.copies[b].store.end) }))
	}
	m.copies[member] = &historyCopy{store: newStore(0, 100)}
	return m.copies[member]
}

// restore fetches the history of this service's previous process from the peer that has the newest
// copy. It returns true if it succeeded, or if all peers answered and none has a copy. Otherwise
// the caller should try again later.
func (m *Monitor) restore(ctx context.Context) bool {
	peers := m.peers()
	// Ask all peers for a single data point, only to learn which peer has the newest copy.
	probe := &query{From: m.source.Now().Unix() - day, Step: 1, Points: 1, Metrics: []metric{metricUp}, Member: m.name}
	newest, holder, answered := int64(0), -1, len(peers) > 0
	for i, a := range askAll(ctx, peers, request{Query: probe}) {
		answered = answered && a.err != errNoAnswer
		for _, r := range a.Reports {
			if r.Copy > newest {
				newest, holder = r.Copy, i
			}
		}
	}
	if holder < 0 {
		return answered
	}
	return m.copyFrom(ctx, peers[holder], m.name) == nil
}

// copyFrom fetches from p the part of member's history that the local copy lacks. It requests the
// last hour in steps of 10 seconds, and the time before that in steps of 4 minutes.
func (m *Monitor) copyFrom(ctx context.Context, p peer, member string) error {
	now := m.source.Now().Unix() - settleSeconds
	low, high := coarse[1].step, coarse[0].step
	from := (now - day) / low * low
	m.mu.Lock()
	if c := m.copies[member]; c != nil {
		from = max(from, c.store.end)
	}
	m.mu.Unlock()
	for _, part := range []struct{ step, end int64 }{{low, now - high*coarse[0].slots}, {high, now}} {
		q := &query{From: from, Step: part.step, Points: int((part.end - from) / part.step), Member: member}
		if q.Points < 1 {
			continue
		}
		a := p.ask(ctx, request{Query: q})
		if a.err != nil {
			return a.err
		}
		if len(a.Reports) > 0 {
			m.storeCopy(q, &a.Reports[0])
		}
		from = q.time(q.Points)
	}
	return nil
}

// storeCopy adds r, the answer to q, to the local copy of q.Member's history.
func (m *Monitor) storeCopy(q *query, r *historyReport) {
	t := r.table(q.Points)
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.copyLocked(q.Member)
	values := map[seriesKey]float32{}
	// Skip the intervals in which the member was not recording, so that they stay gaps instead of
	// zeros.
	for i, recorded := range t.total(metricUp, q.Points) {
		if recorded == 0 {
			continue
		}
		for k, row := range t {
			values[k] = row[i]
		}
		c.store.add(q.time(i), q.Step, values)
	}
	c.addEvents(q.Member, r.Events)
}

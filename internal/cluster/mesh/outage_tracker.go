// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
)

// An OutageTracker wraps a Directory, and records since when its endpoint may have missed changes
// from its peers.
//
// An outage begins when a peer loses its link without a goodbye. It ends when a new link has
// delivered all of the peer's changes (caughtUp). If discovery drops the peer instead, the mesh
// empties the regions that may be stale, and the outage ends after the delay in Settle.
//
// The exported fields must be set before the tracker is passed to New. The method Since takes a
// lock only when such a delay has just expired.
type OutageTracker struct {
	Directory
	// Settle is how long the mesh may take to notice that discovery has dropped a peer.
	Settle time.Duration

	// state summarizes the current outages by their earliest start and earliest known end; nil if
	// there are none.
	state  atomic.Pointer[outage]
	losses atomic.Uint64

	mu     sync.Mutex // guards what follows, and the writing of state
	missed map[cache.NodeID]outage
}

// An outage is a period during which a peer's changes may have been missed. A zero until means that
// its end is not known yet.
type outage struct{ since, until time.Time }

func (s *outage) over(now time.Time) bool { return !s.until.IsZero() && !now.Before(s.until) }

// Since returns when the oldest current outage began; ok is false if there is none.
func (s *OutageTracker) Since() (since time.Time, ok bool) {
	p := s.state.Load()
	if p != nil && p.over(time.Now()) {
		s.mu.Lock()
		s.publishSummaryLocked()
		p = s.state.Load()
		s.mu.Unlock()
	}
	if p == nil {
		return time.Time{}, false
	}
	return p.since, true
}

// Losses counts links that ended without a goodbye. It may be one too high for a moment while
// a goodbye is being processed.
func (s *OutageTracker) Losses() uint64 { return s.losses.Load() }

// Linked records that a link came up or went down.
func (s *OutageTracker) Linked(id cache.NodeID, up bool) {
	s.mu.Lock()
	d, missed := s.missed[id]
	switch {
	case !up:
		if !missed || d.over(time.Now()) {
			d.since = time.Now()
		}
		d.until = time.Time{}
		s.losses.Add(1)
		s.setOutageLocked(id, d)
	// Discovery had dropped the peer, so its outage was set to end on a timer. Now that the peer is
	// back, the outage must last until caughtUp is called.
	case missed && !d.until.IsZero():
		d.until = time.Time{}
		s.setOutageLocked(id, d)
	}
	s.mu.Unlock()
	s.Directory.Linked(id, up)
}

// caughtUp ends the outage of a peer that has now sent everything it had changed. A new link
// alone is not enough: it may go silent before it has delivered anything.
func (s *OutageTracker) caughtUp(id cache.NodeID) {
	if s.state.Load() == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, missed := s.missed[id]; missed {
		delete(s.missed, id)
		s.publishSummaryLocked()
	}
}

// Left handles a peer's goodbye, and is called right after its link has closed. Discovery may
// already have dropped the peer in between, because of the peer's goodbye datagram.
func (s *OutageTracker) Left(id cache.NodeID) {
	s.cancelOutage(id)
	s.Directory.Left(id)
}

// cancelOutage ends the outage of a peer from which no change is missing, and takes it out of the
// Losses count.
func (s *OutageTracker) cancelOutage(id cache.NodeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, missed := s.missed[id]; missed {
		delete(s.missed, id)
		s.losses.Add(^uint64(0))
		s.publishSummaryLocked()
	}
}

// Peers returns the peers that discovery reports. As a side effect, the outage of any peer that is
// no longer reported is set to end after Settle, by which time the mesh has noticed the loss too.
func (s *OutageTracker) Peers() []Peer {
	peers := s.Directory.Peers()
	if s.state.Load() == nil {
		return peers
	}
	believed := make(map[cache.NodeID]bool, len(peers))
	for _, p := range peers {
		believed[p.ID] = true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, d := range s.missed {
		if d.until.IsZero() && !believed[id] {
			d.until = time.Now().Add(s.Settle)
			s.setOutageLocked(id, d)
		}
	}
	return peers
}

// setOutageLocked stores a peer's outage and updates the summary. The caller holds s.mu.
func (s *OutageTracker) setOutageLocked(id cache.NodeID, d outage) {
	if s.missed == nil {
		s.missed = map[cache.NodeID]outage{}
	}
	s.missed[id] = d
	s.publishSummaryLocked()
}

// publishSummaryLocked drops the outages that are over, and stores a summary of the others in
// s.state. The caller holds s.mu.
func (s *OutageTracker) publishSummaryLocked() {
	now := time.Now()
	var all *outage
	for id, d := range s.missed {
		if d.over(now) {
			delete(s.missed, id)
			continue
		}
		if all == nil {
			all = &outage{since: d.since, until: d.until}
		}
		if d.since.Before(all.since) {
			all.since = d.since
		}
		if all.until.IsZero() || !d.until.IsZero() && d.until.Before(all.until) {
			all.until = d.until
		}
	}
	s.state.Store(all)
}

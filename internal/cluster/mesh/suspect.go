// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
)

// An OutageTracker is a Directory that records since when its endpoint may have missed changes of
// its peers. An outage begins when a peer loses its link without a goodbye, and ends when a
// new link has delivered everything that the peer had changed (caughtUp). For a peer that
// discovery has dropped it ends after Settle, because the mesh then empties invalidated
// regions.
//
// The fields are set before it is passed to New. Since takes a lock only once each time an
// outage ends by Settle.
type OutageTracker struct {
	Directory
	// Settle is how long the mesh may take to notice that discovery has dropped a peer.
	Settle time.Duration

	state  atomic.Pointer[outage] // of all current outages; nil: there is none. Its until is the earliest end by Settle
	losses atomic.Uint64

	mu     sync.Mutex // guards what follows, and the writing of state
	missed map[cache.NodeID]outage
}

// A outage is the time during which changes may have been missed. A zero until means that the
// outage goes on.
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
	case missed && !d.until.IsZero(): // discovery reports it again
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

// Left handles a goodbye, right after the end of the peer's link. Discovery may have dropped
// the peer in between because of its datagram.
func (s *OutageTracker) Left(id cache.NodeID) {
	s.cancelOutage(id)
	s.Directory.Left(id)
}

// cancelOutage ends the outage of a peer from which no change is missing, and does not count it as a loss.
func (s *OutageTracker) cancelOutage(id cache.NodeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, missed := s.missed[id]; missed {
		delete(s.missed, id)
		s.losses.Add(^uint64(0))
		s.publishSummaryLocked()
	}
}

// Peers returns the peers that discovery reports. The outage of a peer that is not among them
// ends after Settle, by which time the mesh has noticed, too.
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

// setOutageLocked and sum are called with mu held.
func (s *OutageTracker) setOutageLocked(id cache.NodeID, d outage) {
	if s.missed == nil {
		s.missed = map[cache.NodeID]outage{}
	}
	s.missed[id] = d
	s.publishSummaryLocked()
}

// publishSummaryLocked drops the outages that are over and publishes a summary of the others.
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

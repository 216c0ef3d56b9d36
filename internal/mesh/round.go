// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"lateral/internal/converge"
)

// syncSurvivors starts a sync with every remaining peer after one has gone that could not hand
// over everything: some of them may have its last changes and others not. Each node does so
// when it notices, after it has read all that arrived on the link; so of any two nodes, the
// later one compares what both have.
func (m *Mesh) syncSurvivors(lost *Link) {
	if !m.c.Receive || m.isClosing() {
		return
	}
	for _, p := range m.roster.Linked() {
		if l := p.Link(); l != nil && p != lost.peer {
			l.RequestRound()
		}
	}
}

// Compare requests a sync with every peer, now or as soon as it is linked again.
func (m *Mesh) Compare() {
	for _, p := range m.roster.All() {
		if l := p.Link(); l != nil {
			l.RequestRound()
			continue
		}
		p.mu.Lock()
		p.rounds.ask()
		p.mu.Unlock()
	}
}

// syncedRegion returns the number of the last complete round if it compared this region,
// otherwise 0.
func (p *Member) syncedRegion(name string) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.rounds.regions[name]
}

// wants reports whether a round is due, and its number.
func (r *rounds) wants() (uint64, bool) { return r.begun + 1, r.asked > r.begun }

// complete records a complete round and wakes the goroutines that wait for it.
func (p *Member) complete(n, lost uint64, regions []Region) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.healed = max(p.healed, lost)
	p.rounds.done = n
	p.rounds.regions = make(map[string]uint64, len(regions))
	for _, r := range regions {
		p.rounds.regions[r.Name()] = n
	}
	p.announceLocked()
}

// A round is the state of a round that this side started.
type round struct {
	n         uint64
	all       []Region
	wanted    []part                   // parts of them not compared yet
	bootstrap Region                   // a region that differs so much that it is bootstrapped
	refused   map[string]bool          // regions that the peer refused to send
	front     uint64                   // see converge.Frontier.Round
	lost      uint64                   // when the round began, the end of the changes of our log that the peer had missed
	coverages map[string]*peerCoverage // the peer's, as of its first answer; nil before
	repeats   int                      // see repeatIfMerging
	ended     bool                     // all are compared; only the peer's confirmation is missing
	heard     time.Time                // when it began, or when its last frame arrived
}

// A theirRound is the state of a round that the peer started.
type theirRound struct {
	n, next   uint64
	front     uint64
	lost      uint64 // as in round
	heard     time.Time
	coverages map[string]*peerCoverage // the peer's when it began
	regions   []string                 // that it has compared
	late      bool                     // no progress for syncPatience: our round need not wait for it
}

// beginRound starts a round if one is due and nothing prevents it.
func (s *syncer) beginRound() error {
	p := s.l.peer
	if s.yields() {
		return nil
	}
	p.mu.Lock()
	n, due := p.rounds.wants()
	if due {
		p.rounds.begun = n
	}
	lost := p.lost.to
	p.mu.Unlock()
	if !due {
		return nil
	}
	front := s.l.m.frontier.Round()
	if !s.l.m.c.Receive || !s.l.peerHello.Receive {
		s.l.m.frontier.Synced(p.id, front)
		p.complete(n, lost, nil)
		return nil
	}
	s.deferred = false
	s.round = &round{n: n, front: front, lost: lost, heard: time.Now(), refused: map[string]bool{}}
	for _, r := range s.l.m.c.Regions() {
		if r.Digest() != nil {
			s.round.all = append(s.round.all, r)
			s.round.wanted = append(s.round.wanted, part{r, converge.All})
		}
	}
	s.l.queueCoverage()
	return s.send(frameRound, binary.BigEndian.AppendUint64(binary.AppendUvarint(nil, n), s.l.m.c.Log.Next()))
}

// yields reports whether a round of the peer goes first.
func (s *syncer) yields() bool {
	return s.deferred || s.their != nil && !s.their.late
}

// handleRound handles the frames that start and end a round.
func (s *syncer) handleRound(t FrameType, sc *Payload) error {
	n := sc.Uvarint64()
	switch t {
	case frameRound:
		next := sc.Uint64()
		if err := sc.Err(); err != nil {
			return err
		}
		s.crossed = s.round != nil && s.l.own.ID < s.l.peerHello.ID
		if s.their, s.theirs = nil, nil; s.crossed {
			return nil // the peer will notice that our round goes first
		}
		s.dropRound()
		s.l.peer.mu.Lock()
		lost := s.l.peer.lost.to
		s.l.peer.mu.Unlock()
		s.their = &theirRound{n: n, next: next, lost: lost, front: s.l.m.frontier.Round(), heard: time.Now(), coverages: s.l.peer.knownCoverages()}
		s.l.queueCoverage()
	case frameEnd:
		if err := sc.Err(); err != nil || s.crossed {
			return err
		}
		if s.their == nil || s.their.n != n {
			return fmt.Errorf("%w: the end of round %d, which has not begun", ErrProtocol, n)
		}
		p := s.l.peer
		if s.their.next >= p.replayed.Load() { // otherwise it began before the peer fixed the end of its replay
			s.l.m.frontier.Synced(p.id, s.their.front)
		}
		p.mu.Lock()
		p.rounds.through = s.their.next
		p.healed = max(p.healed, s.their.lost)
		p.announceLocked()
		p.mu.Unlock()
		s.l.m.inheritCoverage(s.their.regions, s.their.coverages)
		s.their, s.theirs, s.deferred = nil, nil, false
		s.l.compared()
		return s.send(frameEnded, binary.AppendUvarint(nil, n))
	case frameEnded:
		if err := sc.Err(); err != nil {
			return err
		}
		if o := s.round; o != nil && o.ended && o.n == n {
			s.round = nil
			s.l.m.bootstraps.compared(o.all)
			s.l.m.frontier.Synced(s.l.peer.id, o.front)
			s.l.m.inheritCoverage(namesOf(o.all), o.coverages)
			s.l.m.reunion.merged(s.l)
			s.l.peer.complete(n, o.lost, o.all)
			s.l.compared()
		}
	}
	return nil
}

// compared is called when a round of either side is complete.
func (l *Link) compared() {
	l.proven.Store(true)
	l.m.ackers.Wake()
	l.m.supervisor.wake()
	l.m.layer.Advanced()
}

func namesOf(regions []Region) (names []string) {
	for _, r := range regions {
		names = append(names, r.Name())
	}
	return names
}

// Repair syncs this node with all others that replicate the region, twice: the second pass
// sends what the first has brought here to the peers that were synced earlier.
func (m *Mesh) Repair(ctx context.Context, region string) error {
	for range 2 {
		links, _ := m.roster.ReplicaLinks(region)
		for _, l := range links {
			n := l.RequestRound()
			for l.peer.syncedRegion(region) < n {
				l.peer.mu.Lock()
				news, active := l.peer.news, l.peer.active
				l.peer.mu.Unlock()
				if l.peer.syncedRegion(region) >= n {
					break
				}
				if active != l {
					return ProtocolErrorf("the link with %s ended in a sync", l.peer.Name())
				}
				select {
				case <-news:
				case <-ctx.Done():
					return ctx.Err()
				}
			}
		}
	}
	return nil
}

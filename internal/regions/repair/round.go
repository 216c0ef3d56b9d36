// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/mesh"
)

// Compare requests a sync with every peer, now or as soon as it is linked again.
func (rp *Repairer) Compare() {
	for _, p := range rp.peers(rp.memberList.All()) {
		p.Member.Compare()
	}
}

// Repair syncs this node with all others that replicate the region, twice: the second pass
// sends what the first has brought here to the peers that were synced earlier.
func (rp *Repairer) Repair(ctx context.Context, region string) error {
	for range 2 {
		links, _ := rp.memberList.ReplicaLinks(region)
		for _, l := range links {
			if !l.Member().Replicates(region) {
				continue
			}
			if err := l.AwaitRound(ctx, region); err != nil {
				return err
			}
		}
	}
	return nil
}

// A round is the state of a round that this side started.
type round struct {
	n          uint64
	all        []mesh.Region
	wanted     []syncRange              // parts of them not compared yet
	bootstrap  mesh.Region              // a region that differs so much that it is bootstrapped
	refused    map[string]bool          // regions that the peer refused to send
	front      uint64                   // see converge.Frontier.Round
	lost       uint64                   // when the round began, the end of the changes of our log that the peer had missed
	coverages  map[string]*peerCoverage // the peer's, as of its first answer; nil before
	repeats    map[syncRange]int        // see repeatIfMerging
	ended      bool                     // all are compared; only the peer's confirmation is missing
	progressed time.Time                // when it began, or when its last frame arrived
}

// A incomingRound is the state of a round that the peer started.
type incomingRound struct {
	n, next    uint64
	front      uint64
	lost       uint64 // as in round
	progressed time.Time
	coverages  map[string]*peerCoverage // the peer's when it began
	regions    []string                 // that it has compared
	late       bool                     // no progress for SyncTimeout: our round need not wait for it
}

// beginRound starts a round if one is due and nothing prevents it.
func (s *syncer) beginRound() error {
	p := s.l.peer
	if s.yields() {
		return nil
	}
	n, lost, due := p.Member.BeginRound()
	if !due {
		return nil
	}
	front := s.rp.frontier.Round()
	if !s.rp.c.Receive || !s.l.process.Receive {
		s.rp.frontier.Synced(p.Member.ID(), front)
		p.Member.CompleteRound(n, lost, nil)
		return nil
	}
	s.deferred = false
	s.round = &round{n: n, front: front, lost: lost, progressed: time.Now(), refused: map[string]bool{}, repeats: map[syncRange]int{}}
	for _, r := range s.rp.c.Regions() {
		if r.Mode().Replicated() && p.Member.Merges(r) {
			s.round.all = append(s.round.all, r)
			s.round.wanted = append(s.round.wanted, syncRange{r, converge.All})
		}
	}
	s.l.queueCoverage(0)
	return s.send(frameRound, binary.BigEndian.AppendUint64(binary.AppendUvarint(nil, n), s.rp.c.Log.Next()))
}

// yields reports whether a round of the peer goes first.
func (s *syncer) yields() bool {
	return s.deferred || (s.peerRound != nil && !s.peerRound.late)
}

// handleRound handles the frames that start and end a round.
func (s *syncer) handleRound(t mesh.FrameType, sc *mesh.Payload) error {
	n := sc.Uvarint64()
	switch t {
	case frameRound:
		next := sc.Uint64()
		if err := sc.Err(); err != nil {
			return err
		}
		s.crossed = s.round != nil && s.l.Link.HasSmallerID()
		s.peerRound, s.incoming = nil, nil
		if s.crossed {
			return nil // the peer will notice that our round goes first
		}
		s.dropRound()
		lost := s.l.peer.Member.State().Lost
		s.peerRound = &incomingRound{n: n, next: next, lost: lost, front: s.rp.frontier.Round(), progressed: time.Now(), coverages: s.l.peer.knownCoverages()}
		s.l.queueCoverage(0)
	case frameEnd:
		if err := sc.Err(); err != nil || s.crossed {
			return err
		}
		if s.peerRound == nil || s.peerRound.n != n {
			return fmt.Errorf("%w: the end of round %d, which has not begun", mesh.ErrProtocol, n)
		}
		p := s.l.peer
		if s.peerRound.next >= p.Member.State().Replayed { // otherwise it began before the peer fixed the end of its replay
			s.rp.frontier.Synced(p.Member.ID(), s.peerRound.front)
		}
		p.Member.CompletePeerRound(s.peerRound.next, s.peerRound.lost)
		s.rp.inheritCoverage(s.peerRound.regions, s.peerRound.coverages)
		s.peerRound, s.incoming, s.deferred = nil, nil, false
		s.l.Link.NoteRoundComplete()
		return s.send(frameEnded, binary.AppendUvarint(nil, n))
	case frameEnded:
		if err := sc.Err(); err != nil {
			return err
		}
		if o := s.round; o != nil && o.ended && o.n == n {
			s.round = nil
			s.rp.bootstraps.compared(o.all)
			s.rp.frontier.Synced(s.l.peer.Member.ID(), o.front)
			s.rp.inheritCoverage(namesOf(o.all), o.coverages)
			s.rp.restartWait.merged(s.l)
			s.l.peer.Member.CompleteRound(n, o.lost, o.all)
			s.l.Link.NoteRoundComplete()
		}
	}
	return nil
}

func namesOf(regions []mesh.Region) (names []string) {
	for _, r := range regions {
		names = append(names, r.Name())
	}
	return names
}

// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"time"

	"lateral/internal/converge"
	"lateral/internal/mutant"
)

// serveSync is the loop of a link that answers the peer's syncs and runs this side's rounds:
// on request (RequestRound), and every SyncEvery by the smaller id.
func (l *Link) serveSync(ctx context.Context) {
	every := l.m.c.SyncEvery
	next := time.NewTimer(every/2 + rand.N(every))
	defer next.Stop()
	patience := time.NewTimer(syncPatience)
	defer patience.Stop()
	l.peer.mu.Lock()
	// Repeat what the previous link left incomplete. With a peer that was never met, a round
	// must begin after its replay or gap, so these request it.
	l.peer.rounds.again(!l.peer.met.Load() && l.peerHello.Version >= frontVersion && l.m.c.Receive && l.peerHello.Receive)
	if l.peer.flappingLocked() {
		l.peer.rounds.ask() // to prove the link
	}
	l.peer.mu.Unlock()
	defer l.m.pokeSyncs()
	defer l.m.bootstraps.lost(l)
	l.pokeSync()
	s := &syncer{l: l, ctx: ctx}
	for {
		select {
		case <-ctx.Done():
			return
		case <-l.syncPoke:
		case <-patience.C:
			s.outOfPatience()
		case <-next.C:
			if l.own.ID < l.peerHello.ID && !mutant.Off(mutant.PeriodicSync) {
				l.RequestRound()
			}
			next.Reset(every/2 + rand.N(every))
		case f := <-l.syncIn:
			l.syncWaiting.Add(-int64(len(f.Rest)))
			l.HoldFrontier()
			err := s.handle(f)
			l.ReleaseFrontier()
			if err != nil {
				l.end(err)
				return
			}
		}
		if err := s.progress(); err != nil {
			l.end(err)
			return
		}
		if d, ok := s.patience(); ok {
			patience.Reset(d)
		} else {
			patience.Stop()
		}
	}
}

func (s *syncer) handle(f Payload) error {
	s.received(f.Frame.Type, len(f.Rest))
	sc := &f
	switch f.Frame.Type {
	case frameRound, frameEnd, frameEnded:
		return s.handleRound(f.Frame.Type, sc)
	}
	n := sc.Uvarint64()
	if err := sc.Err(); err != nil {
		return err
	}
	switch f.Frame.Type {
	case frameRoot, frameWhich, frameOn, frameWant, frameFill:
		return s.answer(f.Frame.Type, n, sc)
	}
	o := s.ours
	if o == nil || o.n != n {
		return nil // an answer to an abandoned sync
	}
	s.active(true, false)
	if s.round != nil && s.round.coverages == nil {
		s.round.coverages = s.l.peer.knownCoverages()
	}
	switch f.Frame.Type {
	case frameCells:
		return s.takeCells(o, sc)
	case frameKeys:
		return s.takeKeys(o, sc)
	case frameNext:
		return s.takeNext(o)
	case frameShare:
		return s.takeShare(o, sc)
	case frameLater:
		return s.takeLater(o)
	}
	s.over() // frameSame
	return nil
}

// progress continues this side's round as far as possible without a frame from the peer.
func (s *syncer) progress() error {
	if s.round != nil && s.ours == nil && len(s.round.wanted) > 0 {
		p := s.round.wanted[0]
		if p.g == converge.All {
			if t, err := s.bootstrap(p.r); t != compares || err != nil {
				return err
			}
		}
		s.round.wanted = s.round.wanted[1:]
		return s.compare(p)
	}
	if o := s.round; o != nil && s.ours == nil && !o.ended {
		o.ended = true
		return s.send(frameEnd, binary.AppendUvarint(nil, o.n))
	}
	if s.round == nil {
		if err := s.beginRound(); err != nil || s.round == nil {
			return err
		}
		return s.progress()
	}
	return nil
}

// patience returns how much time the peer has left before outOfPatience acts; ok is false
// while nothing is expected from it.
func (s *syncer) patience() (d time.Duration, ok bool) {
	switch {
	case s.round != nil && (s.ours != nil || s.round.ended):
		// a single want may be answered with gigabytes of elements
		heard := max(s.round.heard.UnixNano(), s.l.syncHeard.Load())
		return syncPatience - time.Since(time.Unix(0, heard)), true
	case s.their != nil && !s.their.late:
		return syncPatience - time.Since(s.their.heard), true
	case s.deferred:
		return syncPatience, true
	}
	return 0, false
}

// outOfPatience abandons a round that the peer does not answer and schedules another, or stops
// waiting for a round of the peer.
func (s *syncer) outOfPatience() {
	switch d, ok := s.patience(); {
	case s.deferred && s.round == nil && s.their == nil:
		s.deferred = false
	case !ok || d > 0:
	case s.round == nil || s.ours == nil && !s.round.ended:
		s.their.late = true
	default:
		s.l.m.c.Logger.Warn("a peer does not answer in a sync; starting over", "peer", s.l.Name(), "silent", syncPatience)
		s.dropRound()
	}
}

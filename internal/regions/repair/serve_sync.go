// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"time"

	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/mesh"
)

// serveSync is the loop of a link that answers the peer's syncs and runs this side's rounds:
// on request (RequestRound), and every SyncEvery by the smaller id.
func (l *link) serveSync(ctx context.Context) {
	every := l.rp.own.SyncEvery
	next := time.NewTimer(every/2 + rand.N(every))
	defer next.Stop()
	maxWait := time.NewTimer(mesh.SyncTimeout)
	defer maxWait.Stop()
	l.Link.ResumeRounds()
	defer l.rp.memberList.WakeSyncs()
	defer l.rp.bootstraps.releaseChunks(l)
	s := &syncer{rp: l.rp, l: l, ctx: ctx}
	for {
		select {
		case <-ctx.Done():
			return
		case <-l.Link.SyncWakeups():
		case <-maxWait.C:
			s.handleTimeout()
		case <-next.C:
			if l.Link.HasSmallerID() {
				l.Link.RequestRound()
			}
			next.Reset(every/2 + rand.N(every))
		case f := <-l.syncIn:
			l.syncWaiting.Add(-int64(len(f.Rest)))
			l.Link.Out.HoldFrontier()
			err := s.handle(f)
			l.Link.Out.ReleaseFrontier()
			if err != nil {
				l.Link.End(err)
				return
			}
		}
		if err := s.advanceRound(); err != nil {
			l.Link.End(err)
			return
		}
		if d, ok := s.maxWait(); ok {
			maxWait.Reset(d)
		} else {
			maxWait.Stop()
		}
	}
}

func (s *syncer) handle(f mesh.Payload) error {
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
	o := s.outgoing
	if o == nil || o.n != n {
		return nil // an answer to an abandoned sync
	}
	s.noteProgress(true, false)
	if s.round != nil && s.round.coverages == nil {
		s.round.coverages = s.l.peer.knownCoverages()
	}
	switch f.Frame.Type {
	case frameCells:
		return s.receiveCells(o, sc)
	case frameKeys:
		return s.receiveKeys(o, sc)
	case frameNext:
		return s.receiveNext(o)
	case frameShare:
		return s.receiveShare(o, sc)
	case frameLater:
		return s.receiveLater(o)
	}
	s.finishSync() // frameSame
	return nil
}

// advanceRound continues this side's round as far as possible without a frame from the peer.
func (s *syncer) advanceRound() error {
	if s.round != nil && s.outgoing == nil && len(s.round.wanted) > 0 {
		p := s.round.wanted[0]
		if p.g == converge.All {
			if t, err := s.bootstrap(p.r); t != actionCompare || err != nil {
				return err
			}
		}
		s.round.wanted = s.round.wanted[1:]
		return s.compare(p)
	}
	if o := s.round; o != nil && s.outgoing == nil && !o.ended {
		o.ended = true
		return s.send(frameEnd, binary.AppendUvarint(nil, o.n))
	}
	if s.round == nil {
		if err := s.beginRound(); err != nil || s.round == nil {
			return err
		}
		return s.advanceRound()
	}
	return nil
}

// maxWait returns how much time the peer has left before handleTimeout acts; ok is false
// while nothing is expected from it.
func (s *syncer) maxWait() (d time.Duration, ok bool) {
	switch {
	case s.round != nil && (s.outgoing != nil || s.round.ended):
		// a single want may be answered with gigabytes of elements
		progressed := max(s.round.progressed.UnixNano(), s.l.elementsArrived.Load())
		return mesh.SyncTimeout - time.Since(time.Unix(0, progressed)), true
	case s.peerRound != nil && !s.peerRound.late:
		return mesh.SyncTimeout - time.Since(s.peerRound.progressed), true
	case s.deferred:
		return mesh.SyncTimeout, true
	}
	return 0, false
}

// handleTimeout abandons a round that the peer does not answer and schedules another, or stops
// waiting for a round of the peer.
func (s *syncer) handleTimeout() {
	switch d, ok := s.maxWait(); {
	case s.deferred && s.round == nil && s.peerRound == nil:
		s.deferred = false
	case !ok || d > 0:
	case s.round == nil, s.outgoing == nil && !s.round.ended:
		s.peerRound.late = true
	default:
		s.rp.c.Logger.Warn("a peer does not answer in a sync; starting over", "peer", s.l.Link.Name(), "silent", mesh.SyncTimeout)
		s.dropRound()
	}
}

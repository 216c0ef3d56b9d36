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

// serveSync runs the sync protocol on a link until the link closes. It answers the peer's syncs,
// and starts a round on request (mesh.Link.RequestRound). The node with the smaller ID also starts
// a round about every SyncEvery.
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
			// Handling the frame may read elements and send them. Until they are queued, do not
			// report further replication progress, which the peer would take to mean that all older
			// data has arrived.
			l.Link.Out.HoldFrontier()
			err := s.handle(f)
			l.Link.Out.ReleaseFrontier()
			if err != nil {
				l.Link.End(err)
				return
			}
		}
		// After any event, advance this node's round, and reset the timeout for the peer's next
		// frame.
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

// handle dispatches one queued sync frame.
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
	// The remaining frames are answers to a sync that this node started.
	o := s.outgoing
	if o == nil || o.n != n {
		return nil // an answer to an abandoned sync
	}
	s.noteProgress(true, false)
	// The peer sends its coverages when the round begins, so they have arrived before its first
	// answer. Save them now, because later ones may include writes that this round does not
	// deliver.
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

// advanceRound takes the next step that needs no frame from the peer: it starts the next sync, ends
// the round, or begins a new round.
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

// maxWait returns how long the peer has left to respond before handleTimeout acts. ok is false if
// nothing is expected from the peer.
func (s *syncer) maxWait() (d time.Duration, ok bool) {
	switch {
	case s.round != nil && (s.outgoing != nil || s.round.ended):
		// Arriving elements count as progress, because the answer to a single want frame may be
		// gigabytes long.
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

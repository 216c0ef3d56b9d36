// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"lateral/cache"
	"lateral/internal/converge"
	"lateral/internal/valuecodec"
)

// Traffic counts what syncs of a region have transferred since the start, on all links.
type Traffic struct {
	Syncs                   uint64 // syncs that this node started
	ElementsIn, ElementsOut uint64
	BytesIn, BytesOut       uint64 // all frames, including elements
	Last                    uint64 // bytes in both directions of the last sync started here that found a difference
}

// Synced returns the sync traffic of a region.
func (m *Mesh) Synced(region string) Traffic {
	m.mu.Lock()
	defer m.mu.Unlock()
	if t := m.synced[region]; t != nil {
		return *t
	}
	return Traffic{}
}

// moved adds to the sync traffic of a region.
func (m *Mesh) moved(region string, t Traffic) {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.synced[region]
	if c == nil {
		if len(m.synced) >= MaxNames {
			return
		}
		c = new(Traffic)
		m.synced[region] = c
	}
	c.Syncs += t.Syncs
	c.ElementsIn += t.ElementsIn
	c.ElementsOut += t.ElementsOut
	c.BytesIn += t.BytesIn
	c.BytesOut += t.BytesOut
	if t.Last > 0 {
		c.Last = t.Last
	}
}

// sent and received count a frame of a sync. The frame type tells which side of the sync sent
// it, and so whether it belongs to the sync started here or to the peer's.
func (s *syncer) sent(t FrameType, n int) {
	s.l.m.counters.syncBytesOut.Add(int64(HeaderSize + n))
	if r := s.subject(t, false); r != nil {
		s.l.m.moved(r.Name(), Traffic{BytesOut: uint64(HeaderSize + n)})
	}
}

func (s *syncer) received(t FrameType, n int) {
	s.l.m.counters.syncBytesIn.Add(int64(HeaderSize + n))
	if r := s.subject(t, true); r != nil {
		s.l.m.moved(r.Name(), Traffic{BytesIn: uint64(HeaderSize + n)})
	}
}

// subject returns the region that a sync frame is about, or nil.
func (s *syncer) subject(t FrameType, heard bool) Region {
	switch t {
	case frameSame, frameCells, frameKeys, frameNext, frameShare, frameLater:
		heard = !heard // sent by the answerer
	case frameRoot, frameWhich, frameOn, frameWant, frameFill:
	default:
		return nil // elements are counted with their region
	}
	switch {
	case heard && s.theirs != nil:
		return s.theirs.r
	case !heard && s.ours != nil:
		return s.ours.r
	}
	return nil
}

// over ends the sync started here and logs its traffic.
func (s *syncer) over() {
	o := s.ours
	s.ours = nil
	if o.mine == nil {
		return // no difference
	}
	now := s.l.m.Synced(o.r.Name())
	bytes := now.BytesIn + now.BytesOut - o.before.BytesIn - o.before.BytesOut
	s.l.m.moved(o.r.Name(), Traffic{Last: bytes})
	s.l.m.c.Logger.Debug("synced", "region", o.r.Name(), "peer", s.l.Name(), "bytes", bytes, "received", now.ElementsIn-o.before.ElementsIn, "sent", now.ElementsOut-o.before.ElementsOut)
}

// active records progress of this side's round, the peer's, or both.
func (s *syncer) active(ours, theirs bool) {
	now := time.Now()
	if ours && s.round != nil {
		s.round.heard = now
	}
	if theirs && s.their != nil {
		s.their.heard, s.their.late = now, false
	}
}

// RequestRound schedules a round that begins after this call, even if another is under way, and
// returns the lowest number that it may have.
func (l *Link) RequestRound() uint64 {
	l.peer.mu.Lock()
	n := l.peer.rounds.ask()
	l.peer.mu.Unlock()
	l.pokeSync()
	return n
}

func (l *Link) pokeSync() {
	select {
	case l.syncPoke <- struct{}{}:
	default:
	}
}

// A round compares all replicated regions with a peer, one after the other. It is complete
// when every region of this node that was replicated at its start has been compared, the
// differences are merged here, and the peer has confirmed that it has merged what it lacked.
// Then
//
//   - this node holds everything of these regions that the peer held when the round began here,
//     or something newer; and
//   - the peer holds everything that this node held then, or something newer.
//
// A round that is interrupted, because the link ends or the peer does not answer for
// syncPatience, is repeated as soon as there is a link again. A side starts no round while one
// of the other side is making progress, since that one already merges most of the differences.
// If two rounds cross, the one of the smaller id continues, and the other is repeated after
// it.
//
// A region that is created during a round or later is not covered by it; RegionsChanged
// requests another round. If one of the two sides does not receive, nothing is shared, and a
// round is complete at once without a frame.
//
// rounds counts the rounds with a peer over all its links.
type rounds struct {
	begun, done uint64            // numbers of the last round started here, and of the last complete one
	asked       uint64            // a round of at least this number is wanted
	regions     map[string]uint64 // regions of the last complete round → its number

	// through is the position in the peer's log covered by the peer's own last complete round:
	// this node holds everything that the peer held when that was the next number of its log.
	through uint64
}

// ask schedules a round that begins after this call and returns the lowest number that it may
// have.
func (r *rounds) ask() uint64 {
	r.asked = r.begun + 1
	return r.asked
}

// again schedules a round at the start of a link, if a requested one is not complete or there
// has never been one. In the latter case it leaves the request to the peer's replay or gap if
// one is announced.
func (r *rounds) again(announced bool) {
	if r.asked > r.done || r.done == 0 && !announced {
		r.ask()
	}
}

const (
	// window is how many frames of keys or wants may be unanswered: enough to keep the link
	// busy.
	window = 4
	// maxSyncWaiting and maxSyncBytes are more than a correct peer can have queued here: as
	// asker a root or hashes and the window of wants, as answerer a sketch and the window of
	// keys with their ends.
	maxSyncWaiting = 4 * window
	maxSyncBytes   = 2 * MaxSketchFrame
	// syncFrameSize is the size at which a frame of keys, wants or elements is sent.
	syncFrameSize = 64 << 10
	// syncPatience is how long a peer may take to answer a step.
	syncPatience = 30 * time.Second
)

func (l *Link) queueSync(s *Payload) error {
	if n := l.syncWaiting.Add(int64(len(s.Rest))); n > maxSyncBytes {
		return fmt.Errorf("%w: %d bytes of unanswered frames of a sync", ErrProtocol, n)
	}
	select {
	case l.syncIn <- *s:
		return nil
	default:
		return fmt.Errorf("%w: more than %d unanswered frames of a sync", ErrProtocol, maxSyncWaiting)
	}
}

// A syncer is the state of a link's syncs: at most one started by each side at a time. It
// belongs to the serveSync loop.
type syncer struct {
	l      *Link
	ctx    context.Context
	round  *round      // started by this side
	their  *theirRound // started by the peer
	syncs  uint64      // number of the last sync started here on this link
	ours   *asking
	theirs *answering

	crossed  bool // the peer's last round crossed one of ours, which goes first
	deferred bool // the peer must complete a round of its own first
}

// send passes a frame to the write loop and waits until that has taken the previous one.
func (s *syncer) send(t FrameType, p []byte) error {
	s.sent(t, len(p))
	select {
	case s.l.bulk <- AppendFrame(nil, t, p):
		s.active(t == frameElements, true)
		s.l.Wake()
		return nil
	case <-s.ctx.Done():
		return s.ctx.Err()
	}
}

// ofSync starts the payload of a sync frame.
func ofSync(n uint64) []byte { return binary.AppendUvarint(nil, n) }

func appendSum(b []byte, s converge.Sum) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, s[0]), s[1])
}

func appendEntry(b []byte, e converge.Entry) []byte {
	b = valuecodec.AppendText(b, e.Key)
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, e.Stamp.Time), uint64(e.Stamp.Node))
}

func readEntry(sc *Payload) converge.Entry {
	return converge.Entry{Key: sc.TextUpTo(cache.MaxKey), Stamp: sc.Stamp()}
}

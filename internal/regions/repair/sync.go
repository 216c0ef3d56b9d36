// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/mesh"
)

// Traffic counts what syncs of a region have transferred since the start, on all links.
type Traffic struct {
	Syncs                   uint64 // syncs that this node started
	ElementsIn, ElementsOut uint64
	BytesIn, BytesOut       uint64 // all frames, including elements
	// bytes, in both directions, of the last sync that this node started and that found a
	// difference
	Last uint64
}

// traffic holds the sync traffic counters, in total and by region.
type traffic struct {
	syncs, syncBytesIn, syncBytesOut, elementBytesIn atomic.Int64

	mu      sync.Mutex // guards regions
	regions map[string]*Traffic
}

func (t *traffic) export(st *cache.EndpointStatus) {
	st.Counters["syncs"] = t.syncs.Load()
	st.Counters["sync_bytes_in"] = t.syncBytesIn.Load()
	st.Counters["sync_bytes_out"] = t.syncBytesOut.Load()
}

// Transferred returns the bytes of element frames received.
func (rp *Repairer) Transferred() uint64 { return uint64(rp.traffic.elementBytesIn.Load()) }

// Synced returns the sync traffic of a region.
func (rp *Repairer) Synced(region string) Traffic {
	rp.traffic.mu.Lock()
	defer rp.traffic.mu.Unlock()
	if t := rp.traffic.regions[region]; t != nil {
		return *t
	}
	return Traffic{}
}

// addTraffic adds to the sync traffic of a region.
func (rp *Repairer) addTraffic(region string, t Traffic) {
	rp.traffic.mu.Lock()
	defer rp.traffic.mu.Unlock()
	c := rp.traffic.regions[region]
	if c == nil {
		if len(rp.traffic.regions) >= mesh.MaxNames {
			return
		}
		c = new(Traffic)
		rp.traffic.regions[region] = c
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

// sent adds an outgoing sync frame with n bytes of payload to the traffic counters.
func (s *syncer) sent(t mesh.FrameType, n int) {
	s.rp.traffic.syncBytesOut.Add(int64(mesh.HeaderSize + n))
	if r := s.regionOfFrame(t, false); r != nil {
		s.rp.addTraffic(r.Name(), Traffic{BytesOut: uint64(mesh.HeaderSize + n)})
	}
}

func (s *syncer) received(t mesh.FrameType, n int) {
	s.rp.traffic.syncBytesIn.Add(int64(mesh.HeaderSize + n))
	if r := s.regionOfFrame(t, true); r != nil {
		s.rp.addTraffic(r.Name(), Traffic{BytesIn: uint64(mesh.HeaderSize + n)})
	}
}

// regionOfFrame returns the region that a sync frame is about, or nil. The frame's type and
// direction show whether it belongs to this node's sync or to the peer's.
func (s *syncer) regionOfFrame(t mesh.FrameType, incoming bool) mesh.Region {
	switch t {
	case frameSame, frameCells, frameKeys, frameNext, frameShare, frameLater:
		incoming = !incoming // sent by the answerer
	case frameRoot, frameWhich, frameOn, frameWant, frameFill:
	default:
		// round frames have no region, and element frames are counted where they are built or
		// applied
		return nil
	}
	switch {
	case incoming && s.incoming != nil:
		return s.incoming.r
	case !incoming && s.outgoing != nil:
		return s.outgoing.r
	}
	return nil
}

// finishSync ends the sync that this node started. If it found a difference, its traffic is
// recorded and logged.
func (s *syncer) finishSync() {
	o := s.outgoing
	s.outgoing = nil
	if o.localOnly == nil {
		return // no difference
	}
	now := s.rp.Synced(o.r.Name())
	bytes := now.BytesIn + now.BytesOut - o.before.BytesIn - o.before.BytesOut
	s.rp.addTraffic(o.r.Name(), Traffic{Last: bytes})
	s.rp.c.Logger.Debug("synced", "region", o.r.Name(), "peer", s.l.Link.Name(), "bytes", bytes, "received", now.ElementsIn-o.before.ElementsIn, "sent", now.ElementsOut-o.before.ElementsOut)
}

// noteProgress records progress of this side's round, the peer's, or both.
func (s *syncer) noteProgress(ours, theirs bool) {
	now := time.Now()
	if ours && s.round != nil {
		s.round.progressed = now
	}
	if theirs && s.peerRound != nil {
		s.peerRound.progressed, s.peerRound.late = now, false
	}
}

const (
	// window is how many frames of keys or wants may be unanswered: enough to keep the link
	// busy.
	window = 4
	// maxSyncWaiting and maxSyncBytes limit the number and size of the sync frames queued from a
	// peer. A correct peer stays below both, because for each of the link's two syncs it sends at
	// most one large frame, and a window of smaller frames, before it waits for an answer.
	maxSyncWaiting = 4 * window
	maxSyncBytes   = 2 * mesh.MaxSketchFrame // one sketch or list of hashes for each role
)

// queueSync passes a frame from the read loop to the serveSync loop. It never blocks: a full queue
// means that the peer has violated the protocol.
func (l *link) queueSync(s *mesh.Payload) error {
	if n := l.syncWaiting.Add(int64(len(s.Rest))); n > maxSyncBytes {
		return fmt.Errorf("%w: %d bytes of unanswered frames of a sync", mesh.ErrProtocol, n)
	}
	select {
	case l.syncIn <- *s:
		return nil
	default:
		return fmt.Errorf("%w: more than %d unanswered frames of a sync", mesh.ErrProtocol, maxSyncWaiting)
	}
}

// A syncer is the state of a link's syncs: at most one started by each side at a time. It
// belongs to the serveSync loop.
type syncer struct {
	rp        *Repairer
	l         *link
	ctx       context.Context
	round     *round         // started by this side
	peerRound *incomingRound // started by the peer
	syncs     uint64         // number of the last sync started here on this link
	outgoing  *outgoingSync
	incoming  *incomingSync

	// both sides started a round at once and ours goes first, so the peer's frames are ignored
	crossed bool
	// the peer has answered "later", so our next round waits until the peer has completed one
	deferred bool
}

// send passes a frame to the link's write loop. It blocks until the write loop has taken the
// previous frame.
func (s *syncer) send(t mesh.FrameType, p []byte) error {
	s.sent(t, len(p))
	if err := s.l.Link.Out.SendBulk(s.ctx, mesh.AppendFrame(nil, t, p)); err != nil {
		return err
	}
	s.noteProgress(t == frameElements, true)
	return nil
}

// newSyncPayload returns the start of a sync frame's payload, which is the sync's number n.
func newSyncPayload(n uint64) []byte { return binary.AppendUvarint(nil, n) }

func appendSum(b []byte, s converge.Sum) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, s[0]), s[1])
}

func appendEntry(b []byte, e converge.Entry) []byte {
	b = valuecodec.AppendText(b, e.Key)
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, e.Stamp.Time), uint64(e.Stamp.Node))
}

func readEntry(sc *mesh.Payload) converge.Entry {
	return converge.Entry{Key: sc.TextUpTo(cache.MaxKey), Stamp: sc.Stamp()}
}

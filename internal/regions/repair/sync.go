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

// The frames of the sync protocol, in the notation of package mesh. "sync" and "round" stand for
// the number of the sync or round that a frame belongs to.
//
//	11 root      uvarint sync; text region; 2 × uvarint: bucket range [from, to); byte level and uint64 salt of the requested sketch; 2 × uint64: the sender's checksum of the range
//	12 same      uvarint sync
//	13 cells     uvarint sync; byte level; 3 << level × uint64: the sender's sketch
//	14 on        uvarint sync: requests one more frame of keys
//	15 keys      uvarint sync; (text key, uint64 time and uint64 node of the version) …
//	16 want      uvarint sync; texts: keys
//	17 elements  text region; records, whose region number is ignored
//	18 next      uvarint sync: ends the keys, the elements for one want frame, or a bootstrap chunk
//	19 which     uvarint sync; uint64 …: hashes of elements that the receiver has and the sender lacks
//	22 round     uvarint round; uint64 number of the sender's next change: the sender starts comparing all regions
//	23 end       uvarint round: all regions have been compared, and the sender has sent its elements
//	24 ended     uvarint round: those elements have been merged
//	33 fill      uvarint sync; text region; 2 × uvarint: bucket range [from, to): requests all elements in the range
//	34 share     uvarint sync; uvarint number of elements that follow
//	35 later     uvarint sync: the sender is itself being bootstrapped, or is empty
//	51 coverage  text region; byte flags (1: the region serves clients, and is complete; 2: it has evicted, and keeps no files;
//	             4: a merge may have hidden elements from the receiver's current sync);
//	             uint64 time of the newest write in the sender's files while it lacks other members' files, else 0;
//	             text: JSON list of the members whose files the sender lacks (name, until, missing), or empty;
//	             byte (1: some data was restored from files); uint64 time of the newest evicted version;
//	             (uint64 time, uint64 writer) …: the sender has received each writer's changes up to that time
const (
	frameRoot     mesh.FrameType = 11                 // asker: checksum of a range of a region
	frameSame     mesh.FrameType = 12                 // answerer: the checksums are equal
	frameCells    mesh.FrameType = 13                 // answerer: sketch from which the differences can be decoded
	frameOn       mesh.FrameType = 14                 // asker: requests one more frame of keys
	frameKeys     mesh.FrameType = 15                 // answerer: keys and versions for the requested hashes
	frameWant     mesh.FrameType = 16                 // asker: keys whose elements the asker needs
	frameElements mesh.FrameType = mesh.FrameElements // either side: elements
	frameNext     mesh.FrameType = 18                 // answerer: the current step is complete
	frameWhich    mesh.FrameType = 19                 // asker: hashes that only the answerer has
	frameRound    mesh.FrameType = 22                 // asker: starts comparing all regions
	frameEnd      mesh.FrameType = 23                 // asker: all regions have been compared
	frameEnded    mesh.FrameType = 24                 // answerer: the asker's elements have been merged
	frameFill     mesh.FrameType = 33                 // asker: requests all elements in a range of buckets, for a bootstrap
	frameShare    mesh.FrameType = 34                 // answerer: number of elements that follow, for a bootstrap
	frameLater    mesh.FrameType = 35                 // answerer: its region is empty or being bootstrapped
	frameCoverage mesh.FrameType = 51                 // either side: which writes a region has received
)

func (rp *Repairer) frames() []mesh.Frame {
	queue := mesh.With(rp.linkOf, (*link).queueSync)
	return []mesh.Frame{
		{Type: frameRoot, Name: "root", Needs: cache.AnyPeer, Receive: queue},
		{Type: frameSame, Name: "same", Needs: cache.AnyPeer, Receive: queue},
		{Type: frameCells, Name: "cells", Needs: cache.AnyPeer, Limit: mesh.MaxSketchFrame, Receive: queue},
		{Type: frameOn, Name: "on", Needs: cache.AnyPeer, Receive: queue},
		{Type: frameKeys, Name: "keys", Needs: cache.AnyPeer, Limit: mesh.MaxListFrame, Receive: queue},
		{Type: frameWant, Name: "want", Needs: cache.AnyPeer, Limit: mesh.MaxListFrame, Receive: queue},
		{Type: frameNext, Name: "next", Needs: cache.AnyPeer, Receive: queue},
		{Type: frameWhich, Name: "which", Needs: cache.AnyPeer, Limit: mesh.MaxSketchFrame, Receive: queue},
		{Type: frameRound, Name: "round", Needs: cache.AnyPeer, Receive: queue},
		{Type: frameEnd, Name: "end", Needs: cache.AnyPeer, Receive: queue},
		{Type: frameEnded, Name: "ended", Needs: cache.AnyPeer, Receive: queue},
		{Type: frameFill, Name: "fill", Needs: cache.AnyPeer, Receive: queue},
		{Type: frameShare, Name: "share", Needs: cache.AnyPeer, Receive: queue},
		{Type: frameLater, Name: "later", Needs: cache.AnyPeer, Receive: queue},
		{Type: frameElements, Name: "elements", Needs: cache.AnyPeer, Limit: mesh.MaxDataFrame, Receive: mesh.With(rp.linkOf, (*link).receiveElements)},
		{Type: frameCoverage, Name: "coverage", Needs: cache.AnyPeer, Receive: mesh.With(rp.linkOf, (*link).receiveCoverage)},
	}
}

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
	// maxRepeats limits how often one round repeats the sync of the same range.
	maxRepeats = 4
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

// A sync identifies differing elements by hashes of their versions, so it misses an element that
// changes between the sketch and the key lookup. At the end of the round, each side nevertheless
// adopts the other's coverage (its record of received writes). If the missed element is a
// collection, a node then claims to have received members that never reached it. It takes them for
// removed, and deletes them at its peers (denial.go). To prevent this, such a sync is repeated
// before the round ends.
//
// Under load, nearly every sync misses keys that clients are writing. That alone is no reason to
// repeat it: the log delivers the new value of a string, and addBusyCollections transfers the
// collections.

// A mergeCounter counts the frames of elements that all links apply, so that a sync can detect a concurrent merge.
type mergeCounter struct{ begun, finished atomic.Uint64 }

// mark returns the argument for a later call of activeSince.
func (m *mergeCounter) mark() uint64 { return m.finished.Load() }

// activeSince reports whether a frame was being applied at any time since the call of mark.
func (m *mergeCounter) activeSince(mark uint64) bool { return m.begun.Load() != mark }

// repeatIfMerging is called when a sync could not find all differing elements. It schedules another
// sync of the range if a concurrent merge may have changed them.
func (s *syncer) repeatIfMerging(o *outgoingSync) {
	name := o.r.Name()
	theirs := s.l.peer.knownCoverages()[name]
	if theirs == nil || s.round.repeats[o.syncRange] == maxRepeats {
		return
	}
	hiddenByMerge := (o.hiddenByMerge || s.l.peerWasMerging.Load()) && s.l.mayDeny(name)
	// If each replica may have writes that the other lacks, repeat the sync even if no merge was
	// noticed, because a missed collection member may exist on only one side.
	diverged := s.l.peer.isUnmerged() && s.rp.hasDiverged(o.r, theirs)
	if hiddenByMerge || diverged {
		s.round.repeats[o.syncRange]++
		s.round.wanted = append(s.round.wanted, o.syncRange)
	}
}

// mayDeny reports whether either side of the link may reject the other's elements of a region as
// already removed; see denial.go.
func (l *link) mayDeny(region string) bool {
	theirs := l.peer.knownCoverages()[region]
	return theirs != nil && (theirs.Restored || l.process.Persists || l.rp.persists(region) || l.rp.expectsOldData(region))
}

// hasDiverged reports whether each side may have writes that no log will deliver to the other. It
// returns false if one side is merely catching up with a running cluster.
func (rp *Repairer) hasDiverged(r mesh.Region, theirs *peerCoverage) bool {
	serving := rp.supervisor.IsFilled(r.Name())
	switch {
	case serving == theirs.serving:
		return true
	case serving && !rp.restartWait.lacksMembers():
		// This node is serving, and the peer is not. The peer may still have writes to contribute,
		// because a cluster that started empty does not know that it lacks the peer's files.
		own := rp.coveragesOf(r)[r.Name()]
		return theirs.Exceeds(&own)
	case theirs.isWhole():
		stored := rp.restartWait.files().Coverages[r.Name()]
		return stored.Exceeds(&theirs.Coverage)
	}
	return true
}

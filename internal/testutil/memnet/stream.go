// SPDX-License-Identifier: Apache-2.0

package memnet

import (
	"bytes"
	"sync"
	"time"
)

// A segment is what travels on a stream: bytes, FIN or RST.
type segment struct {
	data []byte
	due  time.Time // when it arrives, if the way is open then
	fin  bool
	rst  bool
}

// A stream is one direction of a connection. Bytes are first in flight, then
// ready at the receiver, then read; size counts them until the news that they
// were read has travelled back.
type stream struct {
	to             *conn
	route, reverse *route

	inFlight []segment   // the first holds up the others: none overtakes another
	timer    *time.Timer // set while the first segment in flight is not due
	ready    bytes.Buffer
	fin      bool // everything has arrived

	size int // bytes written and, as far as the writer knows, not read
	read int // of these, bytes whose acknowledgement has not travelled back

	packets, lostPackets uint32 // see conn.PacketCounts

	arrived, writable *sync.Cond
}

func newStream(n *Net, to *conn, way, back *route) *stream {
	return &stream{to: to, route: way, reverse: back, arrived: sync.NewCond(&n.mu), writable: sync.NewCond(&n.mu)}
}

// sendLocked puts a segment on its way.
func (s *stream) sendLocked(g segment) {
	sent := s.route.sender.next(s.route.reserveBandwidth(len(g.data)))
	transit, losses := s.route.transit()
	g.due = s.route.receiver.next(sent.Add(transit))
	s.packets, s.lostPackets = s.packets+1+losses, s.lostPackets+losses
	s.size += len(g.data)
	s.route.traffic.Bytes += uint64(len(g.data))
	s.inFlight = append(s.inFlight, g)
	s.pumpLocked()
}

// The first timeout after which Linux repeats a packet, and the longest.
const minRetransmit, maxRetransmit = 200 * time.Millisecond, 2 * time.Minute

// transit draws how long a packet of a connection takes, with its repetitions, and how often it is lost.
func (w *route) transit() (total time.Duration, losses uint32) {
	total = w.delay
	for timeout := minRetransmit; timeout < maxRetransmit && w.losesPacket(); timeout *= 2 {
		total += timeout
		losses++
	}
	return total, losses
}

// losesPacket draws nothing on a sound way, so that connections do not change which datagrams are lost.
func (w *route) losesPacket() bool { return w.packetLoss > 0 && w.rnd.Float64() < w.packetLoss }

// reserveBandwidth returns when n more bytes have entered the way.
func (w *route) reserveBandwidth(n int) time.Time {
	now := time.Now()
	if w.rate == 0 || n == 0 {
		return now
	}
	if w.busyUntil.Before(now) {
		w.busyUntil = now
	}
	w.busyUntil = w.busyUntil.Add(time.Duration(n) * time.Second / time.Duration(w.rate))
	return w.busyUntil
}

// drops reports whether a segment does not get through now.
func (w *route) drops(g segment) bool {
	return w.blocked || w.maxSegment > 0 && len(g.data) > w.maxSegment
}

// pumpLocked lets everything arrive that is due and not blocked.
func (s *stream) pumpLocked() {
	now := time.Now()
	for len(s.inFlight) > 0 {
		g := s.inFlight[0]
		if wait := g.due.Sub(now); wait > 0 {
			s.wakeIn(wait)
			break
		}
		if s.route.blocked && s.route.rejects && !g.rst {
			s.to.peer.abortLocked()
			break
		}
		if s.route.drops(g) && !g.rst {
			break // TCP would repeat it until it arrives
		}
		if !s.arriveLocked(g) {
			break
		}
		if len(s.inFlight) > 0 { // a reset in answer may have emptied it
			s.inFlight = s.inFlight[1:]
		}
	}
	s.arrived.Broadcast()
}

// arriveLocked hands one segment to the receiver. False means that no noticed, so the segment
// is to be repeated.
func (s *stream) arriveLocked(g segment) bool {
	switch {
	case g.rst:
		if !s.route.blocked { // RST is not repeated: a dropped one is lost
			s.to.abortLocked()
		}
	case g.fin:
		s.fin = true
	case !s.to.gone():
		s.ready.Write(g.data)
	case s.reverse.blocked:
		return false
	default:
		s.to.resetPeerLocked()
	}
	return true
}

// wakeIn pumps again when the first segment is due.
func (s *stream) wakeIn(d time.Duration) {
	if s.timer != nil {
		s.timer.Reset(d) // a reset may be due before the bytes it replaced
		return
	}
	mu := s.arrived.L
	s.timer = time.AfterFunc(d, func() {
		mu.Lock()
		defer mu.Unlock()
		s.timer = nil
		s.pumpLocked()
	})
}

// releaseLocked gives the writer the room of bytes that were read, if the
// acknowledgement gets through. It takes no time: only data is delayed.
func (s *stream) releaseLocked() {
	if s.reverse.blocked || s.read == 0 {
		return
	}
	s.size -= s.read
	s.read = 0
	s.writable.Broadcast()
}

// probeLocked is the probe of a writer that waits for room: a receiver that is
// gone answers it with RST.
func (s *stream) probeLocked() {
	if s.size >= Buffer && s.to.gone() && !s.route.blocked && !s.reverse.blocked {
		s.to.resetPeerLocked()
	}
}

// discardLocked drops everything that was not read.
func (s *stream) discardLocked() {
	s.inFlight = nil
	s.ready.Reset()
	s.fin = false // else the reader would take the rest for complete
}

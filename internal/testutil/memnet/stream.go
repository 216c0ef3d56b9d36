// SPDX-License-Identifier: Apache-2.0

package memnet

import (
	"bytes"
	"sync"
	"time"
)

// A segment is the unit that travels on a stream: data, FIN or RST.
type segment struct {
	data []byte
	due  time.Time // when the segment arrives, unless the route is blocked
	fin  bool
	rst  bool
}

// A stream is one direction of a connection. Written bytes are first in flight, then ready at the
// receiver, and finally read. They count against the writer's buffer until the acknowledgement of
// the read has travelled back.
type stream struct {
	to             *conn
	route, reverse *route

	inFlight []segment   // delivered strictly in order, so the first segment holds up the rest
	timer    *time.Timer // set while the first segment in flight is not due
	ready    bytes.Buffer
	fin      bool // FIN has arrived, after all the data

	size int // bytes written and, as far as the writer knows, not read
	read int // the part of size that has been read but not yet acknowledged

	packets, lostPackets uint32 // see conn.PacketCounts

	arrived, writable *sync.Cond
}

func newStream(n *Net, to *conn, way, back *route) *stream {
	return &stream{to: to, route: way, reverse: back, arrived: sync.NewCond(&n.mu), writable: sync.NewCond(&n.mu)}
}

// sendLocked queues a segment. Its arrival time reflects the route's rate limit, latency and packet
// loss, and the throttling of both hosts.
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

// minRetransmit and maxRetransmit are Linux's first and longest retransmission timeouts.
const minRetransmit, maxRetransmit = 200 * time.Millisecond, 2 * time.Minute

// transit randomly decides how often a connection's packet is lost. It returns the packet's total
// travel time, including retransmissions, and the number of losses.
func (w *route) transit() (total time.Duration, losses uint32) {
	total = w.delay
	for timeout := minRetransmit; timeout < maxRetransmit && w.losesPacket(); timeout *= 2 {
		total += timeout
		losses++
	}
	return total, losses
}

// losesPacket decides whether a connection's packet is lost. It draws no random number on a route
// without packet loss, so that connection traffic does not change which datagrams are lost.
func (w *route) losesPacket() bool { return w.packetLoss > 0 && w.rnd.Float64() < w.packetLoss }

// reserveBandwidth queues n bytes at the route's rate limit, and returns the time at which they
// will have been sent.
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

// drops reports whether the route currently drops the segment.
func (w *route) drops(g segment) bool {
	return w.blocked || w.maxSegment > 0 && len(g.data) > w.maxSegment
}

// pumpLocked delivers the segments that are due, in order, and stops at the first segment that
// cannot be delivered.
func (s *stream) pumpLocked() {
	now := time.Now()
	for len(s.inFlight) > 0 {
		g := s.inFlight[0]
		if wait := g.due.Sub(now); wait > 0 {
			s.wakeIn(wait)
			break
		}
		// A rejecting firewall resets the sender's end.
		if s.route.blocked && s.route.rejects && !g.rst {
			s.to.peer.abortLocked()
			break
		}
		if s.route.drops(g) && !g.rst {
			break // keep the segment, as TCP would retransmit it until it arrives
		}
		if !s.arriveLocked(g) {
			break
		}
		if len(s.inFlight) > 0 { // the receiver may have answered with RST, which empties the queue
			s.inFlight = s.inFlight[1:]
		}
	}
	s.arrived.Broadcast()
}

// arriveLocked delivers one segment to the receiver. It returns false if the segment must be
// retransmitted, because the receiver is closed and its RST cannot get back.
func (s *stream) arriveLocked(g segment) bool {
	switch {
	case g.rst:
		if !s.route.blocked { // an RST is not retransmitted, so a blocked route loses it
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

// wakeIn schedules a call of pumpLocked after d.
func (s *stream) wakeIn(d time.Duration) {
	if s.timer != nil {
		s.timer.Reset(d) // an RST may be due earlier than the data that it replaced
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

// releaseLocked acknowledges the bytes that have been read, which frees space in the writer's
// buffer. It does nothing while the reverse route is blocked. Acknowledgements take no time; only
// data is delayed.
func (s *stream) releaseLocked() {
	if s.reverse.blocked || s.read == 0 {
		return
	}
	s.size -= s.read
	s.read = 0
	s.writable.Broadcast()
}

// probeLocked simulates TCP's zero-window probe from a writer whose buffer is full. If the receiver
// is closed, it answers with RST.
func (s *stream) probeLocked() {
	if s.size >= Buffer && s.to.gone() && !s.route.blocked && !s.reverse.blocked {
		s.to.resetPeerLocked()
	}
}

// discardLocked drops all bytes that have not been read.
func (s *stream) discardLocked() {
	s.inFlight = nil
	s.ready.Reset()
	// otherwise the reader would mistake the truncated stream for a complete one
	s.fin = false
}

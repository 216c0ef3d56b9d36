// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"encoding/binary"
	"time"

	"lateral/internal/base/valuecodec"
)

// Linux retransmits a lost TCP segment immediately if a later segment is acknowledged (RACK, RFC
// 8985). If no segment follows, it waits for 50 to 200 ms, and a request or an acknowledgement is
// usually the last segment on its link.
//
// So when a member's answer is late, this host sends a probe, and the member replies with a pong.
// The probe reveals a loss on the way there, and the pong a loss on the way back. No probes are
// sent while answers arrive on time.

// probes sends small messages on links whose answer is late, so that the kernel retransmits a lost
// packet early.
type probes struct {
	core *core

	// awaits reports whether a client is still waiting for a message from the member.
	awaits func(*member) bool

	began time.Time     // probes carry the time elapsed since this moment
	last  time.Duration // the time in the latest probe
}

// A probeState is the state of the probes on one member's link.
type probeState struct {
	alarm        Alarm         // nil until first needed; armed whenever due is not zero
	minRoundTrip time.Duration // the shortest round trip of a probe so far; 0 before the first
	due          time.Time     // when the answer counts as late; zero if none is expected
	gap          time.Duration // the time from the last probe to due; doubles with each probe
	// asked is set when the member sends a probe, which shows that it is waiting for an answer from
	// this host.
	asked bool
}

const (
	// probeSlack is the time that a member may take for its answer, beyond two round trips.
	probeSlack = 3 * time.Millisecond
	// maxProbeGap stops the probes for one answer at about the time when the kernel's own
	// retransmission timer fires.
	maxProbeGap = 100 * time.Millisecond
)

// expect arms the probe alarm, because a client has started to wait for a message from m. m may be
// nil.
func (p *probes) expect(m *member) {
	if m == nil || m.link == nil || p.core.closed {
		return
	}
	state := &m.probing
	if state.alarm == nil {
		state.alarm = m.link.NewAlarm(func() { p.sendDue(m) })
	}
	gap := probeSlack + 2*state.minRoundTrip
	due := time.Now().Add(gap)
	// Overlapping writes share one alarm, which is not moved to a later time here. If it fires
	// before the new deadline, sendDue sets it again.
	if state.due.IsZero() || due.Before(state.due) {
		state.alarm.Set(gap)
	}
	state.gap, state.due = gap, due
}

// clearIfAnswered clears a member's probe alarm if no client is waiting for the member any more. m
// may be nil.
func (p *probes) clearIfAnswered(m *member) {
	if m != nil && !m.probing.due.IsZero() && !p.awaits(m) {
		m.probing.due = time.Time{}
		m.probing.alarm.Clear()
	}
}

// end releases the alarm when the link closes.
func (state *probeState) end() {
	if state.alarm != nil {
		state.alarm.Close()
	}
	*state = probeState{}
}

func (p *probes) sendDue(m *member) {
	p.core.mu.Lock()
	defer p.core.mu.Unlock()
	state, now := &m.probing, time.Now()
	if state.due.IsZero() || state.gap > maxProbeGap || !p.awaits(m) {
		state.due = time.Time{}
		return
	}
	if !now.Before(state.due) {
		p.send(m)
		state.gap *= 2
		state.due = now.Add(state.gap)
	}
	state.alarm.Set(state.due.Sub(now))
}

// send sends a probe, and returns the time in it. That time is later than in all earlier probes, so a
// pong shows which probes have arrived.
func (p *probes) send(m *member) time.Duration {
	p.last = max(time.Since(p.began), p.last+1)
	m.link.Send(binary.AppendUvarint([]byte{probeMessage}, uint64(p.last)), true)
	return p.last
}

func (p *probes) receiveProbe(m *member, in *valuecodec.Reader) {
	sent := in.Uvarint64()
	if in.Bad == "" {
		m.probing.asked = true
		m.link.Send(binary.AppendUvarint([]byte{pongMessage}, sent), true)
	}
}

// receivePong measures the round trip of a probe, and returns the time that the probe carried.
func (p *probes) receivePong(m *member, in *valuecodec.Reader) (echoed time.Duration) {
	echoed = time.Duration(in.Uvarint64())
	trip := time.Since(p.began) - echoed
	// Cap the sample. The first pong from a host that was paused could otherwise make the interval
	// between probes exceed maxProbeGap. No probe would then be sent, so no pong could correct the
	// estimate.
	trip = min(trip, maxProbeGap/4)
	if in.Bad == "" && trip > 0 && (m.probing.minRoundTrip == 0 || trip < m.probing.minRoundTrip) {
		m.probing.minRoundTrip = trip
	}
	return echoed
}

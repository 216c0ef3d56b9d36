// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"encoding/binary"
	"time"

	"lateral/internal/base/valuecodec"
)

// Linux repeats a lost segment at once if a later one is acknowledged (RACK, RFC 8985). If none follows, it waits
// for 200 ms, and a request or an acknowledgement is usually the last segment on its link. So a member whose answer is
// late is sent a probe, which it echoes. The probe reveals a loss on the way there, and the echo one on the way back.
// While answers are on time, nothing is sent.

// probes sends those of all members.
type probes struct {
	core *core

	awaits func(*member) bool // reports whether a client still waits for a message of the member

	began time.Time // probes carry the time since then
}

// A probeState is the state of the probes on a member's link.
type probeState struct {
	alarm        Alarm         // nil until it is needed; it is set unless due is zero
	minRoundTrip time.Duration // the shortest round trip of a probe; 0 before the first
	due          time.Time     // when the answer counts as late; zero if none is expected
	gap          time.Duration // between the last probe and due
	asked        bool          // the member has sent a probe, so an answer for it is late
}

const (
	// probeSlack is the time that a member may take for its answer, beyond two round trips.
	probeSlack = 3 * time.Millisecond
	// maxProbeGap ends the probes for one answer, at about the time when the kernel's own timer has run out.
	maxProbeGap = 100 * time.Millisecond
)

// expect notes that a client has begun to wait for a message of a member. m may be nil.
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
	if state.due.IsZero() || due.Before(state.due) { // overlapping writes share an alarm, which then rings early
		state.alarm.Set(gap)
	}
	state.gap, state.due = gap, due
}

// clearIfAnswered clears the alarm of a member that has answered. m may be nil.
func (p *probes) clearIfAnswered(m *member) {
	if m != nil && !m.probing.due.IsZero() && !p.awaits(m) {
		m.probing.due = time.Time{}
		m.probing.alarm.Clear()
	}
}

// end follows the end of the link.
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
		m.link.Send(binary.AppendUvarint([]byte{probeMessage}, uint64(time.Since(p.began))), true)
		state.gap *= 2
		state.due = now.Add(state.gap)
	}
	state.alarm.Set(state.due.Sub(now))
}

func (p *probes) receiveProbe(m *member, in *valuecodec.Reader) {
	sent := in.Uvarint64()
	if in.Bad == "" {
		m.probing.asked = true
		m.link.Send(binary.AppendUvarint([]byte{pongMessage}, sent), true)
	}
}

func (p *probes) receivePong(m *member, in *valuecodec.Reader) {
	trip := time.Since(p.began) - time.Duration(in.Uvarint64())
	// The bound keeps the first echo of a host that was paused from ending the probes, which alone could correct it.
	trip = min(trip, maxProbeGap/4)
	if in.Bad == "" && trip > 0 && (m.probing.minRoundTrip == 0 || trip < m.probing.minRoundTrip) {
		m.probing.minRoundTrip = trip
	}
}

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
	ringsAt      time.Time     // when the alarm fires, which is at or before due; zero if it is not armed
	minRoundTrip time.Duration // the shortest round trip of a probe so far; 0 before the first
	due          time.Time     // when the answer counts as late; zero if none is expected
	gap          time.Duration // the time from the last probe to due; doubles with each probe
	// waitBegan is when the latest wait began. series counts the consecutive waits that have each begun soon
	// after the previous one, up to minSeries.
	waitBegan time.Time
	series    int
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
	// Setting and clearing the alarm takes a system call each. After minSeries waits in quick succession,
	// another one is likely to follow, so the alarm stays armed for it. That costs one needless wake-up at
	// the end of the series.
	minSeries = 4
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
	now, begins := time.Now(), state.due.IsZero()
	due := now.Add(gap)
	if begins {
		state.series = min(state.series+1, minSeries)
		if now.Sub(state.waitBegan) > gap/2 {
			state.series = 0
		}
		state.waitBegan = now
	}
	// Overlapping writes share one alarm, and so do the writes of a series until it has less than half of
	// the gap left. If the alarm fires before the new deadline, sendDue sets it again.
	if due.Before(state.ringsAt) || (begins && state.ringsAt.Sub(now) < gap/2) {
		state.setAlarm(now, due)
	}
	state.gap, state.due = gap, due
}

func (state *probeState) setAlarm(now, at time.Time) {
	state.ringsAt = at
	state.alarm.Set(at.Sub(now))
}

// clearIfAnswered ends the wait for a member if no client needs its answer any more, and clears the alarm
// unless the wait is part of a series. m may be nil.
func (p *probes) clearIfAnswered(m *member) {
	if m == nil || m.probing.due.IsZero() || p.awaits(m) {
		return
	}
	state := &m.probing
	state.due = time.Time{}
	if state.series < minSeries {
		state.ringsAt = time.Time{}
		state.alarm.Clear()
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
		state.due, state.ringsAt = time.Time{}, time.Time{}
		return
	}
	if !now.Before(state.due) {
		p.send(m)
		state.gap *= 2
		state.due = now.Add(state.gap)
	}
	state.setAlarm(now, state.due)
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

// SPDX-License-Identifier: Apache-2.0

package order

import (
	"encoding/binary"
	"time"

	"lateral/internal/base/valuecodec"
)

// Linux repeats a lost segment at once if a later one is acknowledged (RACK, RFC 8985). If none follows, it waits
// for 200 ms, and a request or an acknowledgement is usually the last segment on its link. So a member whose answer is
// late is sent a probe, which it echoes. The probe reveals a loss on the way there, and the echo one on the way back.
// While answers are on time, nothing is sent.

// probes is the timer of the probes of all members.
type probes struct {
	core   *core
	roster *Roster

	awaits func(*member) bool // reports whether a client still waits for a message of the member

	began   time.Time   // probes carry the time since then
	timer   *time.Timer // nil until it is needed
	firesAt time.Time   // zero unless the timer is set
}

// A probing is the state of the probes on a member's link.
type probing struct {
	trip time.Duration // the shortest round trip of a probe; 0 before the first
	due  time.Time     // when the answer counts as late; zero if none is expected
	gap  time.Duration // between the last probe and due
}

const (
	// probeSlack is the time that a member may take for its answer, beyond two round trips.
	probeSlack = 3 * time.Millisecond
	// maxProbeGap ends the probes for one answer, at about the time when the kernel's own timer has run out.
	maxProbeGap = 100 * time.Millisecond
)

// expect notes that a client has begun to wait for a message of a member. m may be nil.
func (p *probes) expect(m *member) {
	if m == nil {
		return
	}
	m.probing.gap = probeSlack + 2*m.probing.trip
	m.probing.due = time.Now().Add(m.probing.gap)
	p.schedule(m.probing.due)
}

// schedule leaves a timer alone that fires earlier, so that a stream of writes does not reset it each time.
func (p *probes) schedule(due time.Time) {
	if !p.firesAt.IsZero() && !p.firesAt.After(due) {
		return
	}
	p.firesAt = due
	if p.timer == nil {
		p.timer = time.AfterFunc(time.Until(due), p.sendDue)
	} else {
		p.timer.Reset(time.Until(due))
	}
}

func (p *probes) sendDue() {
	p.core.mu.Lock()
	defer p.core.mu.Unlock()
	p.firesAt = time.Time{}
	now := time.Now()
	for _, m := range p.roster.members {
		state := &m.probing
		if state.due.IsZero() || state.gap > maxProbeGap || !p.awaits(m) {
			state.due = time.Time{}
			continue
		}
		if !now.Before(state.due) {
			m.link.Send(binary.AppendUvarint([]byte{probeMessage}, uint64(time.Since(p.began))), true)
			state.gap *= 2
			state.due = now.Add(state.gap)
		}
		p.schedule(state.due)
	}
}

func (p *probes) receiveProbe(m *member, in *valuecodec.Reader) {
	sent := in.Uvarint64()
	if in.Bad == "" {
		m.link.Send(binary.AppendUvarint([]byte{echoMessage}, sent), true)
	}
}

func (p *probes) receiveEcho(m *member, in *valuecodec.Reader) {
	trip := time.Since(p.began) - time.Duration(in.Uvarint64())
	// The bound keeps the first echo of a host that was paused from ending the probes, which alone could correct it.
	trip = min(trip, maxProbeGap/4)
	if in.Bad == "" && trip > 0 && (m.probing.trip == 0 || trip < m.probing.trip) {
		m.probing.trip = trip
	}
}

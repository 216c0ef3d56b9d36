// SPDX-License-Identifier: Apache-2.0

package discovery

import "time"

const (
	firstStep = 100 * time.Millisecond // between the first two packets; doubles from there to the steady period
	minGap    = 100 * time.Millisecond // between any two packets: at most ten a second
	maxJitter = 50 * time.Millisecond  // before an answer, so that not all members answer at once
)

// A announceTimer decides when the next packet is due. It has no side effects: time and a random number
// from 0 to 1 are arguments.
type announceTimer struct {
	interval    time.Duration // the steady period
	step        time.Duration // until the next regular packet, before jitter
	nextRegular time.Time     // when the next regular packet is due
	answer      time.Time     // when an answer is due; zero: none is
	last        time.Time     // time of the last packet
}

// restart makes a packet due now, and the following ones soon.
func (p *announceTimer) restart(now time.Time) {
	p.step = min(firstStep, p.interval)
	p.nextRegular = now
}

// scheduleAnswer makes a packet due shortly.
func (p *announceTimer) scheduleAnswer(now time.Time, chance float64) {
	if p.answer.IsZero() {
		p.answer = now.Add(time.Duration(chance * float64(maxJitter)))
	}
}

// due returns when the next packet is to be sent.
func (p *announceTimer) due() time.Time {
	t := p.nextRegular
	if !p.answer.IsZero() && p.answer.Before(t) {
		t = p.answer
	}
	if free := p.last.Add(minGap); !p.last.IsZero() && t.Before(free) {
		return free
	}
	return t
}

// sent records that a packet has been sent. It answers all pending solicitations. A regular
// packet that was not yet due stays due, so that many answers do not postpone it for ever.
func (p *announceTimer) sent(now time.Time, chance float64) {
	p.last, p.answer = now, time.Time{}
	if now.Before(p.nextRegular) {
		return
	}
	p.nextRegular = now.Add(time.Duration(float64(p.step) * (0.9 + 0.2*chance)))
	p.step = min(2*p.step, p.interval)
}

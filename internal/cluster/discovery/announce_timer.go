// SPDX-License-Identifier: Apache-2.0

package discovery

import "time"

const (
	// interval between the first two packets; it doubles up to the steady period
	firstStep = 100 * time.Millisecond
	minGap    = 100 * time.Millisecond // minimum interval between packets, which allows ten per second
	// longest random delay of an answer, so that members do not all answer at once
	maxJitter = 50 * time.Millisecond
)

// An announceTimer decides when the next packet is due. It is deterministic: its methods take the
// time, and a random number between 0 and 1, as arguments.
type announceTimer struct {
	interval    time.Duration // the steady period
	step        time.Duration // the next interval between regular packets, before jitter
	nextRegular time.Time     // when the next regular packet is due
	answer      time.Time     // when an answer is due; zero if none is pending
	last        time.Time     // time of the last packet
}

// restart makes a packet due now, and resets the interval to its shortest value.
func (p *announceTimer) restart(now time.Time) {
	p.step = min(firstStep, p.interval)
	p.nextRegular = now
}

// scheduleAnswer makes a packet due within maxJitter, unless an answer is already pending.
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

// sent records that a packet was sent, which answers all pending solicitations. An answer does not
// reschedule the next regular packet, so that frequent answers cannot postpone it forever.
func (p *announceTimer) sent(now time.Time, chance float64) {
	p.last, p.answer = now, time.Time{}
	if now.Before(p.nextRegular) {
		return
	}
	p.nextRegular = now.Add(time.Duration(float64(p.step) * (0.9 + 0.2*chance)))
	p.step = min(2*p.step, p.interval)
}

// SPDX-License-Identifier: Apache-2.0

package discovery

import (
	"testing"
	"time"

	"pgregory.net/rapid"
)

var t0 = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func TestAnnouncementsBackOff(t *testing.T) {
	p := announceTimer{interval: 10 * time.Second}
	p.restart(t0)
	now := t0
	for _, want := range []time.Duration{0, 100, 200, 400, 800, 1600, 3200, 6400, 10000, 10000} {
		due := p.due()
		if got := due.Sub(now); got != want*time.Millisecond {
			t.Fatalf("a pause of %v, want %v ms", got, want)
		}
		now = due
		p.sent(now, 0.5)
	}
	p.restart(now)
	if got := p.due().Sub(now); got != minGap {
		t.Errorf("restarted: due after %v, want the least gap", got)
	}
}

func TestSolicitationsAreAnsweredAfterJitter(t *testing.T) {
	p := announceTimer{interval: 10 * time.Second}
	p.restart(t0)
	p.sent(t0, 0.5)
	for range 10 {
		p.sent(p.due(), 0.5) // reach the regular interval
	}
	now := p.last.Add(time.Second)
	steady := p.nextRegular
	p.scheduleAnswer(now, 1)
	p.scheduleAnswer(now, 0) // a second solicitation changes nothing
	if got := p.due(); got != now.Add(maxJitter) {
		t.Errorf("answer due %v after the solicitation, want maxJitter", got.Sub(now))
	}
	p.sent(p.due(), 0.5)
	if p.due() != steady {
		t.Errorf("after the answer due at %v, want the steady %v", p.due(), steady)
	}
	p.scheduleAnswer(p.last, 0)
	if got := p.due().Sub(p.last); got != minGap {
		t.Errorf("the next answer after %v, want %v", got, minGap)
	}
}

// However many solicitations arrive, announcements are at least minGap and at most 11 s apart.
func TestAnnouncementRateIsBounded(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		p := announceTimer{interval: 10 * time.Second}
		p.restart(t0)
		now, sent := t0, 0
		last := t0
		for now.Before(t0.Add(30 * time.Second)) {
			if !p.due().After(now) {
				if sent > 0 && now.Sub(last) < minGap {
					r.Fatalf("%v between two packets, want at least minGap", now.Sub(last))
				}
				last = now
				sent++
				p.sent(now, rapid.Float64Range(0, 1).Draw(r, "chance"))
			}
			if now.Sub(last) > 11*time.Second {
				r.Fatalf("no packet for %v, want at most 11s", now.Sub(last))
			}
			if rapid.Bool().Draw(r, "asked") {
				p.scheduleAnswer(now, rapid.Float64Range(0, 1).Draw(r, "jitter"))
			}
			now = now.Add(time.Duration(rapid.IntRange(1, 500).Draw(r, "ms")) * time.Millisecond)
		}
	})
}

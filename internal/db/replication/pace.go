// SPDX-License-Identifier: Apache-2.0

package replication

import "time"

// A pace says how promptly a host works.
type pace struct {
	slow  bool          // it has been slow for seconds, or is on probation after that
	delay time.Duration // that it has lately added to a write, on average
}

const (
	// slowDelay is the average delay above which a host counts as slow. A saturated Go process can take nearly that long
	// to schedule a goroutine.
	slowDelay = 20 * time.Millisecond
	// paceFactor is how much faster a host must be to take the place of a slow one. Hosts that are equally busy
	// differ by less, so they keep their roles.
	paceFactor = 4
)

// outpaces reports whether writes would clearly gain if this host took the place of the other.
func (p pace) outpaces(other pace) bool {
	return !p.slow && other.slow && other.delay > max(slowDelay, paceFactor*p.delay)
}

// A paceGauge derives a pace from samples of a delay. It judges the average of each window, so a single long pause
// is one strike, and makes no host slow.
type paceGauge struct {
	pace
	windows   int // that have ended, up to maxStrikes
	strikes   int // slow windows less prompt ones, from 0 to maxStrikes
	probation time.Duration
	slowAt    time.Time // when it last had maxStrikes

	began   time.Time // the present window; zero before the first sample
	sum     time.Duration
	samples int
}

const (
	paceWindow = 500 * time.Millisecond
	maxStrikes = 4

	// A slow host must be prompt for its probation before writes depend on it again. Each relapse makes that four times as long.
	firstProbation, maxProbation = 2 * time.Second, 5 * time.Minute
)

func (g *paceGauge) add(now time.Time, delay time.Duration) {
	if g.began.IsZero() {
		g.began = now
	}
	g.sum, g.samples = g.sum+delay, g.samples+1
	if now.Sub(g.began) >= paceWindow {
		g.endWindow(now)
	}
}

// isMeasured reports whether the samples so far would have shown a slow host.
func (g *paceGauge) isMeasured() bool { return g.windows == maxStrikes }

func (g *paceGauge) endWindow(now time.Time) {
	average := g.sum / time.Duration(g.samples)
	g.began, g.sum, g.samples = now, 0, 0
	g.delay, g.windows = (g.delay+average)/2, min(g.windows+1, maxStrikes)
	if average > slowDelay {
		g.strikes = min(g.strikes+1, maxStrikes)
	} else {
		g.strikes = max(g.strikes-1, 0)
	}
	calm := now.Sub(g.slowAt)
	if calm > 3*maxProbation {
		g.probation = 0
	}
	switch {
	case g.strikes == maxStrikes && g.slow:
		g.slowAt = now
	case g.strikes == maxStrikes:
		g.slow, g.slowAt, g.probation = true, now, min(max(4*g.probation, firstProbation), maxProbation)
	case g.strikes == 0 && calm >= g.probation:
		g.slow = false
	}
}

// SPDX-License-Identifier: Apache-2.0

package replication

import "time"

// A pace describes how quickly a host responds.
type pace struct {
	// slow is true if the host has been slow for seconds, or has recovered only recently.
	slow  bool
	delay time.Duration // the average delay that it has recently added to a write
}

const (
	// slowDelay is the average delay above which a host counts as slow. A saturated Go process can take nearly that long
	// to schedule a goroutine.
	slowDelay = 20 * time.Millisecond
	// paceFactor is how many times faster a host must be to replace a slow one. Hosts that are
	// equally busy differ by less, so they keep their roles.
	paceFactor = 4
)

// outpaces reports whether writes would clearly be faster if a host with pace p replaced a host
// with pace other.
func (p pace) outpaces(other pace) bool {
	return !p.slow && other.slow && other.delay > max(slowDelay, paceFactor*p.delay)
}

// A paceGauge decides from samples of a delay whether a host is slow. It averages the samples over
// each paceWindow. A slow window increments the counter strikes, a fast window decrements it, and
// the host is slow when it reaches maxStrikes. So a single long pause does not make a host slow.
type paceGauge struct {
	pace
	windows   int // completed windows, capped at maxStrikes
	strikes   int // slow windows minus fast windows, from 0 to maxStrikes
	probation time.Duration
	slowAt    time.Time // when strikes was last at maxStrikes

	began   time.Time // the start of the current window; zero before the first sample
	sum     time.Duration
	samples int
}

const (
	paceWindow = 500 * time.Millisecond
	maxStrikes = 4

	// A slow host must stay fast for a probation period before writes depend on it again. Each
	// relapse makes the period four times as long.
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

// isMeasured reports whether enough windows have passed to detect a slow host.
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
	// Each time the host turns slow again, its probation grows. Reset the probation after a long
	// healthy period.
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

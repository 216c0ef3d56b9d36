// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"slices"
	"time"
)

// gathered has the writes of a loop's clients that have not been sent to peers. Waking the
// goroutines that send costs as much as two SETs, and each frame costs a peer as much as ten
// (benchmarks/resp). So writes are sent together: those of one poll and, if writes
// are so frequent that the delay does not matter, all within gatherTime.
type gathered struct {
	of    []*region
	n     int       // writes
	told  time.Time // when writes were last sent
	due   bool      // the loop's poll has a deadline
	fast  bool      // there are gatherFrom writes in gatherTime, or more
	since time.Time // start of the period in which writes are counted
	count int
}

const (
	// gatherTime is how long a write may wait for others.
	gatherTime = 500 * time.Microsecond
	// gatherFrom is the number of writes in that time from which on they wait. A single client
	// that waits for each answer stays below it, and its writes are sent at once.
	gatherFrom = 16
	// gatherMost is how many writes are sent together, so that a peer can apply them while the
	// next are carried out.
	gatherMost = 512
)

// hold records a write to a region, which is sent to peers with others.
func (l *loop) hold(r *region) {
	g := &l.gathered
	if g.n++; !slices.Contains(g.of, r) {
		g.of = append(g.of, r)
	}
}

// tellMany sends the recorded writes to peers, if there are many.
func (l *loop) tellMany() {
	if l.gathered.n >= gatherMost {
		l.tell()
	}
}

// tellInTime sends the recorded writes to peers, now or when they have waited for gatherTime.
func (l *loop) tellInTime() {
	g := &l.gathered
	switch {
	case g.n == 0:
	case !g.fast || time.Since(g.told) >= gatherTime:
		l.tell()
	case !g.due:
		l.file.SetReadDeadline(g.told.Add(gatherTime))
		g.due = true
	}
}

// tell sends the recorded writes to peers.
func (l *loop) tell() {
	l.drive()
	g := &l.gathered
	if g.n == 0 {
		return
	}
	for _, r := range g.of {
		r.Tell()
	}
	clear(g.of)
	g.of = g.of[:0]
	g.sent(time.Now())
	if g.due {
		l.file.SetReadDeadline(time.Time{})
		g.due = false
	}
}

// sent resets the record and measures how frequent writes are.
func (g *gathered) sent(now time.Time) {
	g.count += g.n
	g.n, g.told = 0, now
	if d := now.Sub(g.since); d >= gatherTime {
		g.fast = int64(g.count)*int64(gatherTime) >= gatherFrom*int64(min(d, time.Minute))
		g.since, g.count = now, 0
	}
}

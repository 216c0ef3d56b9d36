// SPDX-License-Identifier: Apache-2.0

package consensus

import "time"

// A batch costs a sync on most voters, whatever its size. Clients that wait for each answer fall
// into groups, of which one is in the batch while the others queue. So a member with a disk holds
// the queue back until the clients that it has just answered have sent their next requests.

const (
	gatherTime  = 2 * time.Millisecond // the longest wait
	gatherPause = 16                   // batches without a wait, after one that was in vain
	minGathered = 4                    // requests, below which a wait saves too little
)

// A gathering is the wait for more requests.
type gathering struct {
	want  int // 0: no wait
	until time.Duration
	pause int
}

// gather begins a wait, when some requests have been answered and others are queued.
func (m *member) gather(g *gathering, answered, queued int) {
	switch {
	case m.store == nil, answered == 0:
	case g.pause > 0:
		g.pause--
	case answered+queued >= minGathered:
		g.want, g.until = queued+answered-answered/8, m.monotonic()+gatherTime
		m.wakeAfter(gatherTime)
	}
}

// gathers reports whether a wait goes on.
func (m *member) gathers(g *gathering, queued int) bool {
	if queued < g.want {
		if m.monotonic() < g.until {
			return true
		}
		g.pause = gatherPause
	}
	g.want = 0
	return false
}

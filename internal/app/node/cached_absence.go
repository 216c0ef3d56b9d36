// SPDX-License-Identifier: Apache-2.0

package node

import (
	"time"

	"lateral/cache"
	"lateral/internal/cluster/mesh"
)

// An absence is a time in which members did not count this node, as they took it for dead.
type absence struct {
	mesh.Absence
	ended time.Time
}

// doubtful is for how long after an absence regions are held against what peers have
// forgotten: by then this node counts with all, and has been compared with some.
const doubtful = 30 * time.Second

// dropForgotten drops what may have been removed while this node was not counted, if a
// peer does not remember all removals of that time any more. What was written by others,
// or has arrived at some peer, comes back by the comparison that follows unless it was
// removed.
func (m *cacheEngine) dropForgotten(forgot uint64) {
	was := m.absence.Load()
	if was == nil {
		return
	}
	remembered := forgot+cache.StampAt(clocks.Milliseconds(), 0).Time <= was.Heard
	if remembered && time.Since(was.ended) < doubtful {
		return
	}
	if !m.absence.CompareAndSwap(was, nil) || time.Since(was.ended) >= doubtful {
		return
	}
	own := m.n.clock.Node
	for _, e := range m.endpoints {
		e.repairer.WithdrawCoverage(m.Region.Name())
	}
	n := m.Region.DropIf(func(s cache.Stamp) bool { return s.Node != own || s.Time <= was.Acked })
	m.wipeDisks()
	m.n.log.Info("keys are fetched again: they may have been removed while peers took this host for dead", "region", m.Region.Name(), "dropped", n)
}

// linking is called before a new link is used, with what its peer has forgotten. A released region follows the log of
// a primary, and must not change its copy by itself.
func (m *cacheEngine) linking(f mesh.Forgotten, meeting mesh.Meeting, released bool) {
	if released {
		for _, d := range m.disks {
			d.Alone(false)
		}
		return
	}
	if meeting == mesh.First {
		m.dropForgotten(f.Removed)
	}
	m.Region.Table().Forgot().Raise(f.Removed)
	for _, d := range m.disks {
		d.Alone(false)
		if d.c.Restore != "ALWAYS" && m.digest != nil && meeting == mesh.First {
			m.doubt(d, f.Removed)
		}
	}
	if meeting == mesh.AfterGap { // a first link is with a peer that has only what it was given, or restored
		m.doubtMore(f.Unseen)
	}
}

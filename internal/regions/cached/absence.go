// SPDX-License-Identifier: Apache-2.0

package cached

import (
	"time"

	"lateral/cache"
	"lateral/internal/cluster/clock"
	"lateral/internal/cluster/mesh"
)

// An Absence is a time in which members did not count this node, as they took it for dead.
type Absence struct {
	mesh.Absence
	Ended time.Time
}

// absenceCheckWindow is for how long after an absence regions are held against what peers have
// forgotten: by then this node counts with all, and has been compared with some.
const absenceCheckWindow = 30 * time.Second

// dropForgotten drops what may have been removed while this node was not counted, if a
// peer does not remember all removals of that time any more. What was written by others,
// or has arrived at some peer, comes back by the comparison that follows unless it was
// removed.
func (m *Region) dropForgotten(forgot uint64) {
	was := m.Absence.Load()
	if was == nil {
		return
	}
	remembered := forgot+cache.StampAt(clock.MaxDifference.Milliseconds(), 0).Time <= was.Heard
	if remembered && time.Since(was.Ended) < absenceCheckWindow {
		return
	}
	if !m.Absence.CompareAndSwap(was, nil) || time.Since(was.Ended) >= absenceCheckWindow {
		return
	}
	own := m.Process.Clock.Node
	for _, e := range m.Endpoints {
		e.Repairer.WithdrawCoverage(m.Region.Name())
	}
	n := m.Region.DropIf(func(s cache.Stamp) bool { return s.Node != own || s.Time <= was.Acked })
	m.WipeDisks()
	m.Process.Log.Info("keys are fetched again: they may have been removed while peers took this host for dead", "region", m.Region.Name(), "dropped", n)
}

// Linking is called before a new link is used, with what its peer has forgotten. A released region follows the log of
// a primary, and must not change its copy by itself.
func (m *Region) Linking(f mesh.Forgotten, meeting mesh.LinkHistory, released bool) {
	if released {
		for _, d := range m.Disks {
			d.SetAlone(false)
		}
		return
	}
	if meeting == mesh.FirstLink {
		m.dropForgotten(f.Removed)
	}
	m.Region.Table().Forgot().Raise(f.Removed)
	for _, d := range m.Disks {
		d.SetAlone(false)
		if d.c.Restore != "ALWAYS" && m.Digest != nil && meeting == mesh.FirstLink {
			m.dropRestoredIfStale(d, f.Removed)
		}
	}
	if meeting == mesh.Reconnected { // a first link is with a peer that has only what it was given, or restored
		m.wipeDisksIfStale(f.Unseen)
	}
}

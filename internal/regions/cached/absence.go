// SPDX-License-Identifier: Apache-2.0

package cached

import (
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/nodeenv"
)

// An Absence is a period during which the other members considered this node dead, and so kept no
// tombstones for it.
type Absence struct {
	mesh.Absence
	Ended time.Time
}

// absenceCheckWindow is how long after an absence each new peer is checked for tombstones that it
// purged meanwhile. After that time, this node has rejoined all members and synced with some of
// them, so no check is needed.
const absenceCheckWindow = 30 * time.Second

// dropForgotten drops the elements that may have been removed during this node's last absence, if a
// peer has already purged tombstones from that period. forgot is the stamp time of the newest
// tombstone that the peer has purged. Only this node's own writes that no peer has acknowledged are
// kept. The following sync restores every dropped element that was not removed.
func (m *Region) dropForgotten(forgot uint64) {
	was := m.Absence.Load()
	if was == nil {
		return
	}
	remembered := forgot+cache.StampAt(nodeenv.MaxClockDifference.Milliseconds(), 0).Time <= was.Heard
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
	m.Process.Log.Info("keys are fetched again: they may have been removed while peers considered this host dead", "region", m.Region.Name(), "dropped", n)
}

// Linking must be called before a new link is used. It drops data that may be stale, given the
// tombstones that the peer reports having purged (f).
func (m *Region) Linking(f mesh.Forgotten, meeting mesh.LinkHistory) {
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
	// After a reconnect, this node may have missed writes that the peer has since evicted. On a
	// first link the check is unnecessary, because the peer holds only data that it was sent or has
	// restored.
	if meeting == mesh.Reconnected {
		m.wipeDisksIfStale(f.Unseen)
	}
}

// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"slices"
)

// A view says which processes have all acknowledged writes in memory. After a restart only the
// files are left, and they may lack the last writes.

// isRestarted reports whether the view lists this host as in sync, but with an earlier process.
func (m *Machine) isRestarted() bool {
	own := m.View.Host(m.Host)
	return own.Current && own.Process != m.self.Process
}

// updateBehind updates Record.Behind, which says that this host's files lack acknowledged writes.
// If an earlier process has set it, it stays set until the view lists this process, or no longer
// lists the host as in sync.
func (m *Machine) updateBehind() {
	if m.isRestarted() {
		m.Behind = m.Behind || m.in.Damaged || m.hasOldDisk()
	} else {
		m.Behind = m.in.Behind && m.View.IsInSync(m.self.Process)
	}
}

// hasOldDisk reports whether this host's files are outdated, as after restoring a backup: the
// current view has this host as its primary, but is at least two views ahead of the files. One view
// ahead proves nothing, since the other voters may complete the ballot of a primary that has
// exited.
func (m *Machine) hasOldDisk() bool {
	return m.View.Primary == m.Host && m.storedView != 0 && m.View.Number > m.storedView+1
}

// lacksWrites reports whether this host has restarted from files that were behind, and no in-sync
// host with complete data is reachable.
func (m *Machine) lacksWrites() bool {
	whole := func(h Host) bool {
		p := m.runningPeer(h.ID)
		return h.Current && p != nil && (!p.Behind || p.Process == h.Process)
	}
	return m.isRestarted() && m.Behind && !slices.ContainsFunc(m.View.Hosts, whole)
}

// awaitsPeerWithMoreWrites reports whether this host must wait, because a host that has or may have
// more writes is not ready to lead.
func (m *Machine) awaitsPeerWithMoreWrites() bool {
	// lostTail means that the files lack writes that the current epoch began with, as when the
	// power failed just after a failover. A host that is no longer listed as in sync may then have
	// those writes.
	lostTail := m.isRestarted() && m.in.Position.Writes < m.View.start().Writes
	expected := func(h Host) bool {
		switch {
		case h.Witness:
			return false
		case m.isPresent(h):
			return m.stopsWithMore(h)
		case h.Ephemeral:
			return h.Current && m.lacksWrites() && !m.isLost(h)
		}
		return m.lacksWrites() || (lostTail && m.silence(h.ID) < m.config.MaxRestartWait && !m.skipsForBadLinks(h.ID))
	}
	if slices.ContainsFunc(m.View.Hosts, expected) {
		return true
	}
	// An ephemeral host with more writes is elected only to hand them over, which needs a host that stays.
	p := m.peerWithMoreWrites()
	return p != nil && (!m.sharesView(p) || !p.Free || (!m.View.MayLead(p.Identity) && m.isLeaving()))
}

// stopsWithMore reports whether a permanent host has more writes than this host, but is shutting
// down and cannot lead until its next start.
func (m *Machine) stopsWithMore(h Host) bool {
	p := m.runningPeer(h.ID)
	return p != nil && p.Stopping && !p.Ephemeral && m.hasMoreWrites(p)
}

// peerWithMoreWrites returns the peer that has all writes of this host and the most writes beyond
// them, or nil. The peer need not be listed as in sync.
func (m *Machine) peerWithMoreWrites() (best *peer) {
	for _, h := range m.View.Hosts {
		p := m.runningPeer(h.ID)
		if p == nil || p.Stopping || !m.hasMoreWrites(p) || m.skipsForBadLinks(h.ID) {
			continue
		}
		if best == nil || cmp.Or(m.View.comparePositions(p.Position, best.Position), prefer(best.Ephemeral, p.Ephemeral)) > 0 {
			best = p
		}
	}
	return best
}

// hasMoreWrites reports whether a peer has all writes of this host, and more.
func (m *Machine) hasMoreWrites(p *peer) bool {
	v, own := m.View, m.position()
	if !v.IsInSync(m.self.Process) && v.Contains(p.Position) {
		return v.comparePositions(p.Position, own) > 0
	}
	return m.hasData() && !p.Position.Lacking && v.canReplace(p.Position, own, m.isRestarted())
}

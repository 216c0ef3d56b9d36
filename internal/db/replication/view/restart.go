// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"slices"
)

// A view says whose memory has all answered writes. After a restart only the files are left, which may have fewer.

// isRestarted reports whether the view lists an earlier process of this host as current.
func (m *Machine) isRestarted() bool {
	own := m.View.Host(m.Host)
	return own.Current && own.Process != m.self.Process
}

// updateBehind keeps Record.Behind. What an earlier process has noted holds until this one is listed.
func (m *Machine) updateBehind() {
	if m.isRestarted() {
		m.Behind = m.Behind || m.in.Damaged || m.hasOldDisk()
	} else {
		m.Behind = m.in.Behind && m.View.IsCurrent(m.self.Process)
	}
}

// hasOldDisk reports whether this host has led views of which its files know nothing, as after the restore of a backup.
// One view proves nothing, since the others may complete the ballot of a primary that has ended.
func (m *Machine) hasOldDisk() bool {
	return m.View.Primary == m.Host && m.storedView != 0 && m.View.Number > m.storedView+1
}

// lacksWrites reports whether this host has restarted from files that were behind, and no whole copy is here.
func (m *Machine) lacksWrites() bool {
	whole := func(h Host) bool {
		p := m.runningPeer(h.ID)
		return h.Current && p != nil && (!p.Behind || p.Process == h.Process)
	}
	return m.isRestarted() && m.Behind && !slices.ContainsFunc(m.View.Hosts, whole)
}

// awaitsPeerWithMoreWrites reports whether a host that has, or may have, more writes than this one is not ready to lead.
func (m *Machine) awaitsPeerWithMoreWrites() bool {
	// The power has failed just after a change of the primary, so a host that was left out may have the last writes.
	lostTail := m.isRestarted() && m.in.Position.Writes < m.View.start().Writes
	expected := func(h Host) bool {
		switch {
		case h.Witness, m.takeoverIsDue(h):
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
	p := m.peerWithMoreWrites()
	return p != nil && (!m.sharesView(p) || !p.Free || !m.View.MayLead(p.Identity))
}

// stopsWithMore reports whether a lasting host has more writes than this one, and cannot lead until its next start.
func (m *Machine) stopsWithMore(h Host) bool {
	p := m.runningPeer(h.ID)
	return p != nil && p.Stopping && !p.Ephemeral && m.hasMoreWrites(p)
}

// peerWithMoreWrites returns the host that has all writes of this one and the most beyond them, or nil. It need not be current.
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

func (m *Machine) hasMoreWrites(p *peer) bool {
	v, own := m.View, m.position()
	if !v.IsCurrent(m.self.Process) && v.Contains(p.Position) {
		return v.comparePositions(p.Position, own) > 0
	}
	return m.hasData() && !p.Position.Lacking && v.canReplace(p.Position, own, m.isRestarted())
}

// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"slices"
	"time"

	"lateral/internal/base/cache"
)

// lostPeers returns the peers whose links have closed without a goodbye, and that have not caught up.
func (m *Mesh) lostPeers() map[cache.NodeID]lostPeer {
	if outages, ok := m.c.Directory.(*OutageTracker); ok {
		return outages.lost()
	}
	return nil
}

// MissingPeers returns the peers that may be running behind a partition, although discovery has
// dropped them; see OutageTracker.
func (m *Mesh) MissingPeers() (list []cache.MissingPeer) {
	for id, p := range m.lostPeers() {
		if p.over(time.Now()) && !p.exited && !m.memberList.HasLink(id) {
			list = append(list, cache.MissingPeer{Name: p.name, Since: p.since})
		}
	}
	return list
}

// noteExitedPeers tells the OutageTracker which lost peers need no longer be expected back.
//
// A later process with the same name is enough for that, even where it is no proof of an exit (see
// findSuccessor). Otherwise a host that restarts with a new address would be missing for ever.
func (m *Mesh) noteExitedPeers() {
	var byName map[string][]successor
	for peerID, p := range m.lostPeers() {
		if p.exited || m.memberList.HasLink(peerID) {
			continue
		}
		if byName == nil {
			_, byName = m.successors()
		}
		replaces := func(s successor) bool {
			return s.ID != id(m.ID()) && s.began.After(p.since.Add(-m.detectionDelay()))
		}
		// A light peer has no values that could be stale, and no member set reports an exit to it or about it.
		isIrrelevant := !m.isCounted(m.memberList.Find(peerID))
		if isIrrelevant || m.frontier.Ended(peerID) || slices.ContainsFunc(byName[p.name], replaces) {
			m.c.Directory.(*OutageTracker).markExited(peerID)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package node

import (
	"slices"

	"lateral/internal/db/localdb"
)

// A database refuses commands while a peer has its region in another mode, so that no lock is granted in
// both modes. engine.Loan keeps the contents meanwhile.

// noteOtherModes records for each database whether a peer has it in another mode. It runs every second,
// and whenever a link or a region changes.
func (n *Node) noteOtherModes() {
	e := n.orderedEndpoint()
	if e == nil {
		return
	}
	n.notingModes.Lock()
	defer n.notingModes.Unlock()
	unordered := e.mesh.UnorderedRegions()
	for _, m := range n.regions.all() {
		if m.Replicator != nil {
			m.noteOtherMode(unordered[m.Name()])
		}
	}
}

// noteOtherMode records the name of a peer that has the database in another mode, or "" if there is none.
func (m *Region) noteOtherMode(peer string) {
	if peer != "" {
		m.Local.OtherMode.Store(new(peer))
	} else if m.Local.OtherMode.Swap(nil) != nil {
		m.modeChangeEnded.Store(true)
	}
}

// finishModeChange runs in housekeeping. Each host has received the changes of the other mode on its own,
// and a peer that crashed may have reached only some hosts. So the primary compares the replicas afterwards.
func (m *Region) finishModeChange() {
	if !m.modeChangeEnded.Swap(false) || m.Local.OtherMode.Load() != nil {
		return
	}
	m.Replica.EndLoan()
	if m.Replicator.IsActivePrimary() {
		go m.Replicator.Comparisons.Compare(m.n.local.Life, m.Name())
	}
}

func (n *Node) anyOtherMode() bool {
	return slices.ContainsFunc(n.dbs.Databases(), func(m *localdb.Database) bool { return m.OtherMode.Load() != nil })
}

// SPDX-License-Identifier: Apache-2.0

package node

import (
	"slices"

	"lateral/internal/db/localdb"
)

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
			m.NoteOtherMode(unordered[m.Name()])
		}
	}
}

func (n *Node) anyOtherMode() bool {
	return slices.ContainsFunc(n.dbs.Databases(), func(m *localdb.Database) bool { return m.OtherMode.Load() != nil })
}

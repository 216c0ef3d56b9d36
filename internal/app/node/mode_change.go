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
		m.uncompared.Store(true)
	} else if m.Local.OtherMode.Swap(nil) != nil {
		m.modeChangeEnded.Store(true)
	}
}

// finishModeChange runs in housekeeping.
func (m *Region) finishModeChange() {
	if m.wasDatabase.Load() && m.LoadedNow() {
		m.wasDatabase.Store(false)
	}
	if m.Replicator == nil || m.Local.OtherMode.Load() != nil {
		return
	}
	if m.modeChangeEnded.Swap(false) {
		m.Replica.EndLoan()
	}
	m.compareOnce()
}

// compareOnce has the replicas compared after a change of modes. Each host has received the changes of the
// other mode on its own, so equal positions in the log do not prove that their keys are equal. A host
// that differs gets a full sync.
func (m *Region) compareOnce() {
	o := m.Replicator
	if !m.uncompared.Load() || !o.Reads.HasLease() || o.Replicas() == 0 || m.comparing.Swap(true) {
		return
	}
	go func() {
		defer m.comparing.Store(false)
		if _, err := o.Comparisons.Compare(m.n.local.Life, m.Name()); err == nil && m.Local.OtherMode.Load() == nil {
			m.uncompared.Store(false)
		}
	}()
}

// loggedNote is the prefix of a region's note in the data files. The note says whether the log accounts for all
// keys of the region. That is not so for a cache region, whose mode may change at the next start. The files
// of e2c1e59c and earlier releases have no such note.
const loggedNote, isLogged, isUnlogged = "logged\x00", "1", "0"

func (n *Node) addLoggedNotes(notes map[string]string) {
	for _, m := range n.persistentRegions() {
		notes[loggedNote+m.Name()] = isUnlogged
		if m.wasDatabase.Load() || (m.Replicator != nil && !m.uncompared.Load()) {
			notes[loggedNote+m.Name()] = isLogged
		}
	}
}

func (n *Node) anyOtherMode() bool {
	return slices.ContainsFunc(n.dbs.Databases(), func(m *localdb.Database) bool { return m.OtherMode.Load() != nil })
}

// readLoggedNotes must be called before the files are written again.
func (n *Node) readLoggedNotes(notes map[string]string) {
	for _, m := range n.persistentRegions() {
		note := notes[loggedNote+m.Name()]
		m.uncompared.Store(note != isLogged)
		m.wasDatabase.Store(note == isLogged && m.Cache != nil)
		// A host that resumed the log would serve its own keys until the comparison. It gets a full sync instead.
		if note == isUnlogged && m.Replicator != nil {
			n.persistence.afterMark = true
		}
	}
}

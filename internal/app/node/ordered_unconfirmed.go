// SPDX-License-Identifier: Apache-2.0

package node

import (
	"lateral/internal/db/backing"
	"lateral/internal/db/backing/shadow"
	"lateral/internal/storage/journal"
)

// The changes that a backing tier may lack pass through the files and through refills; see package backing.

// exportUnconfirmed follows Dataset.Export.
func (m *memoryEngine) exportUnconfirmed(to journal.Output) error {
	if b := m.Backing(); b != nil {
		return b.Export(to)
	}
	return nil
}

// replayNote is given each note of the files.
func (m *memoryEngine) replayNote(note string) error {
	if m.replay == nil {
		// Before the stage On, memory has all keys, and the notes may be those of an earlier tier.
		if b := m.backing.Load(); b == nil || b.stage == backing.Copying {
			return nil
		}
		m.replay = shadow.NewReplay(shadow.NewUnconfirmed())
	}
	err := m.replay.Read(note)
	if m.replay.Begun() {
		m.Dataset().Restored = m.replay.Kept().Inherit
	}
	return err
}

// startFiles begins to write the files that have been read. The tiers get the unconfirmed changes first, because a snapshot
// would drop them.
func (n *Node) startFiles(holes bool) {
	n.passUnconfirmed(holes)
	n.persistence.store.Start() // it syncs, for which a client that opens a database must not wait
}

// passUnconfirmed gives the tiers the changes of the files, or else marks the beginning of such changes there. Files with
// holes may have a part of a collection, which must not replace the tier's.
func (n *Node) passUnconfirmed(holes bool) {
	n.regions.mu.Lock() // the tier stays
	defer n.regions.mu.Unlock()
	var unmarked []journal.Sink
	for _, m := range n.persistent() {
		switch b := m.Backing(); {
		case b == nil:
		case m.replay != nil && m.replay.Begun() && !holes:
			b.Inherit(m.replay.Kept().All())
		default:
			unmarked = append(unmarked, m.files)
		}
		m.replay, m.Dataset().Restored = nil, nil
	}
	n.persistence.store.Accept()
	for _, files := range unmarked {
		shadow.AppendBegin(files)
	}
}

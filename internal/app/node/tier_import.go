// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"

	"lateral/internal/base/textfmt"
	"lateral/internal/db/tierimport"
	"lateral/internal/storage/persist"
)

// findDiskTiers opens the disk tiers that the databases had in an earlier release, and fails if their
// keys will not fit. It must run before anything is written to the data files.
func (n *Node) findDiskTiers(maxMemory int64) (err error) {
	n.diskTiers, err = tierimport.Find(&n.local, false)
	if n.diskTiers == nil {
		return err
	}
	return n.diskTiers.CheckEstimate(n.local.Now(), n.importLimits(maxMemory))
}

func (n *Node) importLimits(maxMemory int64) tierimport.Limits {
	return tierimport.Limits{Data: n.DataLimit(max(maxMemory, 0)), Eviction: n.evictionSettings()}
}

// loadTarget returns what receives a region's records from the data files.
func (n *Node) loadTarget(m *Region) persist.Target {
	return n.diskTiers.Target(m.Name(), m.Keys.Table, restoreTarget{m, n.local.Now()})
}

// loadDiskTiers adds the keys that only the disk tiers have. It must run after the records of the data
// files have been applied, and before the files are written to.
func (n *Node) loadDiskTiers() error {
	if n.diskTiers == nil {
		return nil
	}
	for _, name := range n.diskTiers.Regions() {
		n.openPersistent(n.storedName(name, true)) // also opens a database that this host does not serve
		if _, err := n.regions.get(name); err != nil {
			return fmt.Errorf("the disk tier of %s cannot be loaded: %w", textfmt.Region(name), err)
		}
		n.loadTarget(n.regions.lookup(name))
	}
	if err := n.diskTiers.Load(n.local.Now(), n.importLimits(n.MaxMemory())); err != nil {
		return err
	}
	return n.diskTiers.Begin()
}

// saveDiskTiers makes the keys of the disk tiers a part of the data files. It must run after loadFiles,
// and before the databases change.
func (n *Node) saveDiskTiers() error {
	if n.diskTiers == nil {
		return nil
	}
	for _, name := range n.diskTiers.Regions() {
		n.regions.lookup(name).Keys.EndRestore()
	}
	p := &n.persistence
	p.afterMark = true
	err := n.diskTiers.Commit(p.store)
	if err != nil && p.store != nil {
		p.store.Close() // the next start finds out whether the keys were saved
	}
	return err
}

// SPDX-License-Identifier: Apache-2.0

package merge

import "lateral/internal/storage/collection"

// Members applies deltas to collections. It keeps the tombstones of removed members for as long as
// another copy may be merged: by a Layer, or by a tier.
type Members struct {
	Layer      *Layer // may be nil
	TierMerges bool
}

// How many bytes of tombstones a collection keeps while a member of the mesh lacks them: some
// 80,000. A node that knows no members needs them only for one that it is about to meet.
const (
	keepRemoved      = 4 << 20
	keepRemovedAlone = 4 << 10
)

// Merge merges a delta that arrives at a time of the clock, and purges tombstones.
func (m *Members) Merge(onto *collection.Collection, d *collection.Delta, at uint64) *collection.Collection {
	next := onto.Fork()
	m.Apply(next, d, at)
	return next
}

// Apply is Merge in place.
func (m *Members) Apply(c *collection.Collection, d *collection.Delta, at uint64) {
	if !m.KeepsRemoved() {
		c.Apply(d, 0)
		return
	}
	if m.Layer != nil && d.Removes() {
		m.Layer.memberRemoved.Raise(at)
	}
	m.Purge(c, at)
	c.Apply(d, at)
}

// KeepsRemoved reports whether collections are merged with those of other nodes.
func (m *Members) KeepsRemoved() bool { return m.Layer != nil || m.TierMerges }

// Purge drops the tombstones of members that all nodes have, or that are over the limit. at is the
// time of the clock.
func (m *Members) Purge(c *collection.Collection, at uint64) {
	if c.RemovedBytes() == 0 {
		return
	}
	stable, limit := m.Layer.Stable(), keepRemoved
	if m.Layer != nil && c.RemovedBytes() > keepRemovedAlone && m.Layer.peers.alone() {
		limit = keepRemovedAlone
	}
	switch {
	case m.Layer == nil:
		stable, limit = collection.SharedSince(at), collection.SharedRemovedBytes
	case m.TierMerges:
		stable, limit = min(stable, collection.SharedSince(at)), max(limit, collection.SharedRemovedBytes)
	}
	c.Purge(stable, limit)
	m.Layer.Forget(c.Purged())
}

// SPDX-License-Identifier: Apache-2.0

package merge

import "lateral/internal/storage/collection"

// Members applies deltas to collections. It keeps the tombstones of removed members for as long as
// a Layer or a tier may still merge another copy of the collection.
type Members struct {
	Layer      *Layer // may be nil
	TierMerges bool
}

// These constants limit the bytes of member tombstones that a collection keeps while some node may
// lack them. keepRemoved is enough for about 80,000 tombstones. keepRemovedAlone applies to a node
// without known peers, which needs tombstones only for a peer that is about to connect.
const (
	keepRemoved      = 4 << 20
	keepRemovedAlone = 4 << 10
)

// Merge returns a copy of a collection with the delta d applied and old member tombstones purged.
// The last argument is the clock's stamp time when the delta arrived.
func (m *Members) Merge(onto *collection.Collection, d *collection.Delta, at uint64) *collection.Collection {
	next := onto.Fork()
	m.Apply(next, d, at)
	return next
}

// Apply applies a delta to c in place, after purging old member tombstones. at is the clock's stamp
// time when the delta arrived.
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

// KeepsRemoved reports whether removed members need tombstones, because collections are merged with
// the copies of other nodes or a tier.
func (m *Members) KeepsRemoved() bool { return m.Layer != nil || m.TierMerges }

// Purge drops the member tombstones that all nodes have received or that exceed the size limit. at
// is the clock's current stamp time.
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

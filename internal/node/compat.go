// SPDX-License-Identifier: Apache-2.0

package node

import (
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/mesh/repair"
)

// renews is region.Settings.Renews, which the builds up to c582e3b need. It is asked only in a region with a stable
// time, and so with one endpoint.
func (m *memoryEngine) renews(writer cache.NodeID) bool {
	peers := m.endpoints[0].mesh
	switch {
	case !peers.Roster().DropsByAge(), peers.Supervisor().IsLeftToOrder(m.Name()):
		return false
	case m.order != nil: // a rewrite on another member could undo a write
		return m.order.Acts()
	}
	return peers.Roster().Owns(writer)
}

// predatesViews reports whether the files were those of a member of the cluster under c582e3b.
func (m membership) predatesViews() bool { return m.Met && !m.Views }

// awaitsFiles reports whether a host that keeps files has no link. It may still run c582e3b.
func (e *endpoint) awaitsFiles() bool {
	return slices.ContainsFunc(e.repairer.Members(), func(m repair.StoredMember) bool { return m.Until != 0 })
}

// merging is order.Config.Merging. Sides are merged only while a host runs c582e3b.
func (n *Node) merging(with string, began time.Time) {
	n.log.Warn("a partition has ended: each side had a primary of its own, so locks and counters were per side",
		"with", with, "lasted", time.Since(began).Round(time.Millisecond))
}

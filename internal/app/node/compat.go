// SPDX-License-Identifier: Apache-2.0

package node

import (
	"lateral/internal/base/cache"
)

// renews reports whether this node must write the old elements of the given writer again, with new
// stamps. Peers of release c582e3b or earlier drop elements by age, so this is needed while one is
// connected. It implements region.Settings.Renews, and is called only for regions with exactly one
// endpoint.
func (m *memoryEngine) renews(writer cache.NodeID) bool {
	peers := m.endpoints[0].mesh
	return m.replicator == nil && peers.MemberList().DropsByAge() && peers.MemberList().RewritesFor(writer)
}

// SPDX-License-Identifier: Apache-2.0

package node

import (
	"lateral/cache"
)

// renews reports whether this node must rewrite the old elements of a writer, because a connected
// peer of release c582e3b or earlier drops elements by age. It implements region.Settings.Renews.
// It is called only in a region that has a stable time, and therefore exactly one endpoint.
func (m *memoryEngine) renews(writer cache.NodeID) bool {
	peers := m.endpoints[0].mesh
	return m.replicator == nil && peers.MemberList().DropsByAge() && peers.MemberList().RewritesFor(writer)
}

// SPDX-License-Identifier: Apache-2.0

package node

import (
	"lateral/cache"
)

// renews is region.Settings.Renews, which the builds up to c582e3b need. It is asked only in a region with a stable
// time, and so with one endpoint.
func (m *memoryEngine) renews(writer cache.NodeID) bool {
	peers := m.endpoints[0].mesh
	return m.replicator == nil && peers.MemberList().DropsByAge() && peers.MemberList().Owns(writer)
}

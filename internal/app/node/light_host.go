// SPDX-License-Identifier: Apache-2.0

package node

import (
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
)

func (n *Node) isLight() bool {
	e := n.orderedEndpoint()
	return e != nil && e.c.Light
}

// isLightPeer reports whether the endpoint belongs to a light host that needs no links to other
// light hosts. That requires all of its regions to be databases, because changes in other regions
// are never forwarded and so need direct links.
func (e *endpoint) isLightPeer() bool {
	c := e.n.local.CCF
	isOther := func(a ccf.Auxiliary) bool { return a.Lateral != nil && a.Name != e.name }
	merges := func(r ccf.Region) bool { return r.Mode != ccf.ModeOrdered && slices.Contains(r.Auxiliaries, e.name) }
	if !e.c.Light || slices.ContainsFunc(c.Auxiliaries, isOther) {
		return false
	}
	return !slices.ContainsFunc(slices.Concat([]ccf.Region{c.Default}, c.Regions, c.OnDemand), merges)
}

// hub returns the ID of the primary's process if this node is a light host without links to other
// light hosts (see isLightPeer). Such a node reaches them through the primary. For any other node,
// hub returns 0.
func (n *Node) hub() cache.NodeID {
	e := n.orderedEndpoint()
	if e == nil || !e.mesh.Config().LightPeer {
		return 0
	}
	return e.replicator.View().Epoch().Process
}

// mayGrant reports whether light hosts may cache keys. They may not while a peer has a
// database in another mode, because that peer's writes would not
// invalidate their caches. It implements replication.Host.MayGrant.
func (e *endpoint) mayGrant() bool { return !e.n.anyOtherMode() }

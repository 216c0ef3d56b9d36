// SPDX-License-Identifier: Apache-2.0

package node

import (
	"slices"

	"lateral/cache"
	"lateral/ccf"
)

// On a light host the table of an ordered region has only the keys that the primary has granted, and is never loaded.
// Each key that leaves it is given back, and none of that is an event.

func (m *memoryEngine) isLight() bool { return m.replicator != nil && m.endpoints[0].c.Light }

func (n *Node) isLight() bool {
	e := n.orderedEndpoint()
	return e != nil && e.c.Light
}

// isLightPeer reports whether the endpoint needs no links with other light hosts. Regions of other modes do need them,
// since their changes are never forwarded.
func (e *endpoint) isLightPeer() bool {
	c := e.n.local.CCF
	isOther := func(a ccf.Auxiliary) bool { return a.Lateral != nil && a.Name != e.name }
	merges := func(r ccf.Region) bool { return r.Mode != ccf.ModeOrdered && slices.Contains(r.Auxiliaries, e.name) }
	if !e.c.Light || slices.ContainsFunc(c.Auxiliaries, isOther) {
		return false
	}
	return !slices.ContainsFunc(slices.Concat([]ccf.Region{c.Default}, c.Regions, c.OnDemand), merges)
}

// hub returns the process through which a spoke reaches the others, or 0.
func (n *Node) hub() cache.NodeID {
	e := n.orderedEndpoint()
	if e == nil || !e.mesh.Config().LightPeer {
		return 0
	}
	return e.replicator.View().Epoch().Process
}

// mayGrant is replication.Host.MayGrant. Peers that merge write beside the log, and so without a recall.
func (e *endpoint) mayGrant() bool { return !e.n.anyMergingPeer() }

// SPDX-License-Identifier: Apache-2.0

package node

import (
	"errors"
	"slices"
	"time"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/storage/eviction"
	"lateral/internal/storage/store"
)

// On a light host the table of an ordered region has only the keys that the primary has granted, and is never loaded.
// Each key that leaves it is given back, and none of that is an event.

func (m *memoryEngine) isLight() bool { return m.order != nil && m.endpoints[0].c.Light }

func (n *Node) isLight() bool {
	e := n.orderedEndpoint()
	return e != nil && e.c.Light
}

// isSpoke reports whether the endpoint needs no links with other light hosts. Regions of other modes do need them,
// since their changes are never forwarded.
func (e *endpoint) isSpoke() bool {
	c := e.n.ccf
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
	if e == nil || !e.mesh.Config().Spoke {
		return 0
	}
	return e.order.View().Epoch().Process
}

// lightRule returns what a light host evicts by, since that loses no key. It has room for few keys, so it goes by how
// often they are read.
func lightRule(cluster eviction.Rule) eviction.Rule {
	r := cluster
	r.Policy, r.Limit, r.Chosen = eviction.Policy{AllKeys: true, Order: eviction.LFU}, 0, true
	return r
}

// completeLightTable is completeTable on a light host.
func (m *memoryEngine) completeLightTable(name string, c *store.Config) {
	c.HasCopies, c.Marker = true, ""
	c.Hooks.Chosen = nil
	c.Hooks.Expire = func(_ int64, key string, hash uint64, _ int) {
		m.order.Light.Losing(name, key)
		m.db.ExpireGranted(key, hash)
	}
	c.Hooks.Evicted = func(rec store.Record) (leavesMarker bool) {
		m.order.Light.Losing(name, rec.Key)
		m.Dataset().History.Replaced(rec.Key, rec.SharedVersion(), cache.Stamp{})
		return false
	}
}

// A lightCopy is the partial.Store of an endpoint.
type lightCopy struct{ *endpoint }

var errNotOrdered = errors.New("the region is not ordered on this host")

func (c lightCopy) Put(region, key, value string) error {
	m := c.orderedRegion(region)
	if m == nil {
		return errNotOrdered
	}
	return m.db.TakeGranted(c.n.now(), key, value)
}

func (c lightCopy) Drop(region, key string) {
	if m := c.orderedRegion(region); m != nil {
		m.db.DropGranted(key)
	}
}

func (c lightCopy) Clear() {
	for _, m := range c.orderedRegions() {
		m.db.ClearGranted()
	}
}

func (c lightCopy) Charge(bytes int64) { c.n.limiter.budget.Add(bytes) }

// MaxAbsent leaves such keys about a thirty-second of the memory.
func (c lightCopy) MaxAbsent() int {
	const bytesPerKey, share, withoutLimit = 128, 32, 1 << 20
	if c.n.MaxMemory() == 0 {
		return withoutLimit
	}
	return int(c.n.MaxMemory()/share/bytesPerKey) + 1
}

// mayGrant is order.Host.MayGrant. Peers that merge write beside the log, and so without a recall.
func (e *endpoint) mayGrant() bool { return !e.n.anyMerges() }

// lightGarbagePart of the room for data is left to the collector. Each miss replaces a key, and the small allocations of
// grants leave gaps that no defragmentation closes.
const lightGarbagePart = 5

// lightPatience is after how long without a link the mesh stops missing a light host that is no spoke. It outlasts a new dial.
const lightPatience = 3 * time.Second

// SPDX-License-Identifier: Apache-2.0

package node

import (
	"errors"

	"lateral/cache"
	"lateral/internal/storage/eviction"
	"lateral/internal/storage/store"
)

// lightRule returns what a light host evicts by, since that loses no key. It has room for few keys, so it goes by how
// often they are read.
func lightRule(cluster eviction.Rule) eviction.Rule {
	r := cluster
	r.Policy, r.Limit, r.Chosen = eviction.Policy{AllKeys: true, Order: eviction.LFU}, 0, true
	return r
}

// completeLightTable is completeTable on a light host.
func (m *orderedDB) completeLightTable(name string, c *store.Config) {
	c.HasCopies, c.Marker = true, ""
	c.Hooks.Chosen = nil
	c.Hooks.Expire = func(_ int64, key string, hash uint64, _ int) {
		m.order.Light.Losing(name, key)
		m.db.ExpireGranted(key, hash)
	}
	c.Hooks.Evicted = func(rec store.Record) (leavesMarker bool) {
		m.order.Light.Losing(name, rec.Key)
		m.keys.History.Replaced(rec.Key, rec.SharedVersion(), cache.Stamp{})
		return false
	}
}

// A lightCopy is the partial.Store of an endpoint.
type lightCopy struct{ set *orderedSet }

var errNotOrdered = errors.New("the region is not ordered on this host")

func (c lightCopy) Put(region, key, value string) error {
	m := c.set.owner.database(region)
	if m == nil {
		return errNotOrdered
	}
	return m.db.TakeGranted(c.set.n.now(), key, value)
}

func (c lightCopy) Drop(region, key string) {
	if m := c.set.owner.database(region); m != nil {
		m.db.DropGranted(key)
	}
}

func (c lightCopy) Clear() {
	for _, m := range c.set.owner.databases() {
		m.db.ClearGranted()
	}
}

func (c lightCopy) Charge(bytes int64) { c.set.n.limiter.budget.Add(bytes) }

// MaxAbsent leaves such keys about a thirty-second of the memory.
func (c lightCopy) MaxAbsent() int {
	const bytesPerKey, share, withoutLimit = 128, 32, 1 << 20
	if c.set.n.limiter.limit.Load() == 0 {
		return withoutLimit
	}
	return int(c.set.n.limiter.limit.Load()/share/bytesPerKey) + 1
}

// SPDX-License-Identifier: Apache-2.0

package localdb

import (
	"errors"

	"lateral/internal/storage/eviction"
	"lateral/internal/storage/store"
)

// LightRule returns the eviction rule of a light host. Any key may be evicted there, because that
// loses no data. A light host can hold only a few keys, so it keeps the most frequently read ones
// (LFU).
func LightRule(cluster eviction.Rule) eviction.Rule {
	r := cluster
	r.Policy, r.Limit, r.Chosen, r.Default = eviction.Policy{AllKeys: true, Order: eviction.LFU}, 0, true, false
	return r
}

// A LightCopy is the key cache of a light host. It implements partial.Store.
type LightCopy struct{ Set *Set }

var errNotOrdered = errors.New("the region is not ordered on this host")

func (c LightCopy) Put(region, key, value string) error {
	m := c.Set.Database(region)
	if m == nil {
		return errNotOrdered
	}
	if len(value) >= store.MinWorkMemory {
		if err := c.Set.Admit(len(value)); err != nil {
			return err
		}
	}
	return m.DB.TakeGranted(c.Set.Process.Now(), key, value)
}

func (c LightCopy) Drop(region, key string) {
	if m := c.Set.Database(region); m != nil {
		m.DB.DropGranted(key)
	}
}

func (c LightCopy) Clear() {
	for _, m := range c.Set.Databases() {
		m.DB.ClearGranted()
	}
}

func (c LightCopy) Charge(bytes int64) { c.Set.Process.Limiter.Budget.Add(bytes) }

// MaxAbsent returns how many keys the host may remember as missing. They may use about 1/32 of its
// memory limit.
func (c LightCopy) MaxAbsent() int {
	const bytesPerKey, share, withoutLimit = 128, 32, 1 << 20
	if c.Set.Process.Limiter.Limit.Load() == 0 {
		return withoutLimit
	}
	return int(c.Set.Process.Limiter.Limit.Load()/share/bytesPerKey) + 1
}

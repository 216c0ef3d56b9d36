// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"slices"

	"lateral/cache"
	"lateral/internal/db/replication/commands"
	"lateral/internal/regions/cached"
	"lateral/internal/regions/region"
)

// Find asks the region's auxiliaries for a key that memory does not have, by one
// goroutine for all callers that ask at once, and keeps what it finds.
func (m *memoryEngine) Find(ctx context.Context, key string) (cache.Element, bool, error) {
	return m.Search(ctx, key, true)
}

// maxFinds limits how often a key is searched that is written and evicted during each search.
const maxFinds = 16

// Search is Find. Without peers it asks only disks and remote tiers.
func (m *memoryEngine) Search(ctx context.Context, key string, peers bool) (e cache.Element, found bool, err error) {
	key = m.Region.StoredKey(key)
	if !m.Region.Asks() || m.cached.Removed(key) {
		return e, false, nil
	}
	if peers && m.NeedsPrimary() {
		return m.findAtPrimary(ctx, key)
	}
	for range maxFinds {
		generation := m.Region.Generation(key)
		e, found, err = m.cached.FindOnce(ctx, key, peers)
		if found || err != nil || generation == 0 {
			return e, found, err
		}
		// A write takes the key from the tiers to memory, and an eviction takes it back.
		e, found = m.cached.Peeker(key)()
		if found {
			return e, true, nil
		}
		if m.Region.Generation(key) == generation {
			break
		}
	}
	if err := m.checkDiskLoss(); err != nil {
		return cache.Element{}, false, region.TierError{Err: err}
	}
	return cache.Element{}, false, nil
}

func (m *memoryEngine) Load(ctx context.Context, key string, from cached.Source) (cache.Element, error) {
	if m.n.local.Closed.Load() {
		return cache.Element{}, cache.ErrClosed
	}
	if err := m.n.awaitLoaded(ctx, m, m.replicator); err != nil {
		return loadUncached(ctx, key, from, err)
	}
	return m.cached.LoadShared(ctx, key, from)
}

// loadUncached asks the source in place of a region that was not loaded in time.
func loadUncached(ctx context.Context, key string, from cached.Source, why error) (cache.Element, error) {
	if ctx.Err() != nil || !errors.Is(why, cache.ErrLoading) {
		return cache.Element{}, why
	}
	val, _, err := from(ctx)
	return cache.Element{Key: key, Value: val}, err
}

// Invalidate does not wait in a strict region, where the key is held.
func (m *memoryEngine) Invalidate(ctx context.Context, removal cache.Command) error {
	if m.cached.Strict == nil || m.n.local.Closed.Load() {
		_, err := m.Execute(ctx, removal, false)
		return err
	}
	_, err := m.Apply(m.n.local.Now(), removal)
	return err
}

// In an ordered region with a tier each host evicts for itself. A follower's disk has what its memory has evicted,
// unless it has lost some. A remote tier is written by the primary, in the background, and so may be behind.

// NeedsPrimary reports whether only the primary can answer for a key that memory lacks.
func (m *memoryEngine) NeedsPrimary() bool {
	if m.replicator == nil || !m.localDB.HasTiers() || !m.replicator.Follows() {
		return false
	}
	return len(m.cached.Tiers) > 0 || m.localDB.Backing() != nil || m.db.DroppedPartial() || slices.ContainsFunc(m.cached.Disks, func(d *cached.Disk) bool {
		st := d.Status()
		return !st.Works || st.Lost+st.Evicted+st.Harmed+st.Failures > 0
	})
}

func (m *memoryEngine) findAtPrimary(ctx context.Context, key string) (cache.Element, bool, error) {
	rep, err := commands.Forward(ctx, m.replicator, m.Region.Name(), &cache.Command{Op: cache.Get, Key: key})
	return rep.Element, rep.Found, err
}

// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/db/replication/commands"
	"lateral/internal/regions/cached"
	"lateral/internal/regions/region"
)

// Find looks up a key in the region's auxiliaries after a miss in memory, and keeps what it finds.
// Concurrent lookups of the same key share one request.
func (m *memoryEngine) Find(ctx context.Context, key string) (cache.Element, bool, error) {
	return m.Search(ctx, key, true)
}

// maxFinds limits the attempts to find a key that is written and evicted again during each attempt.
const maxFinds = 16

// Search looks up a key in the region's disk tiers and remote tiers and, if peers is set, on other
// nodes.
func (m *memoryEngine) Search(ctx context.Context, key string, peers bool) (e cache.Element, found bool, err error) {
	key = m.Region.StoredKey(key)
	if !m.Region.Asks() || m.cached.Removed(key) {
		return e, false, nil
	}
	if peers && m.NeedsPrimary() {
		return m.findAtPrimary(ctx, key)
	}
	for range maxFinds {
		generation, wasBacked := m.Region.Generation(key), m.isBacked()
		e, found, err = m.cached.FindOnce(ctx, key, peers)
		// Turning the backing tier off closes its connections, which fails the reads in flight.
		// Memory holds all keys by then.
		if err != nil && wasBacked && !m.isBacked() {
			e, found = m.cached.Peeker(key)()
			return e, found, nil
		}
		if found || err != nil || generation == 0 {
			return e, found, err
		}
		// The search may have missed a key that moved meanwhile: a write brings it from the tiers
		// into memory, and an eviction moves it back. Check memory again, and retry if the key's
		// change counter (its generation) has advanced.
		e, found = m.cached.Peeker(key)()
		if found {
			return e, true, nil
		}
		if m.Region.Generation(key) == generation {
			break
		}
	}
	// If the disk tier has lost keys, a miss does not prove that the key is absent.
	if err := m.checkDiskLoss(); err != nil {
		return cache.Element{}, false, region.TierError{Err: err}
	}
	return cache.Element{}, false, nil
}

func (m *memoryEngine) isBacked() bool { return m.localDB.Backed.Load() != nil }

func (m *memoryEngine) Load(ctx context.Context, key string, from cached.Source) (cache.Element, error) {
	if m.n.local.Closed.Load() {
		return cache.Element{}, cache.ErrClosed
	}
	if err := m.n.awaitLoaded(ctx, m, m.replicator); err != nil {
		return loadUncached(ctx, key, from, err)
	}
	return m.cached.LoadShared(ctx, key, from)
}

// loadUncached handles an error from waiting for the region. If the error says that the region is
// still loading, it reads the value directly from its source, without caching it. For any other
// error, or if ctx is done, it returns the error.
func loadUncached(ctx context.Context, key string, from cached.Source, why error) (cache.Element, error) {
	if ctx.Err() != nil || !errors.Is(why, cache.ErrLoading) {
		return cache.Element{}, why
	}
	val, _, err := from(ctx)
	return cache.Element{Key: key, Value: val}, err
}

// Invalidate removes a key after it was changed at its source. In a strict region it does not wait
// for peers, because HoldKey has already removed the key from their memory.
func (m *memoryEngine) Invalidate(ctx context.Context, removal cache.Command) error {
	if m.cached.Strict == nil || m.n.local.Closed.Load() {
		_, err := m.Execute(ctx, removal, false)
		return err
	}
	_, err := m.Apply(m.n.local.Now(), removal)
	return err
}

// In a database with a tier, each host evicts independently. A replica's disk tier holds what the
// replica has evicted, unless the disk has lost keys. A remote tier is written by the primary in
// the background, so it may be out of date.

// NeedsPrimary reports whether this replica must ask the primary about a key that is not in its
// memory.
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

// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"

	"lateral/internal/base/cache"
	"lateral/internal/db/backing"
	"lateral/internal/storage/snapshots"
)

// NewSnapshot waits until the region is loaded, and prepares a snapshot of its keys. caveat
// describes which keys the snapshot may be missing. It may also leave out the keys that do not
// start with prefix.
func (m *memoryEngine) NewSnapshot(ctx context.Context, prefix string) (_ snapshots.Snapshot, caveat string, err error) {
	if err := m.n.awaitLoaded(ctx, m, m.replicator); err != nil {
		return nil, "", err
	}
	// Once the keys have been copied to a backing tier, memory is only a cache, so the snapshot is
	// read from the tier.
	if b := m.localDB.Backed.Load(); b != nil && b.Stage != backing.Copying {
		snapshot, err := b.NewSnapshot(ctx, m.newTierSpool(), prefix)
		if err != nil {
			return nil, "", err
		}
		return snapshot, "", nil
	}
	status := m.Status()
	switch {
	case status.Incomplete != "":
		caveat = "may lack keys: " + status.Incomplete
	case len(m.cached.Tiers) > 0:
		caveat = "has a remote tier; keys that are only there are left out"
	case m.Mode().Invalidated():
		caveat = "is invalidated; keys that only other nodes hold are left out"
	}
	snapshot := m.cached.NewSnapshot(prefix)
	snapshot.Check = m.localDB.CheckAllKeysInMemory
	return snapshot, caveat, nil
}

func (m *memoryEngine) newTierSpool() *snapshots.Spool {
	s := snapshots.NewSpool(m.n.local.StateDir, m.n.local.Limiter.Limit.Load(), m.n.local.Limiter.Budget)
	// Write even the largest values to the spool file. Each value read from the tier is a new copy,
	// rather than a reference into the cache, and they would not all fit in memory.
	s.Longest = 2 * cache.MaxValue
	return s
}

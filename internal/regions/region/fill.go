// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"

	"lateral/internal/base/cache"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/store"
)

// Fill caches a value that was loaded after ticket t was taken, and reports whether it was stored.
// The value is rejected if the key has been invalidated since then, if the key is held (see Hold),
// if the memory budget admits no more, or if version is not 0 and a newer source version is known
// (see VersionValue). A fill is not a write: it is not sent to peers, it invalidates no tickets,
// and in a replicated region any write by a peer replaces it, regardless of stamps.
//
// c holds Key, Value and Attr. A value fetched from an auxiliary also has a Stamp and one of these
// origins:
//
//   - FromLateral: a replicated region merges the value and ignores the ticket. An invalidated
//     region caches it only if the key was not invalidated within Settings.Quiet, because the peer
//     may not yet have received a removal that this node has applied.
//   - FromDisk: the disk receives every removal, so checking the ticket is enough. A replicated
//     region never caches the value: like all replicas it keeps the elements with the largest
//     stamps in memory, and this element is not among them.
//   - FromRemote: the tier reports every change after a fetch, so checking the ticket is enough. A
//     replicated region then merges the value.
//
// Fill returns an error if the key or value exceeds a limit.
func (r *Region) Fill(now int64, c cache.Command, version uint64, t Ticket) (stored bool, err error) {
	c.Op = cache.Put
	if c.Origin == cache.Application {
		c.Origin = cache.LocalOnly
	}
	err = store.Check(&c)
	if err != nil {
		return false, fmt.Errorf("fill in region %s: %w", r.settings.Name, err)
	}
	if r.mode.Replicated() && isForeign(&c) {
		if c.Origin == cache.FromDisk {
			return false, nil
		}
		backed := c.Origin == cache.FromRemote && r.aux.backing() != nil // A backing tier receives every removal.
		if !backed && c.Stamp.Time <= r.Merge().Stable() {
			// Tombstones as old as this version may already be purged. So the key may have been
			// removed without a trace while the fetch was in flight.
			return false, nil
		}
		if c.Origin == cache.FromRemote {
			return r.fillReplica(now, &c, t), nil
		}
		r.put(now, &c)
		return true, nil
	}
	hasRoom := r.mem.Budget().Admit()
	hash := r.mem.Hash(c.Key)
	r.mem.Lock(hash)
	// Check the ticket and store under the same lock, so that no invalidation can come in between.
	admitted := hasRoom && r.admitFill(now, &c, version, hash, t)
	if admitted {
		_, stored = r.putLocked(now, &c, hash)
	}
	r.mem.Unlock(hash)
	if !stored {
		r.count.rejected.Add(1)
		return false, nil
	}
	r.count.fills.Add(1)
	r.mem.Evict()
	return true, nil
}

// fillReplica merges a value from a remote tier into a replicated region. This does not count as a
// change of the key (see Generation). The value is rejected if the key changed after ticket t was
// taken, because the value may then be older than a version that has since been evicted.
func (r *Region) fillReplica(now int64, c *cache.Command, t Ticket) (stored bool) {
	hash := r.mem.Hash(c.Key)
	r.mem.Lock(hash)
	if !r.invalidations.isStale(hash, t) {
		_, stored = r.putLocked(now, c, hash)
	}
	r.mem.Unlock(hash)
	r.mem.Evict()
	return stored
}

// admitFill reports whether a loaded value may be cached and, if so, records its source version.
// The shard must be locked.
func (r *Region) admitFill(now int64, c *cache.Command, version, hash uint64, t Ticket) bool {
	if r.Held(c.Key) {
		return false
	}
	if r.invalidations.isStale(hash, t) {
		return false
	}
	tooSoon := isForeign(c) && merge.FromPeer(c.Origin) && t.last != 0 && now-t.last <= r.settings.Quiet.Milliseconds()
	if tooSoon {
		return false
	}
	return version == 0 || r.versions.raise(now, c.Key, version)
}

// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"

	"lateral/cache"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/store"
)

// Fill keeps a value that was loaded after t was taken, unless the key has
// been invalidated since, is held (see Hold) or, with a version other than 0, a newer version of
// it is known (see RemoveVersion). It reports whether it did. A fill is no
// write: it is not sent to peers, voids no ticket, and in a replicated region
// gives way to what peers write, whatever the stamps.
//
// c holds Key, Value and Attr. With a Stamp and Origin FromLateral it is what
// a peer answered. In a replicated region that is a merge and needs no ticket.
// In an invalidated one the peer may not yet have received a removal that this
// node has, so it is kept only where nothing was invalidated for Settings.Quiet.
//
// With Origin FromDisk it is what this node's own disk had, which was sent
// every removal: a ticket decides. In a replicated region it is never kept:
// memory has the elements with the largest stamps, as all replicas do, and
// this one is not among them.
//
// With Origin FromRemote it is what a remote tier had, which reports every
// change after it was asked: a ticket decides. In a replicated region it is then merged.
//
// An error means that the key or the value breaks a limit.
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
		backed := c.Origin == cache.FromRemote && r.aux.backing() != nil // that tier has every removal
		if !backed && c.Stamp.Time <= r.Merge().Stable() {
			return false, nil // since it was asked for, its removal may have come and been forgotten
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

// fillReplica merges a remote tier's copy into a replicated region. That is no change of the key, so
// its generation stays. After a change the copy may be older than a version that was evicted since.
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

// admitFill reports whether a loaded value may be kept, and then records its version. It needs the
// lock of the key.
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

// SPDX-License-Identifier: Apache-2.0

package localdb

import (
	"cmp"
	"fmt"
	"time"

	"lateral/cache"
	"lateral/internal/db/replication"
	"lateral/internal/storage/limits"
	"lateral/internal/storage/store"
)

// The memory of ordered regions. The primary evicts and refuses for all current copies, and a host becomes one only
// if it has room for the data.

// EvictionOrder is the store.Order of an ordered region.
type EvictionOrder struct{ Set *Set }

func (o EvictionOrder) Enter() bool { return o.Set.Replicator.Executor.Join() }

func (o EvictionOrder) Leave() { o.Set.Replicator.Executor.Leave() }

func (o EvictionOrder) Role() store.Role {
	switch {
	case o.Set.RestoresCopy.Load():
		return store.Replica
	case o.Set.Replicator.Executor.Writing():
		return store.Primary
	case o.Set.Replicator.Follows() && !o.Set.Replicator.Loading():
		return store.Replica
	}
	return store.Independent // it is still loading, from its files or from peers with another mode
}

// Size is the least room that another copy must have. A host of about the same size may join a full cache, at the
// cost of a few evictions.
func (c *Set) Size() int64 {
	needed := c.neededCapacity()
	return min(needed, cmp.Or(c.Process.Limiter.Budget.Room(), needed))
}

func (c *Set) neededCapacity() (sum int64) {
	for _, m := range c.Owner.Databases() {
		if m.Keys.Table.Role() != store.Independent { // else a tier takes what has no room
			data, _ := m.Keys.Table.Memory()
			sum += data - store.Tolerance(m.Keys.Table.Evictable())
		}
	}
	return sum - sum/64 // the last write that was admitted may have exceeded the room
}

// shortfallTimeout leaves the time to lower the primary's limit too, before the follower is refused.
const shortfallTimeout = 10 * time.Second

// SetDataLimit needs limiter.setting.
func (c *Set) SetDataLimit(limit int64) {
	l := &c.Process.Limiter
	if c.Replicator != nil && c.Replicator.Follows() && !l.Light {
		l.Shortfall.CompareAndSwap(nil, &limits.Shortfall{FormerRoom: l.Budget.Room()})
		defer c.reconcileShortfall()
	}
	l.Budget.SetLimit(limit)
}

// reconcileShortfall needs limiter.setting.
func (c *Set) reconcileShortfall() {
	recorded := &c.Process.Limiter.Shortfall
	switch s := recorded.Load(); {
	case s == nil:
	case c.Replicator.Acts(), c.Fits(c.neededCapacity()) == nil:
		recorded.Store(nil)
	case s.Since.IsZero():
		recorded.Store(&limits.Shortfall{FormerRoom: s.FormerRoom, Since: time.Now()})
	}
}

// Room is replication.Host.Room.
func (c *Set) Room() replication.Room {
	l := &c.Process.Limiter
	room := l.Budget.Room() // first, since a shortfall is recorded before the limit falls
	s := l.Shortfall.Load()
	if s == nil {
		return replication.Room{Bytes: room, Headroom: l.Budget.Headroom()}
	}
	settled := l.Setting.TryLock()
	if settled {
		defer l.Setting.Unlock()
		c.reconcileShortfall()
	}
	return replication.Room{Bytes: s.FormerRoom, Headroom: l.Budget.Headroom(), TooSmall: !s.Since.IsZero() && time.Since(s.Since) > shortfallTimeout}
}

// SetPeerRoom is replication.Host.PeerRoom.
func (c *Set) SetPeerRoom(least replication.Room) {
	if c.Net.Config.Light { // it does not know how full the others are
		least.Bytes = 0
	}
	c.Process.Limiter.Budget.SetPeerRoom(store.PeerRoom{Limit: least.Bytes, Headroom: least.Headroom})
}

func (c *Set) Fits(size int64) error {
	room := c.Process.Limiter.Budget.Room()
	if room == 0 || size <= room {
		return nil
	}
	limit := c.Process.Limiter.Limit.Load()
	const mib = 1 << 20
	return fmt.Errorf("%w: the data needs a maxmemory of at least %d MiB, and this host has %d MiB; as a light host it needs less: lateral join --light", cache.ErrMemory,
		c.Process.Limiter.MibFor(c.Process.Limiter.DataLimit(limit)+size+size/32-room), limit/mib)
}

func (c *Set) Limit(bytes int64, host string) {
	l := &c.Process.Limiter
	if was := l.Smallest.Load(); was.Room != bytes {
		l.Smallest.Store(&limits.SmallestCopy{Host: host, Room: bytes})
		c.Process.Limiter.LimitCopy()
	}
}

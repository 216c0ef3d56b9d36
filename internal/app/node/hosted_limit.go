// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"fmt"
	"time"

	"lateral/cache"
	"lateral/internal/db/order"
	"lateral/internal/storage/store"
)

// The memory of ordered regions. The primary evicts and refuses for all current copies, and a host becomes one only
// if it has room for the data.

// evictionOrder is the store.Order of an ordered region.
type evictionOrder struct{ set *orderedSet }

func (o evictionOrder) Enter() bool { return o.set.order.Executor.Join() }

func (o evictionOrder) Leave() { o.set.order.Executor.Leave() }

func (o evictionOrder) Role() store.Role {
	switch {
	case o.set.restoresCopy.Load():
		return store.Follower
	case o.set.order.Executor.Writing():
		return store.Primary
	case o.set.order.Follows() && !o.set.order.Loading():
		return store.Follower
	}
	return store.Independent // it is still loading, from its files or from peers with another mode
}

// Size is the least room that another copy must have. A host of about the same size may join a full cache, at the
// cost of a few evictions.
func (c *orderedSet) Size() int64 {
	needed := c.neededRoom()
	return min(needed, cmp.Or(c.n.limiter.budget.Room(), needed))
}

func (c *orderedSet) neededRoom() (sum int64) {
	for _, m := range c.owner.databases() {
		if m.keys.Table.Role() != store.Independent { // else a tier takes what has no room
			data, _ := m.keys.Table.Memory()
			sum += data - store.Tolerance(m.keys.Table.Evictable())
		}
	}
	return sum - sum/64 // the last write that was admitted may have exceeded the room
}

// shortfallPatience leaves the time to lower the primary's limit too, before the follower is refused.
const shortfallPatience = 10 * time.Second

// setDataLimit needs limiter.setting.
func (c *orderedSet) setDataLimit(limit int64) {
	l := &c.n.limiter
	if c.order != nil && c.order.Follows() && !l.light {
		l.shortfall.CompareAndSwap(nil, &shortfall{formerRoom: l.budget.Room()})
		defer c.reviewShortfall()
	}
	l.budget.SetLimit(limit)
}

// reviewShortfall needs limiter.setting.
func (c *orderedSet) reviewShortfall() {
	recorded := &c.n.limiter.shortfall
	switch s := recorded.Load(); {
	case s == nil:
	case c.order.Acts(), c.Fits(c.neededRoom()) == nil:
		recorded.Store(nil)
	case s.since.IsZero():
		recorded.Store(&shortfall{formerRoom: s.formerRoom, since: time.Now()})
	}
}

// room is order.Host.Room.
func (c *orderedSet) room() order.Room {
	l := &c.n.limiter
	room := l.budget.Room() // first, since a shortfall is recorded before the limit falls
	s := l.shortfall.Load()
	if s == nil {
		return order.Room{Bytes: room, Headroom: l.budget.Headroom()}
	}
	settled := l.setting.TryLock()
	if settled {
		defer l.setting.Unlock()
		c.reviewShortfall()
	}
	return order.Room{Bytes: s.formerRoom, Headroom: l.budget.Headroom(), TooSmall: !s.since.IsZero() && time.Since(s.since) > shortfallPatience}
}

// setPeerRoom is order.Host.PeerRoom.
func (c *orderedSet) setPeerRoom(least order.Room) {
	if c.net.c.Light { // it does not know how full the others are
		least.Bytes = 0
	}
	c.n.limiter.budget.SetPeerRoom(store.PeerRoom{Limit: least.Bytes, Headroom: least.Headroom})
}

func (c *orderedSet) Fits(size int64) error {
	room := c.n.limiter.budget.Room()
	if room == 0 || size <= room {
		return nil
	}
	limit := c.n.limiter.limit.Load()
	const mib = 1 << 20
	return fmt.Errorf("%w: the data needs a maxmemory of at least %d MiB, and this host has %d MiB; as a light host it needs less: lateral join --light", cache.ErrMemory,
		c.n.limiter.mibFor(c.n.limiter.dataLimit(limit)+size+size/32-room), limit/mib)
}

func (c *orderedSet) Limit(bytes int64, host string) {
	l := &c.n.limiter
	if was := l.smallest.Load(); was.room != bytes {
		l.smallest.Store(&smallestCopy{host: host, room: bytes})
		c.n.limiter.limitCopy()
	}
}

// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/db/backing"
	"lateral/internal/db/order"
	"lateral/internal/storage/store"
)

// The memory of ordered regions. The primary evicts and refuses for all current copies, and a host becomes one only
// if it has room for the data.

// evictionOrder is the store.Order of an ordered region.
type evictionOrder struct {
	*order.Order
	files *persistence
}

func (o evictionOrder) Enter() bool { return o.Executor.Join() }

func (o evictionOrder) Leave() { o.Executor.Leave() }

func (o evictionOrder) Role() store.Role {
	switch {
	case o.files.restoresCopy.Load():
		return store.Follower
	case o.Executor.Writing():
		return store.Primary
	case o.Follows() && !o.Loading():
		return store.Follower
	}
	return store.Independent // it is still loading, from its files or from peers with another mode
}

// Size is the least room that another copy must have. A host of about the same size may join a full cache, at the
// cost of a few evictions.
func (c orderedCopy) Size() int64 {
	needed := c.neededRoom()
	return min(needed, cmp.Or(c.n.limiter.budget.Room(), needed))
}

func (c orderedCopy) neededRoom() (sum int64) {
	for _, m := range c.orderedRegions() {
		if m.Table().Role() != store.Independent { // else a tier takes what has no room
			data, _ := m.Memory()
			sum += data - store.Tolerance(m.Evictable())
		}
	}
	return sum - sum/64 // the last write that was admitted may have exceeded the room
}

// A shortfall is the state of a follower whose limit was set below what its copy needs. The primary goes on with the
// former room, because it would else evict on all hosts.
type shortfall struct {
	formerRoom int64
	since      time.Time // zero while the limit is being set, and may suffice
}

// shortfallPatience leaves the time to lower the primary's limit too, before the follower is refused.
const shortfallPatience = 10 * time.Second

// setDataLimit needs limiter.setting.
func (n *Node) setDataLimit(limit int64) {
	l := &n.limiter
	if e := n.orderedEndpoint(); e != nil && e.order.Follows() && !e.c.Light {
		l.shortfall.CompareAndSwap(nil, &shortfall{formerRoom: l.budget.Room()})
		defer orderedCopy{e}.reviewShortfall()
	}
	l.budget.SetLimit(limit)
}

// reviewShortfall needs limiter.setting.
func (c orderedCopy) reviewShortfall() {
	recorded := &c.n.limiter.shortfall
	switch s := recorded.Load(); {
	case s == nil:
	case c.order.Acts(), c.Fits(c.neededRoom()) == nil:
		recorded.Store(nil)
	case s.since.IsZero():
		recorded.Store(&shortfall{s.formerRoom, time.Now()})
	}
}

// room is order.Host.Room.
func (c orderedCopy) room() order.Room {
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
func (c orderedCopy) setPeerRoom(least order.Room) {
	if c.c.Light { // it does not know how full the others are
		least.Bytes = 0
	}
	c.n.limiter.budget.SetPeerRoom(store.PeerRoom{Limit: least.Bytes, Headroom: least.Headroom})
}

func (c orderedCopy) Fits(size int64) error {
	room := c.n.limiter.budget.Room()
	if room == 0 || size <= room {
		return nil
	}
	limit := c.n.MaxMemory()
	const mib = 1 << 20
	return fmt.Errorf("%w: the data needs a maxmemory of at least %d MiB, and this host has %d MiB; as a light host it needs less: lateral join --light", cache.ErrMemory,
		c.n.mibFor(c.n.dataLimit(limit)+size+size/32-room), limit/mib)
}

func (c orderedCopy) Limit(bytes int64, host string) {
	l := &c.n.limiter
	if was := l.smallest.Load(); was.room != bytes {
		l.smallest.Store(&smallestCopy{host, bytes})
		c.n.limitCopy()
	}
}

// limitCopy bounds the ordered regions to the room of the smallest copy, unless each host evicts from all of them by itself.
func (n *Node) limitCopy() {
	l := &n.limiter
	l.copyRoom.Lock()
	defer l.copyRoom.Unlock()
	if tier := n.tier.state.Load(); tier.Stage == backing.On && tier.Regions == nil {
		l.budget.SetCopyRoom(0)
	} else {
		l.budget.SetCopyRoom(l.smallest.Load().room)
	}
}

// smallestCopy is the other current copy with the least room, as the primary knows it.
type smallestCopy struct {
	host string
	room int64
}

func (l *limiter) lacksRoom() bool {
	s := l.shortfall.Load()
	return s != nil && !s.since.IsZero()
}

// checkOrdered is check for a write to an ordered region.
func (l *limiter) checkOrdered(role store.Role) error {
	if role == store.Follower && l.lacksRoom() {
		l.refusals.Add(1)
		return cache.ErrMemory
	}
	if role == store.Follower && (!l.budget.OverCeiling(true) || l.budget.CanStore(0)) {
		return nil // the primary checks it, and its evictions take this copy below that ceiling
	}
	if err := l.check(false); err != nil {
		return err
	}
	if role == store.Independent || l.budget.AdmitCopy() {
		return nil
	}
	l.refusals.Add(1)
	return fmt.Errorf("%w on %s", cache.ErrMemory, textfmt.Host(l.smallest.Load().host))
}

// sharesMemoryWith reports whether the memory of a peer may concern this node's writes. It does not if they
// share only ordered regions, of which the peer is no current copy.
func (e *endpoint) sharesMemoryWith(peer string) bool {
	regions := &e.n.regions
	hasExact := len(regions.all()) > len(regions.memories())
	merges := slices.ContainsFunc(regions.memories(), func(m *memoryEngine) bool { return m.order == nil && m.digest != nil })
	return hasExact || merges || e.countsAsCopy(peer)
}

func (e *endpoint) countsAsCopy(peer string) bool {
	if e.order == nil || !e.order.HasViews() {
		return true
	}
	for _, h := range e.order.View().Hosts {
		if h.Current && h.Name == peer {
			return true
		}
	}
	return false
}

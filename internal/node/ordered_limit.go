// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"fmt"
	"slices"

	"lateral/cache"
	"lateral/internal/order"
	"lateral/internal/store"
)

// The memory of ordered regions. The primary evicts and refuses for all current copies, and a host becomes one only
// if it has room for the data.

// evictionOrder is the store.Order of an ordered region.
type evictionOrder struct {
	*order.Order
	files *persistence
}

func (o evictionOrder) Enter() bool { return o.Join() }

func (o evictionOrder) Role() store.Role {
	switch {
	case o.files.restoresCopy.Load():
		return store.Follower
	case !o.HasViews():
		return store.Independent
	case o.Writing():
		return store.Primary
	}
	return store.Follower
}

// Size is the least room that another copy must have. A host of about the same size may join a full cache, at the
// cost of a few evictions.
func (c orderedCopy) Size() (sum int64) {
	for _, m := range c.orderedRegions() {
		if m.Table().Role() != store.Independent { // else a tier takes what has no room
			data, _ := m.Memory()
			sum += data - store.Tolerance(m.Evictable())
		}
	}
	sum -= sum / 64 // the last write that was admitted may have exceeded the room
	return min(sum, cmp.Or(c.n.limiter.budget.Room(), sum))
}

func (c orderedCopy) Fits(size int64) error {
	room := c.n.limiter.budget.Room()
	if room == 0 || size <= room {
		return nil
	}
	limit := c.n.MaxMemory()
	const mib = 1 << 20
	return fmt.Errorf("%w: the data needs a maxmemory of at least %d MiB, and this host has %d MiB", cache.ErrMemory,
		(limit+(size+size/32-room)*100/dataShare)/mib+1, limit/mib)
}

func (c orderedCopy) Limit(bytes int64, host string) {
	l := &c.n.limiter
	if was := l.smallest.Load(); was.room != bytes {
		l.smallest.Store(&smallestCopy{host, bytes})
		l.budget.SetCopyRoom(bytes)
	}
}

// smallestCopy is the other current copy with the least room, as the primary knows it.
type smallestCopy struct {
	host string
	room int64
}

// checkOrdered is check for a write to an ordered region.
func (l *limiter) checkOrdered(role store.Role) error {
	if role == store.Follower && !l.budget.OverCeiling(true) {
		return nil // the primary checks it, and keeps this copy below that ceiling
	}
	if err := l.check(false); err != nil {
		return err
	}
	if role == store.Independent || l.budget.AdmitCopy() {
		return nil
	}
	l.refusals.Add(1)
	return fmt.Errorf("%w on %s", cache.ErrMemory, l.smallest.Load().host)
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

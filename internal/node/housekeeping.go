// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"time"
)

// stoodStill is the time between two passes of housekeeping after which the
// process is taken for one that was stopped.
const stoodStill = 2 * time.Second

// housekeep runs the shrinker of each region when it is due.
func (rs *regions) housekeep(ctx context.Context) error {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for last := rs.n.now(); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		now := rs.n.now()
		if now-last < stoodStill.Milliseconds() {
			rs.awake.Store(now)
		}
		last = now
		rs.n.rewind()
		for _, b := range rs.all() {
			now := rs.n.wall()
			if b.Watched() {
				select {
				case rs.watched <- struct{}{}:
				default:
				}
			}
			b.dropLost()
			b.warn()
			b.Settle()
			b.compare()
			b.tellAlone()
			b.refill()
			b.warnFull()
			b.checkMode()
			b.tidyCarrier()
			if b.next.Load() <= now.UnixMilli() {
				b.Shrink(now.UnixMilli())
				b.next.Store(now.Add(b.shrink).UnixMilli())
			}
		}
	}
}

// How often watched regions are looked at for elements over their lifetime
// (Redis: hz, ten times a second). Passes take a twentieth of the time at most.
const (
	expireEvery  = 100 * time.Millisecond
	expireFactor = 20
)

// expire has the watchers of regions hear of the end of a life soon after it.
// Housekeeping notices that there are any.
func (rs *regions) expire(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-rs.watched:
		}
		for watched := true; watched && ctx.Err() == nil; {
			began := time.Now()
			watched = false
			for _, b := range rs.all() {
				watched = b.ExpireDue(rs.n.now()) || watched
			}
			pause := time.NewTimer(max(expireEvery, expireFactor*time.Since(began)))
			select {
			case <-ctx.Done():
			case <-pause.C:
			}
			pause.Stop()
		}
	}
}

// compareEvery bounds how often a bounded region has its replicas compared
// because there is room again; a busy one has room every other moment.
const compareEvery = 10 * time.Second

// compare has replicas compared where something shows that they may differ: peers may have
// what this node has no longer, or has room for only now. The latter twice: the first
// comparison brings elements here, the second takes them to peers that could not get them
// while this node had no room.
func (b *Region) compare() {
	due := b.ResyncDue() || b.again
	b.again = time.Since(b.compared) >= compareEvery && b.Lacks()
	if b.again {
		b.compared = time.Now()
	}
	if !due && !b.again {
		return
	}
	for _, e := range b.endpoints {
		e.mesh.Compare()
	}
}

// warnFull logs the first eviction of a region whose values are replicated: what
// was written there is found nowhere else.
func (b *Region) warnFull() {
	if b.full || b.digest == nil || b.fronted.Load() {
		return
	}
	if n := b.Stats().Evictions; n > 0 {
		b.full = true
		b.n.log.Warn("a region whose values are replicated is full and evicts elements; if they are sessions, raise its MaxObjects or MaxBytes",
			"region", b.Name(), "elements", b.Len(), "max_objects", b.Settings().MaxObjects, "max_bytes", b.Settings().MaxBytes)
	}
}

// warn tells the watchers of a region whose memory is not looked at any more,
// because removals may be missing, that what they keep of it may be stale, too.
// Those that arrive when the link is back they hear one by one. Only the
// housekeeper calls it.
func (b *Region) warn() {
	now := b.bypass()
	if now && !b.warned {
		b.Doubt()
	}
	b.warned = now
}

// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"
	"strings"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/store"
)

// The copies of an ordered region are equal because they apply one log; nothing compares them. So the primary
// logs what it evicts or finds idle, and a follower removes by itself only what the time of the log has ended.
// With a tier each copy evicts for itself, since that loses nothing.

// role is that of the region in its log. The table's is the same, unless there is a tier.
func (r *Region) role() store.Role {
	if r.settings.Order == nil {
		return store.Independent
	}
	return r.settings.Order.Role()
}

// Follow is ApplyOwned for a change from the log of the primary. Neither the clock nor the memory limit makes it
// refuse one. After an error the copy differs from the primary's.
func (r *Region) Follow(now int64, c *cache.Command) error {
	isEffect := changelog.IsEffect(&cache.Change{Op: c.Op, Hash: c.Hash, Element: cache.Element{Value: c.Value}})
	if !isEffect {
		if err := r.check(c); err != nil {
			return r.commandError(c, err)
		}
	}
	e := cache.Element{Stamp: c.Stamp, Attr: c.Attr}
	newest := cache.Stamp{Time: max(e.Stamp.Time, e.LifeTime())}
	r.clock.Observe(newest.UnixMilli(), newest)

	ofOneKey := c.Op == cache.Put || (c.Op == cache.Remove && !cache.IsPrefix(c.Key))
	switch {
	case isEffect:
		err := r.repeat(now, c, ofLog)
		if err != nil {
			return fmt.Errorf("key %.80q of region %s: %w", c.Key, r.settings.Name, err)
		}
		r.mem.Evict()
	case ofOneKey && store.IsCollection(&c.Value):
		if c.Op == cache.Remove {
			c.Op, c.Attr = cache.Put, nil
		}
		r.put(now, c)
	case ofOneKey:
		r.followKey(now, c)
		r.mem.Evict()
	default:
		_, err := r.ApplyOwned(now, c)
		return err
	}
	return nil
}

// followKey makes a key hold what it holds on the primary.
func (r *Region) followKey(now int64, c *cache.Command) {
	hash := r.mem.Hash(c.Key)
	r.mem.Lock(hash)
	defer r.mem.Unlock(hash)
	if c.Op == cache.Remove {
		r.followRemoval(now, c, hash)
		return
	}
	r.invalid.add(hash, now)
	r.count.received.Add(1)
	_, stored := r.putInPlace(now, c, hash)
	if stored {
		r.watchers.notifyKey(c.Key)
		return
	}
	var w store.Write
	r.beginCommand(&w, now, c, hash)
	// A removal of many may overtake a put in the log, and a peer that is no copy may have written later.
	if r.merge.Covers(c.Key, merge.TagsOf(c), c.Stamp) || (w.LiveShared() && !w.Prev.Stamp.Before(c.Stamp)) {
		r.putForeign(c, &w)
		return
	}
	r.storeForeign(c, &w)
}

func (r *Region) followRemoval(now int64, c *cache.Command, hash uint64) {
	if !isNotice(c) {
		r.removeLocked(now, c, hash)
		return
	}
	rec, found := r.mem.Peek(c.Key, hash)
	switch {
	case !found || rec.State != cache.Live:
	case heatOf(c.Hash) == idleHeat:
		r.dropIdle(&rec, hash)
	default:
		r.mem.RepeatEviction(c.Key, hash)
	}
}

// idleHeat marks the notice of an element that has been idle for too long.
const idleHeat = 1

// idlesByLog reports whether an element that is over at a time is only idle, and so is the primary's to remove.
// The copies know of different reads.
func (r *Region) idlesByLog(rec *store.Record, now int64) bool {
	if rec.State != cache.Live || !rec.Shared || rec.Attr.MaxIdle <= 0 {
		return false
	}
	return now <= store.LifeEnd(&rec.Element) && r.mem.Role() != store.Independent
}

// settleIdle has the primary remove the idle element that a write has found. For any other copy it is live.
func (r *Region) settleIdle(w *store.Write) {
	removed := r.mem.Decide(func() {
		r.dropIdle(&w.Prev, w.Hash)
		r.aux.sendNotice(w.Prev.Key, w.Prev.Stamp, idleHeat)
	})
	if removed {
		r.noteExpiry(w.Now)
		w.Prev, w.Found = store.Record{}, false
	}
	w.Live = !removed
}

func (r *Region) dropIdle(rec *store.Record, hash uint64) {
	r.merge.RemoveFromDigest(rec)
	r.journal.removed(rec.Key, rec.Stamp)
	r.mem.Drop(rec.Key, hash)
	r.aux.dropFromDisks(cache.Remove, rec.Key, rec.Stamp)
	r.watchers.notifyGone(cache.Expired, rec)
}

// partials keeps a part of a collection from passing for all of it, on a follower that has left the rest to a tier.
type partials struct {
	last      atomic.Uint64 // identifies the last change of a collection; a large one arrives in parts that have one stamp
	dropped   atomic.Bool
	refilling atomic.Bool // a key that is missing is still to come
}

// lacksBase reports whether a change of the log continues a collection that neither memory nor a disk has.
func (r *Region) lacksBase(c *cache.Command, w *store.Write) bool {
	if c.Origin != cache.FromLateral || !store.IsCollection(&c.Value) || r.role() != store.Follower {
		return false
	}
	id := w.Hash ^ c.Stamp.Time
	laterPart := r.partials.last.Swap(id) == id
	return !w.Found && (laterPart || !c.Replaced.IsZero())
}

// dropPartial leaves this copy without the key. The caller has locked its shard.
func (r *Region) dropPartial(now int64, key string, stamp cache.Stamp, hash uint64) {
	r.partials.dropped.Store(true)
	r.invalid.add(hash, now)
	r.aux.dropFromDisks(cache.Remove, key, stamp)
	r.watchers.notifyKey(key)
	r.watchers.notifyGone(cache.Evicted, &store.Record{Element: cache.Element{Key: strings.Clone(key), Stamp: stamp, Attr: r.attrs.Default}})
}

// DroppedPartial reports whether that has happened since the last Reset.
func (r *Region) DroppedPartial() bool { return r.partials.dropped.Load() }

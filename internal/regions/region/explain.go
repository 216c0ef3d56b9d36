// SPDX-License-Identifier: Apache-2.0

package region

import (
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
)

// Known returns diagnostic information about a key, or about a range tombstone if key is a
// cache.FloorKey. It does not count as an access.
func (r *Region) Known(now int64, key string) cache.Known {
	set := &r.settings
	k := cache.Known{
		State: cache.KnownAbsent, Mode: r.mode.String(), Stable: r.Merge().Stable(), Retention: set.RetentionOf(set.Retention).Milliseconds(),
		Clock: now, Held: r.Held(key), Refused: r.refusals.Last(r.mem.Hash(key)),
	}
	live, _, bytes := r.mem.Counts()
	k.Room = (set.MaxObjects < 0 || live < set.MaxObjects) && (set.MaxBytes <= 0 || bytes < set.MaxBytes)
	rec, isRange, found := r.lookup(key)
	if isRange {
		if found {
			k.State, k.Stamp = cache.KnownFloor, rec.Stamp
		}
		// Also report a removal of the whole region, because it supersedes older range tombstones.
		if all, found := r.Merge().Range(cache.RemoveAll, ""); found {
			k.Floor, k.FloorAt = cache.NameKey(all.Key).String(), all.Stamp
		}
		return k
	}
	k.Invalid = r.invalidations.lastOf(r.mem.Hash(key))
	tags := ""
	if e := rec.SharedElement(); found && e.Attr != nil {
		tags = e.Attr.Tags
	}
	if s, op, name := r.Merge().NewestRange(key, tags); !s.IsZero() {
		k.Floor, k.FloorAt = cache.NameKey(cache.FloorKey(op, name)).String(), s
	}
	if !found {
		return k
	}
	e := rec.Element
	// In a replicated region, describe the version that peers share, and report a local value
	// separately.
	if r.mode.Replicated() {
		if rec.Hidden != nil || !rec.Shared {
			k.Hidden = rec.Stamp
		}
		if rec.SharedStamp().IsZero() {
			return k
		}
		e = rec.SharedElement()
	}
	Describe(&k, now, &e)
	return k
}

// Describe fills k with an element's metadata: its state, stamp, size and TTL.
func Describe(k *cache.Known, now int64, e *cache.Element) {
	k.Stamp = e.Stamp
	switch e.State {
	case cache.Tombstone:
		k.State = cache.KnownTombstone
		return
	case cache.Forgotten:
		k.State = cache.KnownForgotten
		return
	}
	k.State = cache.KnownLive
	k.Bytes, k.Accessed = e.Value.Size(), e.Accessed
	if c, ok := e.Value.Held.(*collection.Collection); ok {
		k.Checksum = c.Checksum()
	}
	a := e.Attr
	k.Eternal = a.Eternal
	if k.Eternal {
		return
	}
	k.MaxLife, k.MaxIdle = max(a.MaxLife, 0), max(a.MaxIdle, 0)
	// The element expires when the first of its two limits is reached.
	ends := []int64{}
	if a.MaxLife > 0 {
		ends = append(ends, e.LifeBegan()+a.MaxLife.Milliseconds())
	}
	if a.MaxIdle > 0 {
		ends = append(ends, e.Accessed+a.MaxIdle.Milliseconds())
	}
	if len(ends) > 0 {
		k.Left = max(time.Duration(slices.Min(ends)-now)*time.Millisecond, 1)
	}
	if a.Expired(e.Stamp.UnixMilli(), e.Accessed, now) {
		k.State, k.Left = cache.KnownExpired, 0
	}
}

// lastOf returns when a key, or another key that shares its invalidation counter, was last
// invalidated (Unix ms). It returns 0 if no invalidation was recorded.
func (v *invalidations) lastOf(hash uint64) int64 {
	last := v.epochAt.Load()
	if p := v.perStripe.Load(); p != nil {
		last = max(last, p[stripeOf(hash)].at.Load())
	}
	return last
}

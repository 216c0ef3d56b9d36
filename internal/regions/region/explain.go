// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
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
	k.Invalid = r.invalidations.LastOf(r.mem.Hash(key))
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
	store.Describe(&k, now, &e)
	return k
}

// SPDX-License-Identifier: Apache-2.0

package splitbrain

import (
	"hash/maphash"
	"slices"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
)

// A Region is a snapshot of the unexpired elements of one region.
type Region struct {
	Name     string
	Database int // the number under which Redis clients see it, or NoDatabase
	// Partial means that the snapshot may lack keys that were never deleted, because only a tier
	// holds them.
	Partial bool
	// Each calls yield for each element until yield returns false. An element is valid only during
	// that call. Each may be called more than once.
	Each func(yield func(*cache.Element) bool) error
}

// NoDatabase is the Database of a region that Redis clients do not use.
const NoDatabase = -1

// A Loss records which keys the losing side held, and which of them it had changed. It takes 8
// bytes per key.
type Loss struct {
	Since   uint64 // the stamp time of the last change that both sides share
	Newest  uint64 // the stamp time of the newest change among the loser's keys
	Changed int    // the number of keys that the loser changed after Since

	at      int64 // the time of the measurement, in ms
	seed    maphash.Seed
	regions map[string]*keySet
}

// A keySet holds the sorted hashes of one region's keys.
type keySet struct {
	changed, unchanged []uint64
	partial            bool
}

// lastChange returns the stamp time at which the value or the TTL of an element was last set.
func lastChange(e *cache.Element) uint64 { return max(e.Stamp.Time, e.LifeTime()) }

// Measure records the keys on the losing side of a split brain. splitTime is the stamp time of the
// last change that both sides share, and now is the time of the snapshot, in ms.
func Measure(regions []Region, splitTime uint64, now int64) (*Loss, error) {
	l := &Loss{Since: splitTime, at: now, seed: maphash.MakeSeed(), regions: map[string]*keySet{}}
	for _, r := range regions {
		keys := &keySet{partial: r.Partial}
		err := r.Each(func(e *cache.Element) bool {
			hash := maphash.String(l.seed, e.Key)
			l.Newest = max(l.Newest, lastChange(e))
			if lastChange(e) > splitTime {
				keys.changed = append(keys.changed, hash)
			} else {
				keys.unchanged = append(keys.unchanged, hash)
			}
			return true
		})
		if err != nil {
			return nil, err
		}
		slices.Sort(keys.changed)
		slices.Sort(keys.unchanged)
		l.regions[r.Name] = keys
		l.Changed += len(keys.changed)
	}
	return l, nil
}

// Compare reads a region of the winner, and calls collided for each key that both sides have
// changed. It returns the keys with a TTL that the loser deleted and the winner did not change.
func (l *Loss) Compare(winner Region, collided func(key string)) (deleted []string, err error) {
	keys := l.regions[winner.Name]
	if keys == nil {
		return nil, nil
	}
	err = winner.Each(func(e *cache.Element) bool {
		hash := maphash.String(l.seed, e.Key)
		_, changed := slices.BinarySearch(keys.changed, hash)
		_, unchanged := slices.BinarySearch(keys.unchanged, hash)
		switch {
		case changed && lastChange(e) > l.Since:
			collided(e.Key)
		case changed, unchanged, keys.partial:
		// The loser lacks the key, but may have expired it by its own clock, which may be wrong. So
		// the absence does not show a deletion.
		case store.LifeEnd(e) < l.at:
		case revocable(e, l.Since):
			deleted = append(deleted, strings.Clone(e.Key))
		}
		return true
	})
	return deleted, err
}

func revocable(e *cache.Element, since uint64) bool {
	return store.IsVolatile(e.Attr) && lastChange(e) <= since
}

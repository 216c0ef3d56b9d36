// SPDX-License-Identifier: Apache-2.0

package splitbrain

import (
	"hash/maphash"
	"slices"
	"strings"

	"lateral/cache"
	"lateral/internal/storage/store"
)

// A Region is the live elements of one, at one moment.
type Region struct {
	Name     string
	Database int  // in which Redis clients see it, or NoDatabase
	Partial  bool // it may lack keys that were never deleted
	// Each lends the elements until yield returns false. It may be called again.
	Each func(yield func(*cache.Element) bool) error
}

// NoDatabase is that of a region that Redis clients do not use.
const NoDatabase = -1

// A Loss is what the losing history held. It takes 8 bytes for each key.
type Loss struct {
	Since   uint64 // the version time of the last common change
	Newest  uint64 // that of the last change of a key that it held
	Changed int    // keys

	at      int64 // ms
	seed    maphash.Seed
	regions map[string]*keySet
}

// A keySet has sorted hashes.
type keySet struct {
	changed, unchanged []uint64
	partial            bool
}

// lastChange returns the version time at which the value or the lifetime of an element was set.
func lastChange(e *cache.Element) uint64 { return max(e.Stamp.Time, e.LifeTime()) }

// Measure reads the regions of the loser, as they are at a time.
func Measure(regions []Region, since uint64, now int64) (*Loss, error) {
	l := &Loss{Since: since, at: now, seed: maphash.MakeSeed(), regions: map[string]*keySet{}}
	for _, r := range regions {
		keys := &keySet{partial: r.Partial}
		err := r.Each(func(e *cache.Element) bool {
			hash := maphash.String(l.seed, e.Key)
			l.Newest = max(l.Newest, lastChange(e))
			if lastChange(e) > since {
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

// Compare reads a region of the winner. It reports the keys that both have changed, and returns those with a
// lifetime that only the loser has deleted.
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
		case store.LifeEnd(e) < l.at: // it had expired by the loser's clock, which may be wrong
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

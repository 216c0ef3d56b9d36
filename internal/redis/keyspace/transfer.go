// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
)

// This file supports copying keys to and from other servers.

// WithCommandLock calls f with the command lock held exclusively, so that no command runs and no
// writes from the primary are applied meanwhile. The caller must not hold the lock.
func (k *Keyspace) WithCommandLock(f func()) {
	k.commandLock.Lock()
	defer k.commandLock.Unlock()
	f()
}

// ValueOf converts a live element of the region to the Value that a read at time now would return.
func (r *Region) ValueOf(e *cache.Element, now int64) Value {
	v := Value{element: *e, region: r, now: now}
	v.found = exists(e) && collection.DropExpired(&v.element, now)
	return v
}

// Restored returns the change with the keyspace event of RESTORE, if it stores a value.
func (c Change) Restored() Change {
	if c.action == put {
		c.event = Event{classGeneric, "restore"}
	}
	return c
}

// Resolve converts a client's key in the given database to a Key.
func (k *Keyspace) Resolve(database int, key string) (Key, error) {
	d := k.Database(int64(database))
	if d == nil {
		return Key{}, ErrDatabase
	}
	return k.RegionOf(d, key).key(key), nil
}

// Changed returns the stamp time of the last write or TTL change of an existing value.
func (v *Value) Changed() uint64 { return max(v.element.Stamp.Time, v.element.Attr.LifeFrom) }

// AtCurrentTime returns the region paired with the current time on its clock.
func (r *Region) AtCurrentTime() RegionAt { return RegionAt{r, r.Now(), nil} }

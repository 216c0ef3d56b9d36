// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"lateral/cache"
	"lateral/internal/storage/collection"
)

// What copying keys to and from other servers needs.

// Still calls f while no command runs, and no group of the primary's changes is applied. The caller must not
// hold the gate.
func (k *Keyspace) Still(f func()) {
	k.commandLock.Lock()
	defer k.commandLock.Unlock()
	f()
}

// ValueOf returns a live element of the region as a read at a time would.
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

// Resolve is Session.Key for a key of any database.
func (k *Keyspace) Resolve(database int, key string) (Key, error) {
	d := k.Database(int64(database))
	if d == nil {
		return Key{}, ErrDatabase
	}
	return k.RegionOf(d, key).key(key), nil
}

// Changed returns the version time at which a value that was found was last written or given a lifetime.
func (v *Value) Changed() uint64 { return max(v.element.Stamp.Time, v.element.Attr.LifeFrom) }

// Present returns the region at the time of its clock.
func (r *Region) Present() RegionAt { return RegionAt{r, r.Now(), nil} }

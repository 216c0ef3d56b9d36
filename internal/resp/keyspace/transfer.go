// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"lateral/cache"
	"lateral/internal/collection"
)

// What copying keys to and from other servers needs.

// Still calls f while no command runs, and no group of the primary's changes is applied. The caller must not
// hold the gate.
func (k *Keyspace) Still(f func()) {
	k.gate.Lock()
	defer k.gate.Unlock()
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

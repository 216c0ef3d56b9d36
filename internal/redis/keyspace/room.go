// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"lateral/cache"
	"lateral/internal/db"
)

// Memory returns what the node's data takes, and the room that it has left, which is 0 without a limit. It takes no lock.
func (k *Keyspace) Memory() (used, unused int64) {
	for _, r := range k.Regions() {
		if r.memory != nil {
			budget := r.memory.Table().Budget()
			return budget.Used(), budget.Unused()
		}
	}
	return 0, 0
}

// Sequential reports whether only memory bounds the region's collections.
func (r *Region) Sequential() bool {
	d := r.database()
	return d != nil && d.Complete()
}

// RoomForValue returns the size of the largest value that a command may decode for the region.
func (r *Region) RoomForValue() int {
	const copies = 6 // the edit and its texts, its operations, the value, the log, the queue for the disk
	if !r.Sequential() {
		return cache.MaxValue
	}
	return r.memory.Table().Budget().RoomForCopies(copies)
}

// mayGrow reports whether there is room to move a string, as any growth may. It takes no lock.
func (r *Region) mayGrow(present, length int) bool {
	if length <= max(present, uncheckedGrowth) || r.memory == nil {
		return true
	}
	return length <= r.memory.Table().Budget().RoomForCopies(2) // the last move has left garbage
}

// isolated returns the engine of a region if the holder of the gate is its only writer, and all keys are in its memory.
func (r *Region) isolated() *db.DB {
	if d := r.database(); d != nil && d.Tx() != nil {
		return d
	}
	return nil
}

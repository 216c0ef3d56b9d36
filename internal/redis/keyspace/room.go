// SPDX-License-Identifier: Apache-2.0

package keyspace

import "lateral/internal/db"

// Sequential reports whether only memory bounds the region's collections.
func (r *Region) Sequential() bool {
	d := r.database()
	return d != nil && d.Complete()
}

// txDatabase returns the engine of a region if the holder of the gate is its only writer, and all keys are in its memory.
func (r *Region) txDatabase() *db.DB {
	if d := r.database(); d != nil && d.Tx() != nil {
		return d
	}
	return nil
}

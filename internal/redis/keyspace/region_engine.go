// SPDX-License-Identifier: Apache-2.0

package keyspace

import "lateral/internal/db"

// HasAllKeysInEngine reports whether the region is written through a storage engine and has no tier. The
// size of its collections is then limited only by memory.
func (r *Region) HasAllKeysInEngine() bool {
	d := r.database()
	return d != nil && d.HasAllKeys()
}

// txDatabase returns the region's storage engine if transactions can write it in place, and nil
// otherwise. That requires that the holder of the command lock is the only writer, and that all
// keys are in memory.
func (r *Region) txDatabase() *db.DB {
	if d := r.database(); d != nil && d.Tx() != nil {
		return d
	}
	return nil
}

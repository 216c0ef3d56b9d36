// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"lateral/internal/base/cache"
	"lateral/internal/redis/keyspace"
)

// maxMeasuredDatabases is the number of open databases up to which every INFO measures their memory
// and counts their TTLs. That locks each shard of each database, which takes milliseconds for a few
// hundred databases.
const maxMeasuredDatabases = 16

// databaseSizes is the part of an infoSnapshot that is kept only if there are more than
// maxMeasuredDatabases. Otherwise it is empty.
type databaseSizes struct {
	memory   *cache.MemoryStatus
	expiring map[int]int // the number of keys with a TTL, by database
}

func measureManyDatabases(s *Server) (sizes databaseSizes) {
	databases := s.space.Databases()
	if len(databases) <= maxMeasuredDatabases {
		return sizes
	}
	sizes = databaseSizes{new(s.memoryStatus()), make(map[int]int, len(databases))}
	for index, d := range databases {
		sizes.expiring[index] = d.Expiring()
	}
	return sizes
}

// expiringIn returns how many keys of a database have a TTL.
func (sizes *databaseSizes) expiringIn(d *keyspace.Database) int {
	if n, measured := sizes.expiring[d.Index]; measured {
		return n
	}
	return d.Expiring()
}

// memoryStatus returns the memory status, from the report's snapshot if that has one.
func (r *infoReport) memoryStatus() cache.MemoryStatus {
	if r.taken != nil && r.taken.sizes.memory != nil {
		return *r.taken.sizes.memory
	}
	return r.server.memoryStatus()
}

// SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"

	"lateral/internal/base/cache"
)

// SizeOf returns the size of one of n's regions as every view shows it, which is the memory that
// counts against its limit. limit is 0 unless the region is a database with its own limit.
func SizeOf(n *cache.Status, r *cache.RegionStatus) (size, limit int64) {
	for _, used := range n.Memory.Regions {
		if used.Region == r.Region {
			return ShownSize(r, used), used.Limit
		}
	}
	return r.Bytes, 0
}

// ShownSize returns the size of a region, given the region's entry in the node's memory status.
func ShownSize(r *cache.RegionStatus, used cache.RegionMemory) int64 {
	if r.Elements == 0 { // the heap of an empty region is only bookkeeping
		return 0
	}
	return countedBytes(used)
}

// countedBytes returns the memory that counts against a Redis database's own limit, or the heap of
// any other region.
func countedBytes(r cache.RegionMemory) int64 { return cmp.Or(r.Size, r.Data+r.Tombstones) }

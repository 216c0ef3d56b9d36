// SPDX-License-Identifier: Apache-2.0

package health

import "lateral/cache"

// SizeOf returns the size of one of n's regions as every view shows it, which is the memory that
// counts against its limit. limit is 0 unless the region is a database with its own limit.
func SizeOf(n *cache.Status, r *cache.RegionStatus) (size, limit int64) {
	for _, used := range n.Memory.Regions {
		switch {
		case used.Region != r.Region:
		case r.Elements == 0: // the heap of an empty region is only bookkeeping
			return 0, used.Limit
		default:
			return shownSize(used), used.Limit
		}
	}
	return r.Bytes, 0 // the node's release does not report its memory by region
}

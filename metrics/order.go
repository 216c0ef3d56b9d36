// SPDX-License-Identifier: Apache-2.0

package metrics

import "lateral/cache"

type order = cache.OrderStatus

// orderOf returns nothing for a node without ordered regions.
func orderOf(st *cache.Status) []order {
	if st.Order == nil {
		return nil
	}
	return []order{*st.Order}
}

// ofLastPartition makes a metric that is absent until there has been a partition.
func ofLastPartition(value func(p *cache.Partition) float64) func(*order) float64 {
	return func(o *order) float64 {
		if len(o.Partitions) == 0 {
			return unknown
		}
		return value(&o.Partitions[len(o.Partitions)-1])
	}
}

var orderFamilies = []family[order]{
	yes("order_primary", "1 if this node runs the writes of the ordered regions.", func(o *order) bool { return o.IsPrimary }),
	yes("order_available", "1 if this node knows a primary.", func(o *order) bool { return o.Primary != "" }),
	gauge("order_last_partition_timestamp_seconds", "When the last partition with two primaries ended.", largest,
		ofLastPartition(func(p *cache.Partition) float64 { return float64(p.Ended.Unix()) })),
	gauge("order_last_partition_duration_seconds", "For how long it lasted.", largest,
		ofLastPartition(func(p *cache.Partition) float64 { return p.Ended.Sub(p.Began).Seconds() })),
	gauge("order_last_partition_keys", "Keys that were written on both of its sides.", largest,
		ofLastPartition(func(p *cache.Partition) float64 { return float64(p.Collisions) })),
}

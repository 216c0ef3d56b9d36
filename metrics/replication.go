// SPDX-License-Identifier: Apache-2.0

package metrics

import "lateral/cache"

type order = cache.OrderStatus

// ofLastPartition returns a metric function that applies value to the most recent network
// partition. The metric has no series until there has been a partition.
func ofLastPartition(value func(p *cache.Partition) float64) func(*order) float64 {
	return func(o *order) float64 {
		if len(o.Partitions) == 0 {
			return unknown
		}
		return value(&o.Partitions[len(o.Partitions)-1])
	}
}

// ofLight makes a counter that only a light host has.
func ofLight(name, help string, value func(*cache.LightStatus) uint64) family[order] {
	return family[order]{name: name, help: help, kind: Counter, join: sum, of: func(o *order) float64 {
		if o.Light == nil {
			return unknown
		}
		return float64(value(o.Light))
	}}
}

func countHosts(counts func(h cache.HostStatus) bool) func(*order) float64 {
	return func(o *order) float64 { return countOf(o.Hosts, counts) }
}

var orderFamilies = []family[order]{
	boolGauge("order_primary", "1 if this node runs the writes of the ordered regions.", func(o *order) bool { return o.IsPrimary }),
	boolGauge("order_available", "1 if this node knows a primary.", func(o *order) bool { return o.Primary != "" }),
	gauge("order_view", "The number of the last agreement on hosts and primary.", largest, func(o *order) float64 { return float64(o.View) }),
	gauge("order_hosts", "Hosts in the list, witnesses too.", largest, countHosts(func(cache.HostStatus) bool { return true })),
	gauge("order_missing_hosts", "Of these, those without a link to this node.", largest,
		countHosts(func(h cache.HostStatus) bool { return h.State == cache.HostMissing })),
	gauge("order_current_copies", "Reachable hosts that have every acknowledged write, the primary too.", largest,
		countHosts(func(h cache.HostStatus) bool { return h.State == cache.HostCurrent && !h.Witness })),
	gauge("order_light_hosts", "Light hosts that are linked with this node, or are this node.", largest, func(o *order) float64 { return float64(len(o.LightHosts)) }),
	gauge("order_granted_keys", "On the primary, the keys that light hosts hold.", largest, func(o *order) float64 { return float64(o.GrantedKeys) }),
	ofLight("light_local_reads_total", "Reads that this light host has answered itself.", func(l *cache.LightStatus) uint64 { return l.LocalReads }),
	ofLight("light_relayed_reads_total", "Reads that this light host has sent to the primary.", func(l *cache.LightStatus) uint64 { return l.RelayedReads }),
	gauge("order_last_partition_timestamp_seconds", "When the last partition with two primaries ended.", largest,
		ofLastPartition(func(p *cache.Partition) float64 { return float64(p.Ended.Unix()) })),
	gauge("order_last_partition_duration_seconds", "For how long it lasted.", largest,
		ofLastPartition(func(p *cache.Partition) float64 { return p.Ended.Sub(p.Began).Seconds() })),
	gauge("order_last_partition_keys", "Keys that were written on both of its sides.", largest,
		ofLastPartition(func(p *cache.Partition) float64 { return float64(p.Collisions) })),
}

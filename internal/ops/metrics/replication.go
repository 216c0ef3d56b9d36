// SPDX-License-Identifier: Apache-2.0

package metrics

import "lateral/internal/base/cache"

type order = cache.OrderStatus

// ofLight makes a counter that only a light host has.
func ofLight(name, help string, value func(*cache.LightStatus) uint64) family[order] {
	return family[order]{name: name, help: help, kind: Counter, join: sum, of: func(o *order) float64 {
		if o.Light == nil {
			return unknown
		}
		return float64(value(o.Light))
	}}
}

// ofSQLWitness makes a boolean gauge that only a cluster with a SQL witness has.
func ofSQLWitness(name, help string, value func(*cache.SQLWitnessStatus) bool) family[order] {
	f := boolGauge(name, help, func(o *order) bool { return value(o.SQLWitness) })
	of := f.of
	f.of = func(o *order) float64 {
		if o.SQLWitness == nil {
			return unknown
		}
		return of(o)
	}
	return f
}

func countHosts(counts func(h cache.HostStatus) bool) func(*order) float64 {
	return func(o *order) float64 { return countOf(o.Hosts, counts) }
}

var orderFamilies = []family[order]{
	boolGauge("order_primary", "1 if this host is the primary of the databases and other ordered regions.", func(o *order) bool { return o.IsPrimary }),
	boolGauge("order_available", "1 if this host knows a primary.", func(o *order) bool { return o.Primary != "" }),
	gauge("order_view", "Number of the current view, which is the agreed list of hosts and the primary.", largest, func(o *order) float64 { return float64(o.View) }),
	gauge("order_hosts", "Hosts in the cluster's list, including witnesses.", largest, countHosts(func(cache.HostStatus) bool { return true })),
	gauge("order_missing_hosts", "Listed hosts that have no link to this host.", largest,
		countHosts(func(h cache.HostStatus) bool { return h.State == cache.HostMissing })),
	gauge("order_current_copies", "Reachable hosts that have every acknowledged write, including the primary.", largest,
		countHosts(func(h cache.HostStatus) bool { return h.State == cache.HostCurrent && !h.Witness })),
	gauge("order_light_hosts", "Light hosts that are linked with this host, including this host if it is light.", largest, func(o *order) float64 { return float64(len(o.LightHosts)) }),
	gauge("order_granted_keys", "Keys cached by light hosts; reported by the primary.", largest, func(o *order) float64 { return float64(o.GrantedKeys) }),
	ofSQLWitness("sql_witness_used", "1 if the cluster has the two hosts between which its SQL witness decides.", func(w *cache.SQLWitnessStatus) bool { return w.Used }),
	ofSQLWitness("sql_witness_ready", "1 if the SQL witness would let either host continue without the other now.", func(w *cache.SQLWitnessStatus) bool { return w.Ready }),
	ofLight("light_local_reads_total", "Reads that this light host answered from its own memory.", func(l *cache.LightStatus) uint64 { return l.LocalReads }),
	ofLight("light_relayed_reads_total", "Reads that this light host relayed to the primary.", func(l *cache.LightStatus) uint64 { return l.RelayedReads }),
}

// SPDX-License-Identifier: Apache-2.0

package metrics

import "lateral/internal/base/cache"

type endpoint = cache.EndpointStatus

var endpointInfos = []info[endpoint]{
	{name: "endpoint_info", help: "Addresses of an endpoint, as labels; always 1.", labels: []string{"cluster", "group"}, of: func(e *endpoint) []string { return []string{e.Cluster, e.Group} }},
}

// counterKeys lists the keys of EndpointStatus.Counters that are exported as metrics.
var counterKeys []string

// namedCounter returns the metric for one key of EndpointStatus.Counters, and adds the key to
// counterKeys.
func namedCounter(name, key, help string) family[endpoint] {
	counterKeys = append(counterKeys, key)
	return family[endpoint]{name: name, help: help, kind: Counter, join: sum, of: func(e *endpoint) float64 {
		if n, ok := e.Counters[key]; ok {
			return float64(n)
		}
		return unknown
	}}
}

var endpointFamilies = []family[endpoint]{
	gauge("endpoint_members", "Known members, this endpoint included.", sum, func(e *endpoint) float64 { return float64(len(e.Members)) }),
	gauge("endpoint_stale_members", "Members that have missed several announcements.", sum, func(e *endpoint) float64 {
		return countOf(e.Members, func(m cache.Member) bool { return m.Stale })
	}),
	gauge("endpoint_open", "1 if there is no cluster secret, so that any host that reaches the endpoint may join.", most, func(e *endpoint) float64 {
		if e.Security.Open != "" {
			return 1
		}
		return 0
	}),
	gauge("endpoint_strangers", "Neighbours that were refused in the last minutes.", sum, func(e *endpoint) float64 { return float64(len(e.Security.Strangers)) }),
	gauge("endpoint_leases_missing", "Members from which strict regions have no lease, so that these regions are not served.", sum, func(e *endpoint) float64 {
		return countOf(e.Leases, func(l cache.LeaseStatus) bool { return l.Why != "" })
	}),
	gauge("java_nodes", "Java nodes seen in the discovery group.", sum, func(e *endpoint) float64 {
		return countOf(e.JavaNodes, func(j cache.JavaNode) bool { return !j.Lateral && !j.Observer })
	}),
	gauge("java_nodes_down", "Java nodes to which there is no connection.", sum, func(e *endpoint) float64 { return float64(len(e.JavaDown)) }),

	gauge("log_bytes", "Size of the change log in bytes.", sum, func(e *endpoint) float64 { return float64(e.Log.Bytes) }),
	gauge("log_limit_bytes", "Maximum size of the change log in bytes; a peer that falls further behind needs a sync.", sum, func(e *endpoint) float64 { return float64(e.Log.Limit) }),
	gauge("log_changes", "Changes that the log still holds.", sum, func(e *endpoint) float64 { return float64(e.Log.Next - e.Log.First) }),
	count("log_appended_changes_total", "Changes of this node, appended to the log.", func(e *endpoint) uint64 { return max(e.Log.Next, 1) - 1 }),
	namedCounter("log_fallen_cursors_total", "fallen_cursors", "Times a peer fell behind the start of the change log and needed a sync."),

	boolGauge("frontier_known", "1 if this node knows the time up to which all changes are replicated to all members.", func(e *endpoint) bool {
		return e.Stable.Known || e.Stable.Holder == ""
	}),
	gauge("frontier_age_seconds", "Age beyond which all changes are replicated to all members; tombstones of newer removals are kept.", most, func(e *endpoint) float64 {
		if !e.Stable.Known || e.Stable.Holder == "" {
			return unknown
		}
		return ms(e.Stable.Millis)
	}),

	namedCounter("links_dialled_total", "dialled", "Connection attempts to peers."),
	namedCounter("links_accepted_total", "accepted", "Connections that were accepted, before authentication."),
	namedCounter("links_refused_total", "refused", "Connections that were refused."),
	namedCounter("links_refused_clock_total", "refused_clock", "Links refused because the peer's clock is ahead by more than MaxClockSkew."),
	namedCounter("links_duplicate_total", "duplicate_links", "Duplicate links between the same two nodes, of which one was kept."),
	namedCounter("links_resumed_total", "resumes", "Links that resumed at the log position of the previous link."),
	namedCounter("link_gaps_total", "gaps", "Links that could not resume from the log: replicated regions were synced, invalidated regions cleared."),
	namedCounter("protocol_errors_total", "protocol_errors", "Links and connections closed because of invalid input."),
	namedCounter("frames_received_total", "frames_in", "Frames received from peers."),
	namedCounter("received_bytes_total", "bytes_in", "Bytes received from peers."),
	namedCounter("sent_bytes_total", "bytes_out", "Bytes sent to peers."),
	namedCounter("unapplied_changes_total", "unapplied", "Changes from peers that were not applied, because the region is not shared, refused them, or has Receive=false."),
	namedCounter("syncs_total", "syncs", "Syncs with a peer that this endpoint requested."),
	namedCounter("sync_received_bytes_total", "sync_bytes_in", "Bytes of sync frames received."),
	namedCounter("sync_sent_bytes_total", "sync_bytes_out", "Bytes of sync frames sent."),
	namedCounter("touches_received_total", "touches_in", "Session accesses received from peers."),
	namedCounter("touches_sent_total", "touches_out", "Session accesses sent to peers."),
	namedCounter("touches_dropped_total", "touches_dropped", "Session accesses not sent to peers because the queue was full."),
	namedCounter("messages_received_total", "messages_in", "Pub/sub messages received from peers."),
	namedCounter("messages_sent_total", "messages_out", "Pub/sub messages sent to peers."),
	namedCounter("messages_dropped_total", "messages_dropped", "Pub/sub messages not sent to a slow peer."),

	namedCounter("discovery_packets_received_total", "packets", "Datagrams that arrived at the discovery group."),
	namedCounter("discovery_packets_sent_total", "packets_sent", "Announcements sent."),
	namedCounter("discovery_packets_failed_total", "packets_failed", "Announcements that could not be sent on some interface."),
	namedCounter("discovery_packets_own_total", "packets_own", "Datagrams that this endpoint received from itself."),
	namedCounter("discovery_packets_foreign_total", "packets_foreign", "Datagrams of another cluster."),
	namedCounter("discovery_packets_alien_total", "packets_alien", "Datagrams without a Lateral section: from Java nodes or other programs."),
	namedCounter("discovery_packets_undecodable_total", "packets_undecodable", "Datagrams that could not be decoded."),
	namedCounter("discovery_packets_unproven_total", "packets_unproven", "Datagrams refused: sealed with another secret, forged, replayed or too old, or one side has no secret."),
}

// observing adapts a function of cache.Observed for use as an endpoint metric. Endpoints without
// ListenOnly get no series.
func observing(of func(o *cache.Observed) int64) func(e *endpoint) float64 {
	return func(e *endpoint) float64 {
		if e.Observed == nil {
			return unknown
		}
		return float64(of(e.Observed))
	}
}

// javaFamilies are the metrics of links with Java nodes.
var javaFamilies = []family[endpoint]{
	namedCounter("jcs_connections_dialled_total", "jcs_dialled", "Connection attempts to Java nodes."),
	namedCounter("jcs_connections_accepted_total", "jcs_accepted", "Connections of Java nodes that were accepted."),
	namedCounter("jcs_connections_refused_total", "jcs_refused", "Connections of Java nodes that were refused, or closed because of invalid input."),
	namedCounter("jcs_messages_received_total", "jcs_messages_in", "Messages received from Java nodes."),
	namedCounter("jcs_messages_sent_total", "jcs_messages_out", "Messages sent to Java nodes."),
	namedCounter("jcs_received_bytes_total", "jcs_bytes_in", "Bytes received from Java nodes."),
	namedCounter("jcs_sent_bytes_total", "jcs_bytes_out", "Bytes sent to Java nodes."),
	namedCounter("jcs_messages_skipped_total", "jcs_skipped", "Messages of Java nodes that could not be understood and were skipped."),
	namedCounter("jcs_messages_unapplied_total", "jcs_unapplied", "Messages from Java nodes that were not applied, because the region does not exist here or has Receive=false."),
	namedCounter("jcs_messages_filtered_total", "jcs_filtered", "Removals of Java nodes skipped because the value was equal (FilterRemoveByHashCode)."),
	namedCounter("jcs_messages_own_total", "jcs_own", "Messages that this endpoint had sent and that came back."),
	namedCounter("jcs_messages_untold_total", "jcs_untold", "Changes or values that could not be sent to Java nodes: their protocol cannot express them, or refuses them."),
	namedCounter("jcs_gaps_total", "jcs_gaps", "Times a Java node fell so far behind that changes were skipped."),
	namedCounter("jcs_questions_total", "jcs_questions", "Gets received from Java nodes."),
	namedCounter("jcs_question_misses_total", "jcs_misses", "Gets from Java nodes that missed."),
	namedCounter("jcs_asked_total", "jcs_asked", "Gets sent to Java nodes."),
	gauge("jcs_observed_keys", "Keys whose last writes by Java nodes an observer (ListenOnly) remembers.", sum, observing(func(o *cache.Observed) int64 { return int64(o.Keys) })),
	gauge("jcs_observed_crossed_keys", "Keys that Java nodes wrote concurrently with different values, and that were not written since; the nodes probably hold different values.", sum,
		observing(func(o *cache.Observed) int64 { return int64(o.Crossed) })),
	gauge("jcs_observed_in_turn_keys", "Keys that Java nodes wrote one after the other with different values.", sum, observing(func(o *cache.Observed) int64 { return int64(o.InTurn) })),
	gauge("jcs_observed_nodes", "Java nodes from which an observer has received messages.", sum, observing(func(o *cache.Observed) int64 { return int64(len(o.Nodes)) })),
	namedCounter("jcs_observed_crossings_total", "jcs_crossings", "Concurrent writes of two Java nodes to one key, as seen by an observer."),
	namedCounter("jcs_bridged_total", "jcs_bridged", "Changes relayed between Java nodes of different generations (Bridge=true)."),
	namedCounter("jcs_bridged_foreign_total", "jcs_bridged_foreign", "Relayed changes with a class that is not part of Java: nodes without it cannot read them."),
}

// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"maps"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"lateral/internal/base/cache"
)

// respFamilies are the metrics of the RESP API. They correspond to what exporters for Redis
// provide.
var respFamilies = []family[cache.RespStatus]{
	gauge("resp_clients", "Open connections of Redis clients.", sum, func(s *cache.RespStatus) float64 { return float64(s.Clients) }),
	gauge("resp_max_clients", "Maximum number of simultaneous Redis connections.", sum, func(s *cache.RespStatus) float64 { return float64(s.MaxClients) }),
	gauge("resp_tracking_clients", "Redis clients with client-side caching.", sum, func(s *cache.RespStatus) float64 { return float64(s.Tracking) }),
	gauge("resp_tracked_keys", "Keys tracked for clients with client-side caching.", sum, func(s *cache.RespStatus) float64 { return float64(s.TrackedKeys) }),
	gauge("resp_channels", "Channels that this host's Redis clients subscribe to.", sum, func(s *cache.RespStatus) float64 { return float64(s.Channels) }),
	gauge("resp_patterns", "Channel patterns that this host's Redis clients subscribe to.", sum, func(s *cache.RespStatus) float64 { return float64(s.Patterns) }),

	count("resp_connections_total", "Redis connections accepted.", func(s *cache.RespStatus) uint64 { return s.Connections }),
	count("resp_rejected_connections_total", "Redis connections closed because there were too many.", func(s *cache.RespStatus) uint64 { return s.Refused }),
	count("resp_late_logins_total", "Redis connections that arrived in a burst, and were closed because they did not log in.", func(s *cache.RespStatus) uint64 { return s.LateLogins }),
	count("resp_slow_clients_total", "Redis clients disconnected because they did not read their output.", func(s *cache.RespStatus) uint64 { return s.Slow }),
	count("resp_protocol_errors_total", "Redis clients disconnected because of malformed requests.", func(s *cache.RespStatus) uint64 { return s.Protocol }),
	count("resp_over_limits_total", "Redis requests refused because of a limit.", func(s *cache.RespStatus) uint64 { return s.Over }),
	count("resp_hits_total", "Key lookups by Redis clients that found the key.", func(s *cache.RespStatus) uint64 { return s.Hits }),
	count("resp_misses_total", "Key lookups by Redis clients that did not find the key.", func(s *cache.RespStatus) uint64 { return s.Misses }),
	count("resp_received_bytes_total", "Bytes received from Redis clients.", func(s *cache.RespStatus) uint64 { return s.In }),
	count("resp_sent_bytes_total", "Bytes sent to Redis clients.", func(s *cache.RespStatus) uint64 { return s.Out }),
}

// A namedCount is a counter with its name.
type namedCount struct {
	name string
	n    uint64
}

var (
	respCommands = []family[namedCount]{
		count("resp_commands_total", "Redis requests by lower-case command, or unknown. Commands in a transaction count when they are queued.", countValue),
	}
	respErrors = []family[namedCount]{
		count("resp_errors_total", "Redis error replies, by error code.", countValue),
	}
)

func countValue(n *namedCount) uint64 { return n.n }

var (
	respLevel    = newMetricSet(nil, nil, respFamilies)
	commandLevel = newMetricSet([]string{"command"}, nil, respCommands)
	errorLevel   = newMetricSet([]string{"code"}, nil, respErrors)
)

func listResp() []Family {
	return slices.Concat(respLevel.list(), commandLevel.list(), errorLevel.list())
}

// Resp is a prometheus.Collector for a service's Redis (RESP) API. Label values are limited to
// Lateral's own command and error names, whatever clients send.
type Resp struct {
	// Status returns the statistics of the RESP API. If it is nil or returns nil, no series are
	// exported.
	Status func() *cache.RespStatus
}

// Describe implements prometheus.Collector.
func (Resp) Describe(out chan<- *prometheus.Desc) { describe(out, listResp()) }

// Collect implements prometheus.Collector.
func (r Resp) Collect(out chan<- prometheus.Metric) {
	if r.Status == nil {
		return
	}
	st := r.Status()
	if st == nil {
		return
	}
	respLevel.collect(out, single(st))
	commandLevel.collect(out, byName(st.Commands))
	errorLevel.collect(out, byName(st.Errors))
}

func byName(counts map[string]uint64) []*labelGroup[namedCount] {
	var all []namedCount
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		all = append(all, namedCount{name, counts[name]})
	}
	return groupByLabels(all, func(n *namedCount) []string { return []string{n.name} })
}

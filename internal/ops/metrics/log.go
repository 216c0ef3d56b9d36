// SPDX-License-Identifier: Apache-2.0

package metrics

import "github.com/prometheus/client_golang/prometheus"

var logLevel = newMetricSet(nil, nil, []family[namedCount]{
	count("log_lines_dropped_total", "Lines of the service's log that were dropped because its reader had stalled.", countValue),
})

// Log is a prometheus.Collector of a service's log.
type Log struct {
	// Dropped counts the lines that were not written.
	Dropped func() uint64
}

// Describe implements prometheus.Collector.
func (Log) Describe(out chan<- *prometheus.Desc) { describe(out, logLevel.list()) }

// Collect implements prometheus.Collector.
func (l Log) Collect(out chan<- prometheus.Metric) {
	logLevel.collect(out, single(&namedCount{n: l.Dropped()}))
}

// SPDX-License-Identifier: Apache-2.0

package metrics

import "github.com/prometheus/client_golang/prometheus"

var logLevel = newLevel(nil, nil, []family[named]{
	count("log_lines_dropped_total", "Lines of the service's log that were dropped because its reader had stalled.", of),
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
	logLevel.collect(out, single(&named{n: l.Dropped()}))
}

// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package clients

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const scrapeExporter = `global: {scrape_interval: 1s}
scrape_configs: [{job_name: redis, static_configs: [{targets: ["127.0.0.1:9121"]}]}]
`

// panels has a PromQL query for each tested panel of redis_exporter's Grafana dashboard. A query returns a
// sample only if the panel's value is as expected.
var panels = map[string]string{
	"up":              `redis_up == 1 and redis_exporter_last_scrape_error == 0`,
	"uptime":          `max(max_over_time(redis_uptime_in_seconds[1m])) > 0`,
	"clients":         `sum(redis_connected_clients) >= 1 and sum(redis_blocked_clients) == 0`,
	"memory":          `sum(100 * redis_memory_used_bytes / redis_memory_max_bytes) > 0 < 100`,
	"commands":        `sum by (cmd) (rate(redis_commands_total{cmd="get"}[1m])) > 0`,
	"hits and misses": `rate(redis_keyspace_hits_total[1m]) > 0 and redis_keyspace_misses_total == 1`,
	"network":         `sum(rate(redis_net_input_bytes_total[1m])) > 0 and sum(rate(redis_net_output_bytes_total[1m])) > 0`,
	"keys":            `sum by (db) (redis_db_keys{db="db1"}) == 3`,
	"expiring keys":   `sum(redis_db_keys{db="db1"}) - sum(redis_db_keys_expiring{db="db1"}) == 2`,
	"mean lifetime":   `redis_db_avg_ttl_seconds{db="db1"} > 800 <= 1000`,
	"expired":         `sum(rate(redis_expired_keys_total[1m])) == 0 and sum(rate(redis_evicted_keys_total[1m])) == 0`,
	"time of a call":  `rate(redis_commands_duration_seconds_total{cmd="get"}[1m]) / rate(redis_commands_total{cmd="get"}[1m]) > 0 < 1`,
	"errors":          `redis_errors_total{err="WRONGTYPE"} == 1 and on () redis_commands_failed_calls_total{cmd="lpush"} == 1`,
	"slow log":        `redis_slowlog_length > 0`,
	"peers":           `redis_connected_slaves == 1`,
	"processor":       `redis_cpu_user_seconds_total > 0`,
}

// An unmodified redis_exporter can scrape Lateral, and its dashboard queries give the expected values.
func TestRedisExporter(t *testing.T) {
	t.Parallel()
	exporter := tool(t, "prometheus-redis-exporter", "apt-get install prometheus-redis-exporter")
	prometheus := tool(t, "prometheus", "apt-get install prometheus")
	s := newSite(t)
	for _, request := range []string{"config set slowlog-log-slower-than 0", "set a 1", "set b 1 ex 1000", "hset h f v", "get none", "lpush a x"} {
		s.cli(s.a, strings.Fields("-n 1 "+request)...)
	}
	config := filepath.Join(s.a.Dir, "prometheus.yml")
	write(t, config, scrapeExporter)
	s.a.Start(exporter, "-web.listen-address=127.0.0.1:9121")
	s.a.Start(prometheus, "--config.file="+config, "--web.listen-address=127.0.0.1:9090", "--storage.tsdb.path="+filepath.Join(s.a.Dir, "tsdb"))
	for panel, query := range panels {
		eventually(t, func() error {
			s.cli(s.a, "-n", "1", "get", "a")
			return s.expectSample(panel, query)
		})
	}
}

var promSample = regexp.MustCompile(`=> \S+ @`)

// expectSample returns an error unless a query has a result in the Prometheus on the first host.
func (s *site) expectSample(what, query string) error {
	out, err := s.a.Command("promtool", "query", "instant", "http://127.0.0.1:9090", query).CombinedOutput()
	if err != nil || !promSample.Match(out) {
		return fmt.Errorf("%s: %s has no result: %v %s", what, query, err, out)
	}
	return nil
}

// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package clients

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
)

// commonAlerts describes the widely used alerts for redis_exporter, under the names that they have in
// the collection samber/awesome-prometheus-alerts. Each alert fires if its value meets its condition.
// The two are separate, so that the test can tell a quiet alert from an alert whose metric is missing.
var commonAlerts = []struct {
	name, value, condition string
	// removed is set if the alert fires on a healthy cluster, and the manual must say to remove it.
	removed bool
}{
	{name: "RedisDown", value: `min(redis_up)`, condition: "< 1"},
	{name: "RedisMissingMaster", value: masters, condition: "< 1"},
	{name: "RedisTooManyMasters", value: masters, condition: "> 1", removed: true},
	// The number of connected replicas should be at least the number of instances minus one.
	{name: "RedisDisconnectedSlaves", value: `sum(redis_connected_slaves) - (count(redis_connected_slaves) - 1)`, condition: "< 0"},
	{name: "RedisReplicationBroken", value: `min(delta(redis_connected_slaves[1m]))`, condition: "< 0"},
	{name: "RedisClusterFlapping", value: `max(changes(redis_connected_slaves[1m]))`, condition: ">= 2"},
	{name: "RedisMissingBackup", value: `time() - ` + oldestSave, condition: "> 86400"},
	{name: "RedisOutOfSystemMemory", value: `max(redis_memory_used_bytes / redis_total_system_memory_bytes)`, condition: "> 0.9"},
	{name: "RedisOutOfConfiguredMaxmemory", value: `max(redis_memory_used_bytes / redis_memory_max_bytes)`, condition: "> 0.9"},
	{name: "RedisTooManyConnections", value: `max(redis_connected_clients / redis_config_maxclients)`, condition: "> 0.9"},
	{name: "RedisNotEnoughConnections", value: `min(redis_connected_clients)`, condition: "< 5"},
	{name: "RedisRejectedConnections", value: `max(increase(redis_rejected_connections_total[1m]))`, condition: "> 0"},
}

const (
	masters    = `count(redis_instance_info{role="master"})`
	oldestSave = `min(redis_rdb_last_save_timestamp_seconds)`
)

// Common redis_exporter alerts stay quiet on a healthy cluster, except those that the manual says to
// remove. The cluster has three hosts, one with Light=true, and uses a password and regular backups.
func TestCommonRedisAlerts(t *testing.T) {
	t.Parallel()
	exporter := tool(t, "prometheus-redis-exporter", "apt-get install prometheus-redis-exporter")
	prometheus := tool(t, "prometheus", "apt-get install prometheus")
	manual, err := os.ReadFile("../../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	const password = "correct-horse"
	s := newHosts(t)
	hosts := []*lab.Host{s.a, s.b, s.browser}
	for _, h := range hosts {
		write(t, filepath.Join(h.Dir, "sessions.ccf"), sessionsCCF+fmt.Sprintf("jcs.auxiliary.LTCP.attributes.Light=%v\n", h == s.browser))
		s.start(h)
	}
	for _, h := range hosts {
		s.lateral(h, "ready", "--wait", "60s")
	}
	s.cli(s.browser, "set", "greeting", "hello")
	s.lateral(s.a, "config", "set", "requirepass", password)

	var targets []string
	for _, h := range hosts {
		for range 4 { // an application's connections; the exporter is the fifth
			h.Start("redis-cli", "--no-auth-warning", "-a", password, "subscribe", "news")
		}
		target := fmt.Sprint(h.Addr, ":9121")
		h.Start(exporter, "-web.listen-address="+target, "-redis.password="+password, "-include-system-metrics")
		targets = append(targets, strconv.Quote(target))
	}
	config := filepath.Join(s.a.Dir, "prometheus.yml")
	write(t, config, strings.Replace(scrapeExporter, `"127.0.0.1:9121"`, strings.Join(targets, ", "), 1))
	s.a.Start(prometheus, "--config.file="+config, "--web.listen-address=127.0.0.1:9090", "--storage.tsdb.path="+filepath.Join(s.a.Dir, "tsdb"))
	await := func(what, query string) {
		t.Helper()
		eventually(t, func() error { return s.expectSample(what, query) })
	}
	await("every host reports the cluster's key", `count(redis_db_keys{db="db0"} == 1) == 3`)

	// A backup must advance the time of the last save on every host. Otherwise RedisMissingBackup
	// would fire a day after the start.
	started := time.Now().Unix()
	await("the clock has advanced", fmt.Sprintf("vector(time()) > %d", started+1))
	s.lateral(s.a, "config", "set", "backup-every", "6h")
	await("the backup counts as a save", fmt.Sprintf("%s > %d", oldestSave, started))

	for _, alert := range commonAlerts {
		fires := 0
		if alert.removed {
			fires = 1
		}
		await(alert.name, fmt.Sprintf("((%s) %s) == %d", alert.value, strings.Replace(alert.condition, " ", " bool ", 1), fires))
		if alert.removed && !strings.Contains(string(manual), "Remove `"+alert.name+"`") {
			t.Errorf("the manual does not say to remove %s", alert.name)
		}
	}
}

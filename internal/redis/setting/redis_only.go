// SPDX-License-Identifier: Apache-2.0

package setting

import (
	"errors"
	"math"
	"strings"
)

// A RedisOnly is a setting of Redis 7.4 that controls nothing in Lateral. A redis.conf may have it,
// and CONFIG GET reports it.
//
// A tuning setting cannot change any result, so CONFIG SET accepts every valid value. Any other
// setting has a Refusal, and accepts only the value that describes what Lateral does.
type RedisOnly struct {
	Name    string
	Default string
	Refusal string // why the value cannot change; "" for a tuning setting

	valueType Type
}

// The reasons that several settings share.
const (
	noReplicas       = "Lateral has no Redis replicas; its hosts replicate among themselves, and every host accepts writes"
	noClusterBus     = "Lateral has no Cluster bus or slots; see docs/guide/failover.md"
	noProcessControl = "lateral run stays in the foreground and logs to standard error; let systemd or the container control the process"
)

// RedisOnlySettings holds the settings by name, and by each alias.
var RedisOnlySettings = indexRedisOnly(
	tuning(yesOrNo, `activedefrag=no activerehashing=yes always-show-logo=no aof-rewrite-incremental-fsync=yes aof-use-rdb-preamble=yes
		cluster-allow-replica-migration=yes cluster-require-full-coverage=yes crash-log-enabled=yes crash-memcheck-enabled=yes
		disable-thp=yes dynamic-hz=yes io-threads-do-reads=no jemalloc-bg-thread=yes latency-tracking=yes lazyfree-lazy-eviction=no
		lazyfree-lazy-expire=no lazyfree-lazy-server-del=no lazyfree-lazy-user-del=no lazyfree-lazy-user-flush=no
		no-appendfsync-on-rewrite=no rdb-del-sync-files=no rdb-save-incremental-fsync=yes rdbchecksum=yes rdbcompression=yes
		repl-disable-tcp-nodelay=no repl-diskless-sync=yes replica-lazy-flush=no set-proc-title=yes`),
	tuning(integer(0, math.MaxInt32), `auto-aof-rewrite-percentage=100 cluster-migration-barrier=1 hz=1 list-compress-depth=0
		repl-diskless-sync-delay=5 repl-diskless-sync-max-replicas=0 tcp-backlog=511 tcp-keepalive=15
		tls-session-cache-size=20480`),
	tuning(integer(0, math.MaxInt64), `hash-max-listpack-entries=512 repl-backlog-ttl=3600 set-max-intset-entries=512
		set-max-listpack-entries=128 set-max-listpack-value=64 stream-node-max-entries=100 zset-max-listpack-entries=128`),
	tuning(integer(1, math.MaxInt32), `active-defrag-max-scan-fields=1000 repl-ping-replica-period=10 repl-timeout=60`),
	tuning(integer(math.MinInt32, math.MaxInt32), `list-max-listpack-size=-2`),
	tuning(integer(1, 99), `active-defrag-cycle-max=25 active-defrag-cycle-min=1`),
	tuning(integer(0, 1000), `active-defrag-threshold-lower=10 active-defrag-threshold-upper=100`),
	tuning(integer(1, 1000), `max-new-connections-per-cycle=10 max-new-tls-connections-per-cycle=1`),
	tuning(integer(1, 10), `active-expire-effort=1`),
	tuning(integer(1, 128), `io-threads=1`),
	tuning(integer(0, 100), `maxmemory-eviction-tenacity=10`),
	tuning(integer(1, 64), `maxmemory-samples=5`),
	tuning(size, `active-defrag-ignore-bytes=104857600 auto-aof-rewrite-min-size=67108864 cluster-link-sendbuf-limit=0
		hash-max-listpack-value=64 hll-sparse-max-bytes=3000 repl-backlog-size=1048576 stream-node-max-bytes=4096
		zset-max-listpack-value=64`),
	tuning(oneOf("disabled on-empty-db swapdb"), `repl-diskless-load=disabled`),
	tuning(oneOf("no yes clients"), `sanitize-dump-payload=yes`),
	tuning(text(""), `ignore-warnings= proc-title-template={title},{listen-addr},{server-mode}`),

	fixed(noReplicas, `masterauth= masteruser= replicaof= replica-announce-ip= replica-announce-port=0 replica-announced=yes
		replica-ignore-disk-write-errors=no replica-ignore-maxmemory=yes replica-read-only=yes propagation-error-behavior=ignore`),
	fixed("a host never serves stale data", `replica-serve-stale-data=no cluster-allow-reads-when-down=no`),
	fixed("any in-sync replica may become the primary; see down-after and lateral failover",
		`replica-priority=100 cluster-node-timeout=15000 cluster-replica-no-failover=no cluster-replica-validity-factor=10`),
	fixed(noClusterBus, `cluster-allow-pubsubshard-when-down=yes cluster-announce-bus-port=0 cluster-announce-human-nodename=
		cluster-config-file=nodes.conf cluster-port=0`),
	fixed("announce-ip sets the address or name that clients are sent to", `cluster-announce-hostname= cluster-preferred-endpoint-type=ip`),
	fixed(noProcessControl, `aof-rewrite-cpulist= bgsave-cpulist= bio-cpulist= server-cpulist= daemonize=no logfile= pidfile=
		oom-score-adj=no oom-score-adj-values=0,200,800 supervised=no syslog-enabled=no syslog-facility=local0 syslog-ident=redis`),
	fixed("the system's routes decide how connections leave the host", `bind-source-addr= socket-mark-id=0`),
	fixed("a host always hands its data over before it stops", `shutdown-on-sigint=default shutdown-on-sigterm=default shutdown-timeout=10`),
	fixed("data is kept on disk by default; backup-every writes RDB files regularly", `save=`),
	fixed("a failed backup never stops writes; lateral status reports it", `stop-writes-on-bgsave-error=no`),
	fixed("the data files have Lateral's own names and format; lateral backup writes an RDB file anywhere",
		`aof-load-truncated=yes aof-timestamp-enabled=no appenddirname=appendonlydir appendfilename=appendonly.aof dbfilename=dump.rdb`),
	fixed("the limits of clients follow maxmemory", `client-query-buffer-limit=1073741824 maxmemory-clients=0 proto-max-bulk-len=536870912`),
	fixed("there is no DEBUG, there are no modules, and clients cannot change paths",
		`enable-debug-command=no enable-module-command=no enable-protected-configs=no`),
	fixed("INFO always reports these percentiles; LATENCY HISTOGRAM has all values", `latency-tracking-info-percentiles=50,99,99.9`),
	fixed("strings are always compared byte by byte", `locale-collate=`),
	fixed("Lateral chooses the TLS ciphers and sessions itself, and reads only unencrypted keys", `tls-ciphers= tls-ciphersuites=
		tls-dh-params-file= tls-key-file-pass= tls-prefer-server-ciphers=no tls-session-cache-timeout=300 tls-session-caching=yes`),
	fixed("the cluster's secret protects the links between hosts",
		`tls-client-cert-file= tls-client-key-file= tls-client-key-file-pass= tls-cluster=no tls-replication=no`),
)

func tuning(t Type, list string) []*RedisOnly { return expandRedisOnly(RedisOnly{valueType: t}, list) }
func fixed(refusal, list string) []*RedisOnly {
	return expandRedisOnly(RedisOnly{Refusal: refusal}, list)
}

// expandRedisOnly returns a copy of row for each NAME=DEFAULT in a list. A comma stands for a space.
func expandRedisOnly(row RedisOnly, list string) (rows []*RedisOnly) {
	for word := range strings.FieldsSeq(list) {
		row.Name, row.Default, _ = strings.Cut(strings.ReplaceAll(word, ",", " "), "=")
		rows = append(rows, new(row))
	}
	return rows
}

func indexRedisOnly(groups ...[]*RedisOnly) map[string]*RedisOnly {
	byName := map[string]*RedisOnly{}
	for _, rows := range groups {
		for _, row := range rows {
			byName[row.Name] = row
		}
	}
	currentName := strings.NewReplacer("slave", "replica", "ziplist", "listpack", "_", "-")
	for alias := range strings.FieldsSeq(redisOnlyAliases) {
		byName[alias] = byName[currentName.Replace(alias)]
	}
	return byName
}

const redisOnlyAliases = `aof_rewrite_cpulist bgsave_cpulist bio_cpulist server_cpulist cluster-slave-no-failover
	cluster-slave-validity-factor hash-max-ziplist-entries hash-max-ziplist-value list-max-ziplist-size repl-ping-slave-period
	slave-announce-ip slave-announce-port slave-ignore-maxmemory slave-lazy-flush slave-priority slave-read-only
	slave-serve-stale-data slaveof zset-max-ziplist-entries zset-max-ziplist-value`

// Parse validates a value for CONFIG SET, and returns it as CONFIG GET shows it. current is what
// CONFIG GET shows now.
func (s *RedisOnly) Parse(text, current string) (string, error) {
	const maxLength = 4 << 10
	if len(text) > maxLength {
		return "", errors.New("argument is too long")
	}
	if s.Refusal == "" {
		v, err := s.valueType.Parse(text)
		return v.Text, err
	}
	if bytes, err := size.Parse(text); err == nil {
		text = bytes.Text
	}
	if !strings.EqualFold(text, current) && !strings.EqualFold(text, s.Default) {
		return "", errors.New("it cannot be changed (lateral: " + s.Refusal + ")")
	}
	return current, nil
}

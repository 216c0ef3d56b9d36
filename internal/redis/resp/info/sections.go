// SPDX-License-Identifier: Apache-2.0

package info

import (
	"fmt"
	"maps"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp/admin"
	"lateral/internal/redis/script"
)

// An infoSection is a section of INFO.
type infoSection struct {
	name  string
	write func(s *Server, r *infoReport)
}

var infoSections = []infoSection{
	{"Server", func(s *Server, r *infoReport) {
		up := int64(time.Since(s.host.Started) / time.Second)
		r.line("redis_version", script.RedisVersion)
		r.line("redis_mode", r.asker.Mode())
		r.line("lateral_version", s.host.Version)
		r.line("lateral_service", s.host.Service)
		r.line("arch_bits", strconv.IntSize)
		r.line("os", runtime.GOOS+" "+runtime.GOARCH)
		r.line("process_id", os.Getpid())
		r.line("run_id", s.host.Node)
		r.line("tcp_port", r.clients.Port)
		r.line("server_time_usec", time.Now().UnixMicro())
		r.line("uptime_in_seconds", up)
		r.line("uptime_in_days", up/86400)
		r.line("redis_build_id", s.host.Version)
		r.line("executable", executable())
		r.line("config_file", s.host.RedisFile)
		r.lines(fixedServerFields)
	}},
	{"TLS", writeTLS},
	{"Clients", func(s *Server, r *infoReport) {
		st, connected := r.clients, r.clients.Clients
		if r.asker.SeesNoClients {
			connected = 0
		}
		r.line("connected_clients", connected)
		r.line("maxclients", st.MaxClients)
		r.line("blocked_clients", st.Blocked)
		r.line("tracking_clients", st.Tracking)
		census := r.clientCensus()
		r.line("pubsub_clients", census.Subscribers)
		r.line("watching_clients", census.Watchers)
		r.line("client_recent_max_input_buffer", census.LargestInput)
		r.line("client_recent_max_output_buffer", census.LargestOutput)
		r.lines(fixedClientsFields)
	}},
	{"Memory", writeMemory},
	{"Persistence", func(s *Server, r *infoReport) {
		if why := s.host.LoadingReason(); why != nil {
			r.line("loading", 1)
			r.line("lateral_loading_reason", strings.Join(strings.Fields(why.Error()), " "))
		} else {
			r.line("loading", 0)
		}
		r.persistence().write(r)
	}},
	{"Stats", func(s *Server, r *infoReport) {
		from, st := r.baseline, r.clients
		requestRate, inRate, outRate := s.stats.Rates()
		r.line("total_connections_received", st.Connections-from.Connections)
		r.line("total_commands_processed", uint64(s.stats.Requests())-from.requests)
		r.line("instantaneous_ops_per_sec", requestRate)
		r.line("total_net_input_bytes", st.In-from.In)
		r.line("total_net_output_bytes", st.Out-from.Out)
		r.line("instantaneous_input_kbps", float64(inRate)/1024)
		r.line("instantaneous_output_kbps", float64(outRate)/1024)
		r.line("rejected_connections", st.Refused-from.Refused)
		removed, timedHashes := s.removals()
		r.line("lateral_subexpiry", timedHashes)
		r.line("expired_subkeys", sinceReset(removed.expiredFields, from.expiredFields))
		r.line("expired_keys", sinceReset(removed.expired, from.expired))
		r.line("evicted_keys", sinceReset(removed.evicted, from.evicted))
		r.line("keyspace_hits", st.Hits-from.Hits)
		r.line("keyspace_misses", st.Misses-from.Misses)
		r.line("pubsub_channels", st.Channels)
		r.line("pubsub_patterns", st.Patterns)
		r.line("pubsubshard_channels", st.ShardChannels)
		r.line("acl_access_denied_auth", s.host.Users.Denials.Count("auth")-from.denials["auth"])
		r.line("acl_access_denied_cmd", s.host.Users.Denials.Count("command")-from.denials["command"])
		r.line("acl_access_denied_key", s.host.Users.Denials.Count("key")-from.denials["key"])
		r.line("acl_access_denied_channel", s.host.Users.Denials.Count("channel")-from.denials["channel"])
		r.line("acl_access_denied_db", s.host.Users.Denials.Count("database")-from.denials["database"])
		r.line("total_error_replies", total(s.stats.Errors()))
		r.line("client_output_buffer_limit_disconnections", st.Slow-from.Slow)
		r.line("protocol_errors", st.Protocol-from.Protocol)
		r.line("lateral_requests_over_limits", st.Over-from.Over)
		r.line("tracking_total_keys", st.TrackedKeys)
		r.line("tracking_total_items", st.TrackedPairs)
		r.line("tracking_total_prefixes", st.Prefixes)
		r.lines(fixedStatsFields)
		s.eachUsedDatabase(func(d *keyspace.Database, _ int) {
			_, evicted := d.Base.Gone()
			r.line(fmt.Sprint("lateral_database_", d.Index), fmt.Sprintf("region=%s,mode=%s,evicted=%d", d.Base.Name(), d.Base.Mode(), evicted))
		})
	}},
	{"Replication", writeReplication},
	{"CPU", func(_ *Server, r *infoReport) {
		if system, user, known := cpuTime(); known {
			r.line("used_cpu_sys", fmt.Sprintf("%.6f", system.Seconds()))
			r.line("used_cpu_user", fmt.Sprintf("%.6f", user.Seconds()))
			r.lines(fixedCPUFields)
		}
	}},
	{"Modules", func(*Server, *infoReport) {}},
	{"Commandstats", func(s *Server, r *infoReport) { s.stats.DescribeCommands(r.line) }},
	{"Errorstats", func(s *Server, r *infoReport) {
		counts := s.stats.Errors()
		for _, code := range slices.Sorted(maps.Keys(counts)) {
			r.line("errorstat_"+code, fmt.Sprint("count=", counts[code]))
		}
	}},
	{"Latencystats", func(s *Server, r *infoReport) { s.stats.DescribeLatencies(r.line) }},
	{"Cluster", func(s *Server, r *infoReport) {
		r.line("cluster_enabled", oneIf(s.host.ClusterEnabled || r.asker.OnClusterPort))
	}},
	{"Keyspace", func(_ *Server, r *infoReport) {
		for _, d := range r.databases() {
			// Add no other field: metrics exporters would ignore the line.
			r.line("db"+strconv.Itoa(d.Index), fmt.Sprintf("keys=%d,expires=%d,avg_ttl=%d", d.Keys, d.Expires, d.MeanTTL))
		}
	}},
}

// executable returns the path of the running program, or "" if the system does not report it.
var executable = sync.OnceValue(func() string {
	path, _ := os.Executable()
	return path
})

// writeReplication writes the Replication section. connected_slaves is the number of peers that
// WAIT can count in database 0. The peers are not listed, because clients would connect to their
// addresses, which do not serve the Redis protocol.
func writeReplication(s *Server, r *infoReport) {
	st := r.snapshot()
	r.line("role", "master")
	r.line("connected_slaves", st.replicas)
	if o := s.host.Replicator; o != nil && o.MinReplicas() > 0 {
		r.line("min_slaves_good_slaves", o.Replicas())
	}
	if st.replication != nil {
		r.line("lateral_primary", st.replication.Primary)
	}
	if st.replication != nil && st.replication.Light != nil {
		r.line("lateral_local_reads", st.replication.Light.LocalReads)
		r.line("lateral_relayed_reads", st.replication.Light.RelayedReads)
		r.line("lateral_cached_keys", st.replication.Light.Keys)
	}
	r.lines(fixedReplicationFields)
}

// A baseline holds the counters at the last CONFIG RESETSTAT, which INFO subtracts. The counters
// themselves keep running, so that clients cannot reset what monitoring systems read.
type baseline struct {
	cache.RespStatus
	requests uint64
	removalCounts
	denials            map[string]int64 // by the kind of the ACL denial
	saves, compactions uint64
}

// removalCounts counts the keys and hash fields that were removed without a client's request.
type removalCounts struct{ expired, evicted, expiredFields uint64 }

// removals returns the totals of all regions, and the number of hashes that have a field with a TTL.
func (s *Server) removals() (all removalCounts, timedHashes int) {
	for _, region := range s.host.Keyspace.Regions() {
		expired, evicted := region.Gone()
		hashes, fields := region.FieldStats()
		all.expired += expired
		all.evicted += evicted
		all.expiredFields += fields
		timedHashes += hashes
	}
	return all, timedHashes
}

// sinceReset subtracts the baseline from a counter that may have been read before the reset.
func sinceReset(counter, atReset uint64) uint64 { return counter - min(counter, atReset) }

// ResetStats implements CONFIG RESETSTAT.
func (s *Server) ResetStats() {
	from := &baseline{RespStatus: *s.stats.Totals(), requests: uint64(s.stats.Requests()), denials: map[string]int64{}}
	from.removalCounts, _ = s.removals()
	for _, kind := range []string{"auth", "command", "key", "channel", "database"} {
		from.denials[kind] = s.host.Users.Denials.Count(kind)
	}
	files := s.localPersistence(takeInfoSnapshot(s))
	from.saves, from.compactions = uint64(files.Count), uint64(files.Compactions)
	s.statsReset.Store(from)
	s.stats.Reset()
}

// A persistenceInfo holds the values of INFO persistence. It is sent to light hosts as JSON.
type persistenceInfo struct {
	admin.Saves

	// These fields describe the host's data files, and are reported as Redis's aof_ fields.
	OnDisk      bool   `json:"on_disk"`
	DiskFailed  bool   `json:"disk_failed"`
	Compactions uint64 `json:"compactions"`
	FileBytes   int64  `json:"file_bytes"`
}

// localPersistence describes this host's backups and data files.
func (s *Server) localPersistence(snapshot *infoSnapshot) persistenceInfo {
	p := persistenceInfo{Saves: s.admin.Saves(snapshot.changes)}
	if files := snapshot.onDisk; files != nil {
		p.OnDisk, p.DiskFailed, p.Compactions, p.FileBytes = snapshot.appendOnly, len(files.Problems) > 0, files.Snapshots, files.Bytes
	}
	return p
}

func (p *persistenceInfo) write(r *infoReport) {
	r.line("rdb_changes_since_last_save", p.UnsavedChanges)
	r.line("rdb_last_save_time", p.LastSave)
	r.line("rdb_bgsave_in_progress", oneIf(p.RunningSeconds >= 0))
	r.line("rdb_last_bgsave_status", okUnless(p.SaveFailed))
	r.line("rdb_last_bgsave_time_sec", p.LastSeconds)
	r.line("rdb_current_bgsave_time_sec", p.RunningSeconds)
	r.line("rdb_saves", sinceReset(uint64(p.Count), r.baseline.saves))
	r.line("aof_enabled", oneIf(p.OnDisk))
	r.line("aof_rewrites", sinceReset(uint64(p.Compactions), r.baseline.compactions))
	r.line("aof_last_write_status", okUnless(p.DiskFailed))
	if p.OnDisk { // as in Redis
		r.line("aof_current_size", p.FileBytes)
	}
	r.line("aof_last_bgrewrite_status", okUnless(p.DiskFailed))
	r.lines(fixedPersistenceFields)
}

func oneIf(condition bool) int {
	if condition {
		return 1
	}
	return 0
}

func okUnless(failed bool) string {
	if failed {
		return "err"
	}
	return "ok"
}

// LastSave returns the reply to LASTSAVE.
func (s *Server) LastSave(ks *keyspace.Session) int64 {
	if s.host.IsLight() {
		return s.currentClusterInfo(ks).Persistence.LastSave
	}
	return s.admin.Saves(0).LastSave
}

// writeTLS writes the TLS section of INFO, with Valkey's fields. The client certificate is the one that
// this host presents to its peers or its tier.
func writeTLS(s *Server, r *infoReport) {
	var forClients cache.TLSStatus
	if s.host.TLS != nil {
		forClients = s.host.TLS.Status()
	}
	var all []cache.TLSStatus
	if s.host.TLSFiles != nil {
		all = s.host.TLSFiles.Status()
	}
	outgoing := slices.DeleteFunc(slices.Clone(all), func(st cache.TLSStatus) bool { return st.Use != cache.TLSForPeers && st.Use != cache.TLSForTier })
	writeExpiry(r, "tls_server_cert", cache.CertificateOwn, forClients)
	writeExpiry(r, "tls_client_cert", cache.CertificateOwn, outgoing...)
	writeExpiry(r, "tls_ca_cert", cache.CertificateAuthority, forClients)
	r.line("lateral_tls_failed_handshakes", forClients.FailedHandshakes)
	for i, st := range all {
		first, _ := firstToExpire("", st)
		r.line(fmt.Sprint("lateral_tls_files_", i), fmt.Sprintf("use=%s,expires_in_seconds=%d,load_error=%d", st.Use, secondsLeft(first), oneIf(st.LoadError != "")))
	}
}

func writeExpiry(r *infoReport, prefix, role string, sets ...cache.TLSStatus) {
	c, found := firstToExpire(role, sets...)
	if !found {
		c.Serial = "none"
	}
	r.line(prefix+"_serial", c.Serial)
	r.line(prefix+"_expires_in_seconds", secondsLeft(c))
}

// firstToExpire considers the certificates with the given role, or all if role is "".
func firstToExpire(role string, sets ...cache.TLSStatus) (first cache.CertificateStatus, found bool) {
	for _, st := range sets {
		for _, c := range st.Certificates {
			if (role == "" || c.Role == role) && (!found || c.NotAfter.Before(first.NotAfter)) {
				first, found = c, true
			}
		}
	}
	return first, found
}

func secondsLeft(c cache.CertificateStatus) int64 { return max(c.NotAfter.Unix()-time.Now().Unix(), 0) }

// The following INFO fields describe parts of Redis that Lateral does not have, such as forks,
// modules and Redis's replication protocol. They have the values of a Redis that does not
// use those parts, because many tools fail if a field is missing.
//
// If Lateral has the thing that a field describes but does not measure it, the field is omitted
// instead, since a zero would be false. TestFieldsAsRedis lists those fields.
var (
	// hz is how often the server's periodic work runs; see resp/housekeeping.go.
	fixedServerFields = infoLines(`redis_git_sha1:00000000 redis_git_dirty:0 gcc_version:0.0.0 hz:1 configured_hz:1 io_threads_active:0`)

	fixedClientsFields = infoLines(`cluster_connections:0`)

	// used_memory has no part that is fixed at startup, and no part that eviction ignores.
	fixedMemoryFields = infoLines(`used_memory_startup:0 mem_not_counted_for_evict:0
		mem_clients_slaves:0 mem_cluster_links:0 mem_allocator:go
		active_defrag_running:0 lazyfree_pending_objects:0 lazyfreed_objects:0`)

	// Tools wait for a rewrite of the append-only file to finish because it blocks BGSAVE. Lateral's
	// compaction of its files blocks nothing, so no rewrite is ever reported as running.
	fixedPersistenceFields = infoLines(`aof_rewrite_in_progress:0 aof_rewrite_scheduled:0
		aof_last_rewrite_time_sec:-1 aof_current_rewrite_time_sec:-1 async_loading:0
		current_cow_peak:0 current_cow_size:0 current_cow_size_age:0 current_fork_perc:0.00
		rdb_last_cow_size:0 aof_last_cow_size:0 module_fork_in_progress:0 module_fork_last_cow_size:0`)

	fixedStatsFields = infoLines(`sync_full:0 sync_partial_ok:0 sync_partial_err:0 latest_fork_usec:0 total_forks:0
		migrate_cached_sockets:0 slave_expires_tracked_keys:0 unexpected_error_replies:0
		active_defrag_hits:0 active_defrag_misses:0 active_defrag_key_hits:0 active_defrag_key_misses:0
		total_active_defrag_time:0 current_active_defrag_time:0
		io_threaded_reads_processed:0 io_threaded_writes_processed:0 client_query_buffer_limit_disconnections:0`)

	fixedReplicationFields = infoLines(`master_failover_state:no-failover master_repl_offset:0 second_repl_offset:-1
		repl_backlog_active:0 repl_backlog_size:0 repl_backlog_first_byte_offset:0 repl_backlog_histlen:0`)

	fixedCPUFields = infoLines(`used_cpu_sys_children:0.000000 used_cpu_user_children:0.000000`)
)

// infoLines converts a list of NAME:VALUE words to lines of INFO.
func infoLines(words string) string { return strings.Join(strings.Fields(words), "\r\n") + "\r\n" }

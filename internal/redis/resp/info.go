// SPDX-License-Identifier: Apache-2.0

package resp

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

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/eviction"
)

// An infoSection is a section of INFO.
type infoSection struct {
	name  string
	write func(s *Server, r *infoReport)
}

var infoSections = []infoSection{
	{"Server", func(s *Server, r *infoReport) {
		up := int64(time.Since(s.started) / time.Second)
		r.line("redis_version", redisVersion)
		r.line("redis_mode", redisModeFor(r.client))
		r.line("lateral_version", s.config.Version)
		r.line("lateral_service", s.config.Service)
		r.line("arch_bits", strconv.IntSize)
		r.line("os", runtime.GOOS+" "+runtime.GOARCH)
		r.line("process_id", os.Getpid())
		r.line("run_id", s.config.Node)
		r.line("tcp_port", s.port.Load())
		r.line("server_time_usec", time.Now().UnixMicro())
		r.line("uptime_in_seconds", up)
		r.line("uptime_in_days", up/86400)
		r.line("redis_build_id", s.config.Version)
		r.line("executable", executable())
		r.line("config_file", s.config.RedisFile)
		r.lines(fixedServerFields)
	}},
	{"TLS", writeTLS},
	{"Clients", func(s *Server, r *infoReport) {
		st := s.totals()
		r.line("connected_clients", connectedClientsFor(r.client, st.Clients))
		r.line("maxclients", st.MaxClients)
		r.line("blocked_clients", s.waiting.Load())
		r.line("tracking_clients", st.Tracking)
		census := r.clientCensus()
		r.line("pubsub_clients", census.subscribers)
		r.line("watching_clients", census.watchers)
		r.line("client_recent_max_input_buffer", census.largestInput)
		r.line("client_recent_max_output_buffer", census.largestOutput)
		r.lines(fixedClientsFields)
	}},
	{"Memory", writeMemory},
	{"Persistence", func(s *Server, r *infoReport) {
		if why := s.loadingReason(); why != nil {
			r.line("loading", 1)
			r.line("lateral_loading_reason", strings.Join(strings.Fields(why.Error()), " "))
		} else {
			r.line("loading", 0)
		}
		r.persistence().write(r)
	}},
	{"Stats", func(s *Server, r *infoReport) {
		from, st := s.baseline(), s.totals()
		r.line("total_connections_received", st.Connections-from.Connections)
		r.line("total_commands_processed", uint64(s.counts.requests())-from.requests)
		r.line("instantaneous_ops_per_sec", s.CommandRate())
		r.line("total_net_input_bytes", st.In-from.In)
		r.line("total_net_output_bytes", st.Out-from.Out)
		r.line("instantaneous_input_kbps", float64(s.rates.in.perSecond.Load())/1024)
		r.line("instantaneous_output_kbps", float64(s.rates.out.perSecond.Load())/1024)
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
		r.line("pubsubshard_channels", s.subscribers.countShardChannels())
		r.line("acl_access_denied_auth", s.users.denials.Count("auth")-from.denials["auth"])
		r.line("acl_access_denied_cmd", s.users.denials.Count("command")-from.denials["command"])
		r.line("acl_access_denied_key", s.users.denials.Count("key")-from.denials["key"])
		r.line("acl_access_denied_channel", s.users.denials.Count("channel")-from.denials["channel"])
		r.line("acl_access_denied_db", s.users.denials.Count("database")-from.denials["database"])
		r.line("total_error_replies", total(s.errorsSinceReset()))
		r.line("client_output_buffer_limit_disconnections", st.Slow-from.Slow)
		r.line("protocol_errors", st.Protocol-from.Protocol)
		r.line("lateral_requests_over_limits", st.Over-from.Over)
		r.line("tracking_total_keys", st.TrackedKeys)
		r.line("tracking_total_items", st.TrackedPairs)
		r.line("tracking_total_prefixes", s.tracking.countPrefixes())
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
	{"Commandstats", writeCommandStats},
	{"Errorstats", func(s *Server, r *infoReport) {
		counts := s.errorsSinceReset()
		for _, code := range slices.Sorted(maps.Keys(counts)) {
			r.line("errorstat_"+code, fmt.Sprint("count=", counts[code]))
		}
	}},
	{"Latencystats", writeLatencyStats},
	{"Cluster", func(s *Server, r *infoReport) {
		enabled := 0
		if s.config.ClusterEnabled || (r.client != nil && r.client.onClusterPort) {
			enabled = 1
		}
		r.line("cluster_enabled", enabled)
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

// eachUsedDatabase calls report for each database that has keys, in the order of their numbers.
func (s *Server) eachUsedDatabase(report func(d *keyspace.Database, keys int)) {
	s.space.OpenUsed()
	databases := s.space.Databases()
	for _, index := range slices.Sorted(maps.Keys(databases)) {
		if keys := databases[index].Len(); keys > 0 {
			report(databases[index], keys)
		}
	}
}

func (s *Server) nodeStatus() *cache.Status {
	if s.config.Status == nil {
		return &cache.Status{}
	}
	return new(s.config.Status())
}

// writeReplication writes the Replication section. connected_slaves is the number of peers that
// WAIT can count in database 0. The peers are not listed, because clients would connect to their
// addresses, which do not serve the Redis protocol.
func writeReplication(s *Server, r *infoReport) {
	st := r.snapshot()
	r.line("role", "master")
	r.line("connected_slaves", st.replicas)
	if o := s.config.Replicator; o != nil && o.MinReplicas() > 0 {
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

func writeCommandStats(s *Server, r *infoReport) {
	from := s.baseline()
	for _, cmd := range s.table.All() {
		name, stats := strings.ToLower(cmd.Name), s.counts.commands[cmd]
		requests := stats.requests.Load() - int64(from.Commands[name]) + stats.indirect.Load()
		if requests <= 0 {
			continue
		}
		rejected := stats.rejected.Load()
		calls := max(requests-rejected, 0)
		micros := float64(stats.nanos.Load()) / 1000
		r.line("cmdstat_"+name, fmt.Sprintf("calls=%d,usec=%.0f,usec_per_call=%.2f,rejected_calls=%d,failed_calls=%d",
			calls, micros, micros/float64(max(calls, 1)), rejected, stats.failed.Load()))
	}
}

func writeLatencyStats(s *Server, r *infoReport) {
	for _, cmd := range s.table.All() {
		stats := s.counts.commands[cmd]
		if stats.times.Load() == nil {
			continue
		}
		h := stats.histogram()
		micros := func(percent float64) float64 { return float64(h.percentile(percent)) / 1000 }
		r.line("latency_percentiles_usec_"+strings.ToLower(cmd.Name),
			fmt.Sprintf("p50=%.3f,p99=%.3f,p99.9=%.3f", micros(50), micros(99), micros(99.9)))
	}
}

func writeMemory(s *Server, r *infoReport) {
	heap, st := readHeap(), r.memoryStatus()
	used, peak := s.usedMemory(&st, heap.objects)
	dataset := uint64(st.Data + st.Tombstones)
	r.size("used_memory", used)
	r.size("used_memory_rss", heap.resident)
	r.size("used_memory_peak", peak)
	r.line("used_memory_peak_perc", percentage(used, peak))
	r.line("used_memory_overhead", used-min(dataset, used))
	r.line("used_memory_dataset", dataset)
	r.line("used_memory_dataset_perc", percentage(min(dataset, used), used))
	r.size("total_system_memory", uint64(s.config.SystemMemory))
	writeScriptMemory(&s.scripts, r)
	writeLibraryMemory(s.libraries.Current(), r)
	r.size("maxmemory", uint64(st.Limit))
	r.line("maxmemory_policy", s.evictionPolicy(&st))
	heap.writeFragmentation(r)
	r.line("mem_clients_normal", s.budget.used.Load())
	r.line("mem_replication_backlog", st.Log)
	r.line("mem_total_replication_buffers", st.Log)
	r.lines(fixedMemoryFields)
	r.line("lateral_dataset_limit", st.DataLimit)
	r.line("lateral_memory_state", memoryState(&st))
	databases := s.space.Databases()
	for _, index := range slices.Sorted(maps.Keys(databases)) {
		if bytes, ok := databases[index].Base.CountedBytes(); ok {
			r.line("lateral_used_memory_db"+strconv.Itoa(index), bytes)
		}
	}
	s.writeDatabasePolicies(r, s.evictionPolicy(&st))
}

// evictionPolicy returns the maxmemory-policy to report. The value matters to clients: Symfony's
// tag-aware cache refuses to work with an allkeys policy, and Sidekiq and BullMQ warn about any policy
// that evicts.
func (s *Server) evictionPolicy(m *cache.MemoryStatus) string {
	if chosen, ok := s.evictionSettings()[eviction.PolicyName]; ok {
		return chosen.Value
	}
	// A key that a light host evicts remains in the cluster, so report the cluster's default.
	if m.Limit == 0 || s.isLight() {
		return eviction.NoEviction.String()
	}
	return m.Policy
}

func memoryState(m *cache.MemoryStatus) string {
	switch {
	case m.Refusing:
		return "refusing"
	case m.Full:
		return "evicting"
	}
	return "ok"
}

func total(counts map[string]uint64) (n uint64) {
	for _, v := range counts {
		n += v
	}
	return n
}

// An infoReport builds the reply to one INFO command.
type infoReport struct {
	server *Server
	client *client // nil for a command that another host has forwarded
	text   []byte
	taken  *infoSnapshot // the expensive fields; nil until a section needs them
	// cluster is set on a light host, if the request includes a section that describes the cluster.
	cluster *clusterInfo
}

func (r *infoReport) snapshot() *infoSnapshot {
	if r.taken == nil {
		r.taken = takeInfoSnapshot(r.server)
	}
	return r.taken
}

// clientCensus returns the totals over all clients, from the snapshot if the report has one.
func (r *infoReport) clientCensus() clientCensus {
	if r.taken != nil {
		return r.taken.clients
	}
	return r.server.takeClientCensus()
}

func (r *infoReport) persistence() *persistenceInfo {
	if r.cluster != nil {
		return &r.cluster.Persistence
	}
	return new(r.server.localPersistence(r.snapshot()))
}

func (r *infoReport) databases() []databaseInfo {
	if r.cluster != nil {
		return r.cluster.Databases
	}
	local := r.server.localDatabases(r.snapshot())
	// A replica that is loading or syncing answers from the primary, and may not have a database's
	// keys yet. List every database, so that a migration tool skips none.
	if r.server.relays() {
		return r.server.translateDatabases(local, false)
	}
	return local
}

// lines appends text that consists of complete lines.
func (r *infoReport) lines(text string) { r.text = append(r.text, text...) }

// size appends two lines: a number of bytes, and the same size for people, as NAME_human.
func (r *infoReport) size(name string, bytes uint64) {
	r.line(name, bytes)
	r.text = append(append(r.text, name...), "_human:"...)
	if bytes == 0 {
		r.lines("0B\r\n")
		return
	}
	r.text = append(appendHundredths(r.text, float64(bytes)/(1<<20)), "M\r\n"...)
}

// appendHundredths appends a number that is not negative, with two decimal places. It is several
// times faster than strconv.AppendFloat with a fixed precision.
func appendHundredths(b []byte, value float64) []byte {
	n := uint64(value*100 + 0.5)
	return append(strconv.AppendUint(b, n/100, 10), '.', byte('0'+n/10%10), byte('0'+n%10))
}

// line appends a name:value line. It formats common types itself, because package fmt would take
// most of the time of an INFO.
func (r *infoReport) line(name string, value any) {
	b := append(append(r.text, name...), ':')
	switch v := value.(type) {
	case string:
		b = append(b, v...)
	case int:
		b = strconv.AppendInt(b, int64(v), 10)
	case int64:
		b = strconv.AppendInt(b, v, 10)
	case uint64:
		b = strconv.AppendUint(b, v, 10)
	case float64:
		b = appendHundredths(b, v)
	case percent:
		b = append(appendHundredths(b, float64(v)), '%')
	default:
		b = fmt.Append(b, v)
	}
	r.text = append(b, "\r\n"...)
}

func runInfo(runner *command.Runner, w *wire.Writer, args [][]byte) error {
	const usualSize = 8 << 10
	s := serverOf(runner)
	cluster, err := s.clusterInfoFor(runner.Session, args[1:])
	if err != nil {
		return err
	}
	r := &infoReport{server: s, client: localClientOf(runner), text: borrow.Take(usualSize), cluster: cluster}
	if len(args) == 1 {
		r.taken = s.infoCache.recent(s)
	}
	for _, section := range infoSections {
		if !selectsSection(args[1:], section.name) {
			continue
		}
		if len(r.text) > 0 {
			r.text = append(r.text, "\r\n"...)
		}
		r.lines("# " + section.name + "\r\n")
		section.write(s, r)
	}
	w.Verbatim(string(r.text))
	borrow.Return(r.text)
	return nil
}

// selectsSection reports whether INFO with the given arguments includes a section.
func selectsSection(names [][]byte, section string) bool {
	byDefault := section != "Commandstats" && section != "Latencystats" && section != "TLS" // as in Redis and Valkey
	if len(names) == 0 {
		return byDefault
	}
	return slices.ContainsFunc(names, func(name []byte) bool {
		if wire.IsWord(name, "default") {
			return byDefault
		}
		return wire.IsWord(name, "all") || wire.IsWord(name, "everything") || wire.IsWord(name, section)
	})
}

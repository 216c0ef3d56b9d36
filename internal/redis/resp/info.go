// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"fmt"
	"maps"
	"os"
	"runtime"
	"runtime/metrics"
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/cache"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/eviction"
)

// An infoSection is a section of INFO.
type infoSection struct {
	name  string
	write func(s *Server, line func(name string, value any))
}

var infoSections = []infoSection{
	{"Server", func(s *Server, line func(string, any)) {
		up := int64(time.Since(s.started) / time.Second)
		line("redis_version", redisVersion)
		line("redis_mode", "standalone")
		line("lateral_version", s.config.Version)
		line("lateral_service", s.config.Service)
		line("arch_bits", strconv.IntSize)
		line("os", runtime.GOOS+" "+runtime.GOARCH)
		line("process_id", os.Getpid())
		line("run_id", s.config.Node)
		line("tcp_port", s.port.Load())
		line("server_time_usec", time.Now().UnixMicro())
		line("uptime_in_seconds", up)
		line("uptime_in_days", up/86400)
	}},
	{"Clients", func(s *Server, line func(string, any)) {
		st := s.statusSinceReset()
		line("connected_clients", st.Clients)
		line("maxclients", st.MaxClients)
		blocked := 0
		for _, c := range s.allClients() {
			if c.waiting.Load() {
				blocked++
			}
		}
		line("blocked_clients", blocked)
		line("tracking_clients", st.Tracking)
	}},
	{"Memory", writeMemory},
	{"Persistence", func(s *Server, line func(string, any)) {
		if why := s.whyLoading(); why != nil {
			line("loading", 1)
			line("lateral_loading_reason", strings.Join(strings.Fields(why.Error()), " "))
		} else {
			line("loading", 0)
		}
		s.saver.describe(line)
		writeLogOnDisk(s.nodeStatus().OnDisk(), line)
	}},
	{"Stats", func(s *Server, line func(string, any)) {
		st := s.statusSinceReset()
		line("total_connections_received", st.Connections)
		line("total_commands_processed", total(st.Commands))
		line("instantaneous_ops_per_sec", s.CommandRate())
		line("total_net_input_bytes", st.In)
		line("total_net_output_bytes", st.Out)
		line("instantaneous_input_kbps", fmt.Sprintf("%.2f", float64(s.rates.in.perSecond.Load())/1024))
		line("instantaneous_output_kbps", fmt.Sprintf("%.2f", float64(s.rates.out.perSecond.Load())/1024))
		line("rejected_connections", st.Refused)
		var expired, evicted, expiredFields uint64
		timedHashes := 0
		for _, r := range s.space.Regions() {
			e, o := r.Gone()
			expired, evicted = expired+e, evicted+o
			hashes, fields := r.FieldStats()
			timedHashes, expiredFields = timedHashes+hashes, expiredFields+fields
		}
		line("lateral_subexpiry", timedHashes)
		line("expired_subkeys", expiredFields)
		line("expired_keys", expired)
		line("evicted_keys", evicted)
		line("keyspace_hits", st.Hits)
		line("keyspace_misses", st.Misses)
		line("pubsub_channels", st.Channels)
		line("pubsub_patterns", st.Patterns)
		line("acl_access_denied_auth", s.users.denials.Count("auth"))
		line("acl_access_denied_cmd", s.users.denials.Count("command"))
		line("acl_access_denied_key", s.users.denials.Count("key"))
		line("acl_access_denied_channel", s.users.denials.Count("channel"))
		line("total_error_replies", total(st.Errors))
		line("client_output_buffer_limit_disconnections", st.Slow)
		line("protocol_errors", st.Protocol)
		line("lateral_requests_over_limits", st.Over)
		line("tracking_total_keys", st.TrackedKeys)
		line("tracking_total_items", st.TrackedPairs)
		line("tracking_total_prefixes", s.tracking.countPrefixes())
		s.eachUsedDatabase(func(d *keyspace.Database, _ int) {
			_, evicted := d.Base.Gone()
			line(fmt.Sprint("lateral_database_", d.Index), fmt.Sprintf("region=%s,mode=%s,evicted=%d", d.Base.Name(), d.Base.Mode(), evicted))
		})
	}},
	{"Replication", writeReplication},
	{"CPU", func(_ *Server, line func(string, any)) {
		if system, user, known := cpuTime(); known {
			line("used_cpu_sys", fmt.Sprintf("%.6f", system.Seconds()))
			line("used_cpu_user", fmt.Sprintf("%.6f", user.Seconds()))
		}
	}},
	{"Modules", func(*Server, func(string, any)) {}},
	{"Commandstats", writeCommandStats},
	{"Errorstats", func(s *Server, line func(string, any)) {
		eachNonZero(s.statusSinceReset().Errors, func(code string, n uint64) { line("errorstat_"+code, fmt.Sprint("count=", n)) })
	}},
	{"Latencystats", writeLatencyStats},
	{"Cluster", func(s *Server, line func(string, any)) { line("cluster_enabled", 0) }},
	{"Keyspace", func(s *Server, line func(string, any)) {
		s.eachUsedDatabase(func(d *keyspace.Database, keys int) {
			// Exporters drop a line that has other fields than these.
			line(fmt.Sprint("db", d.Index), fmt.Sprintf("keys=%d,expires=%d,avg_ttl=%d", keys, min(d.Expiring(), keys), s.meanLifetime(d)))
		})
	}},
}

// eachUsedDatabase reports the databases that have keys, in order.
func (s *Server) eachUsedDatabase(report func(d *keyspace.Database, keys int)) {
	s.space.OpenUsed()
	databases := s.space.Databases()
	for _, index := range slices.Sorted(maps.Keys(databases)) {
		if keys := databases[index].Len(); keys > 0 {
			report(databases[index], keys)
		}
	}
}

// meanLifetime estimates how many ms the keys of a database that expire have left.
func (s *Server) meanLifetime(d *keyspace.Database) int64 {
	var millis, keys float64
	for _, r := range d.Regions {
		n := float64(r.Expiring())
		if n == 0 || s.config.MeanLifetime == nil {
			continue
		}
		if mean := s.config.MeanLifetime(r.Name()); mean > 0 {
			millis += n * float64(mean.Milliseconds())
			keys += n
		}
	}
	return int64(millis / max(keys, 1))
}

func (s *Server) nodeStatus() *cache.Status {
	if s.config.Status == nil {
		return &cache.Status{}
	}
	return new(s.config.Status())
}

// writeLogOnDisk reports persistence under the names of Redis's append-only file. p may be nil.
func writeLogOnDisk(p *cache.PersistenceStatus, line func(string, any)) {
	if p == nil {
		line("aof_enabled", 0)
		line("aof_last_write_status", "ok")
		return
	}
	status := "ok"
	if len(p.Problems) > 0 {
		status = "err"
	}
	line("aof_enabled", 1)
	line("aof_rewrites", p.Snapshots)
	line("aof_last_write_status", status)
	line("aof_current_size", p.Bytes)
}

// writeReplication counts the peers that WAIT can count in database 0. It does not list them, since
// clients would connect to their addresses, at which no Redis protocol is served.
func writeReplication(s *Server, line func(string, any)) {
	st, region := s.nodeStatus(), s.space.Database(0).Base.Name()
	peers := map[string]bool{}
	for _, e := range st.Endpoints {
		for _, l := range e.Links {
			if l.Protocol == "mesh" && slices.Contains(l.Regions, region) {
				peers[l.PeerID] = true
			}
		}
	}
	replicas := len(peers)
	if st.Order != nil && len(st.Order.LightHosts) > 0 { // they are linked, and no copies
		replicas = s.config.Order.Replicas()
	}
	line("role", "master")
	line("connected_slaves", replicas)
	if o := s.config.Order; o != nil && o.MinReplicas() > 0 {
		line("min_slaves_good_slaves", o.Replicas())
	}
	if st.Order != nil {
		line("lateral_primary", st.Order.Primary)
	}
	if st.Order != nil && st.Order.Light != nil {
		line("lateral_local_reads", st.Order.Light.LocalReads)
		line("lateral_relayed_reads", st.Order.Light.RelayedReads)
	}
}

func writeCommandStats(s *Server, line func(string, any)) {
	requests := s.statusSinceReset().Commands
	for _, cmd := range s.table.All() {
		name, stats := strings.ToLower(cmd.Name), s.counts.commands[cmd]
		if requests[name] == 0 {
			continue
		}
		rejected := stats.rejected.Load()
		calls := max(int64(requests[name])-rejected, 0)
		micros := float64(stats.nanos.Load()) / 1000
		line("cmdstat_"+name, fmt.Sprintf("calls=%d,usec=%.0f,usec_per_call=%.2f,rejected_calls=%d,failed_calls=%d",
			calls, micros, micros/float64(max(calls, 1)), rejected, stats.failed.Load()))
	}
}

func writeLatencyStats(s *Server, line func(string, any)) {
	for _, cmd := range s.table.All() {
		stats := s.counts.commands[cmd]
		if stats.times.Load() == nil {
			continue
		}
		h := stats.histogram()
		micros := func(percent float64) float64 { return float64(h.percentile(percent)) / 1000 }
		line("latency_percentiles_usec_"+strings.ToLower(cmd.Name),
			fmt.Sprintf("p50=%.3f,p99=%.3f,p99.9=%.3f", micros(50), micros(99), micros(99.9)))
	}
}

// readHeap does not stop the world as runtime.ReadMemStats does: WordPress sends INFO with every page. largest is the
// runtime's estimate of the largest heap so far.
func readHeap() (used, resident, largest uint64) {
	samples := []metrics.Sample{
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/unused:bytes"}, {Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/released:bytes"}, {Name: "/memory/classes/total:bytes"},
	}
	metrics.Read(samples)
	n := func(i int) uint64 { return samples[i].Value.Uint64() }
	return n(0), n(4) - n(3), n(0) + n(1) + n(2) + n(3)
}

// usedMemory returns the part of maxmemory that is taken: the keys, each with its share of all that the process needs
// beside them. So it reaches maxmemory when evictions or refusals begin, which alerts for Redis rely on. Without a
// limit it is the heap.
func (s *Server) usedMemory(st *cache.MemoryStatus, heap uint64) uint64 {
	if st.DataLimit == 0 {
		return heap
	}
	counted := max(st.Used(), s.space.Budget().Used(), 1) // the budget also counts what light hosts have been granted
	return uint64(float64(counted) * float64(st.Limit) / float64(st.DataLimit))
}

func writeMemory(s *Server, line func(string, any)) {
	heap, resident, largest := readHeap()
	st := s.memoryStatus()
	used := s.usedMemory(&st, heap)
	largest = max(largest, used, s.peakMemory.Load())
	s.peakMemory.Store(largest)
	line("used_memory", used)
	line("used_memory_human", megabytes(used))
	line("used_memory_rss", resident)
	line("used_memory_rss_human", megabytes(resident))
	line("used_memory_peak", largest)
	line("used_memory_peak_human", megabytes(largest))
	line("used_memory_dataset", st.Data+st.Tombstones)
	line("number_of_cached_scripts", s.scripts.Len())
	line("maxmemory", st.Limit)
	if st.Limit == 0 {
		line("maxmemory_human", "0B")
	} else {
		line("maxmemory_human", megabytes(uint64(st.Limit)))
	}
	line("maxmemory_policy", s.evictionPolicy(&st))
	line("mem_fragmentation_ratio", fmt.Sprintf("%.2f", float64(resident)/float64(heap)))
	line("mem_clients_normal", s.budget.used.Load())
	line("mem_replication_backlog", st.Log)
	line("lateral_dataset_limit", st.DataLimit)
	line("lateral_memory_state", memoryState(&st))
	databases := s.space.Databases()
	for _, index := range slices.Sorted(maps.Keys(databases)) {
		if bytes, ok := databases[index].Base.Counted(); ok {
			line("lateral_used_memory_db"+strconv.Itoa(index), bytes)
		}
	}
}

// evictionPolicy is what happens at maxmemory. Symfony's tag-aware cache refuses to work with an allkeys
// policy; Sidekiq and BullMQ only warn of a volatile one.
func (s *Server) evictionPolicy(m *cache.MemoryStatus) string {
	if chosen, ok := s.evictionSettings()[eviction.PolicyName]; ok {
		return chosen.Value
	}
	if m.Limit == 0 {
		return "noeviction"
	}
	if s.isLight() { // what it evicts stays in the cluster
		return eviction.Policy{}.String()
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

func megabytes(n uint64) string { return fmt.Sprintf("%.2fM", float64(n)/(1<<20)) }

func total(counts map[string]uint64) (n uint64) {
	for _, v := range counts {
		n += v
	}
	return n
}

// eachNonZero reports counters in the order of their names.
func eachNonZero(counts map[string]uint64, report func(name string, n uint64)) {
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		if n := counts[name]; n > 0 {
			report(name, n)
		}
	}
}

func runInfo(s *Server, w *wire.Writer, args [][]byte) error {
	var b strings.Builder
	for _, section := range infoSections {
		if !section.selectedBy(args[1:]) {
			continue
		}
		if b.Len() > 0 {
			b.WriteString("\r\n")
		}
		fmt.Fprintf(&b, "# %s\r\n", section.name)
		section.write(s, func(name string, value any) { fmt.Fprintf(&b, "%s:%v\r\n", name, value) })
	}
	w.Verbatim(b.String())
	return nil
}

func (section *infoSection) selectedBy(names [][]byte) bool {
	byDefault := section.name != "Commandstats" && section.name != "Latencystats" // as in Redis
	if len(names) == 0 {
		return byDefault
	}
	return slices.ContainsFunc(names, func(name []byte) bool {
		if wire.IsWord(name, "default") {
			return byDefault
		}
		return wire.IsWord(name, "all") || wire.IsWord(name, "everything") || wire.IsWord(name, section.name)
	})
}

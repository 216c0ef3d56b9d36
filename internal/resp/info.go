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
	"time"

	"lateral/cache"
	"lateral/internal/resp/wire"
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
		line("rdb_bgsave_in_progress", 0)
		line("aof_enabled", 0)
	}},
	{"Stats", func(s *Server, line func(string, any)) {
		st := s.statusSinceReset()
		line("total_connections_received", st.Connections)
		line("total_commands_processed", total(st.Commands))
		line("total_net_input_bytes", st.In)
		line("total_net_output_bytes", st.Out)
		line("rejected_connections", st.Refused)
		var expired, evicted uint64
		for _, r := range s.space.Regions() {
			e, o := r.Gone()
			expired, evicted = expired+e, evicted+o
		}
		line("expired_keys", expired)
		line("evicted_keys", evicted)
		line("keyspace_hits", st.Hits)
		line("keyspace_misses", st.Misses)
		line("pubsub_channels", st.Channels)
		line("pubsub_patterns", st.Patterns)
		line("total_error_replies", total(st.Errors))
		line("client_output_buffer_limit_disconnections", st.Slow)
		line("protocol_errors", st.Protocol)
		line("lateral_requests_over_limits", st.Over)
		line("tracking_total_keys", st.TrackedKeys)
		line("tracking_total_items", st.TrackedPairs)
		line("tracking_total_prefixes", s.tracking.countPrefixes())
	}},
	{"Replication", func(s *Server, line func(string, any)) {
		line("role", "master")
		line("connected_slaves", 0)
	}},
	{"Commandstats", func(s *Server, line func(string, any)) {
		eachNonZero(s.statusSinceReset().Commands, func(name string, n uint64) { line("cmdstat_"+name, fmt.Sprint("calls=", n)) })
	}},
	{"Errorstats", func(s *Server, line func(string, any)) {
		eachNonZero(s.statusSinceReset().Errors, func(code string, n uint64) { line("errorstat_"+code, fmt.Sprint("count=", n)) })
	}},
	{"Cluster", func(s *Server, line func(string, any)) { line("cluster_enabled", 0) }},
	{"Keyspace", func(s *Server, line func(string, any)) {
		s.space.OpenUsed()
		databases := s.space.Databases()
		for _, index := range slices.Sorted(maps.Keys(databases)) {
			d := databases[index]
			n := d.Len()
			if n > 0 {
				_, evicted := d.Base.Gone() // evicted because the region was full
				keys := fmt.Sprintf("keys=%d,expires=%d,avg_ttl=0", n, min(d.Expiring(), n))
				line(fmt.Sprintf("db%d", d.Index), fmt.Sprintf("%s,region=%s,evicted=%d", keys, d.Base.Name(), evicted))
			}
		}
	}},
}

func writeMemory(s *Server, line func(string, any)) {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	st := s.memoryStatus()
	line("used_memory", m.HeapAlloc)
	line("used_memory_human", megabytes(m.HeapAlloc))
	line("used_memory_rss", m.Sys-m.HeapReleased)
	line("used_memory_peak", m.HeapSys) // the runtime's estimate of the largest heap so far
	line("used_memory_peak_human", megabytes(m.HeapSys))
	line("used_memory_dataset", st.Used())
	line("number_of_cached_scripts", s.scripts.Len())
	line("maxmemory", st.Limit)
	if st.Limit == 0 {
		line("maxmemory_human", "0B")
	} else {
		line("maxmemory_human", megabytes(uint64(st.Limit)))
	}
	line("maxmemory_policy", evictionPolicy(&st))
	line("mem_clients_normal", s.budget.used.Load())
	line("mem_replication_backlog", st.Log)
	line("lateral_dataset_limit", st.DataLimit)
	line("lateral_memory_state", memoryState(&st))
}

// evictionPolicy is what happens at maxmemory. Symfony's tag-aware cache refuses to work with an allkeys
// policy; Sidekiq and BullMQ only warn of a volatile one.
func evictionPolicy(m *cache.MemoryStatus) string {
	if m.Limit == 0 {
		return "noeviction"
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

func runInfo(c *client, args [][]byte) error {
	var b strings.Builder
	for _, section := range infoSections {
		if !section.selectedBy(args[1:]) {
			continue
		}
		if b.Len() > 0 {
			b.WriteString("\r\n")
		}
		fmt.Fprintf(&b, "# %s\r\n", section.name)
		section.write(c.server, func(name string, value any) { fmt.Fprintf(&b, "%s:%v\r\n", name, value) })
	}
	c.out.Verbatim(b.String())
	return nil
}

func (section *infoSection) selectedBy(names [][]byte) bool {
	byDefault := section.name != "Commandstats" // as in Redis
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

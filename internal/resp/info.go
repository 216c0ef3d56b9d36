// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"lateral/cache"
)

// Status returns counters and current values. It may be called concurrently, whether or not
// Run is running.
func (f *Front) Status() *cache.RespStatus {
	n := &f.count
	count := func(v *atomic.Int64) uint64 { return uint64(v.Load()) }
	st := &cache.RespStatus{MaxClients: f.options.clients(f.c.MaxClients),
		Connections: count(&n.connections), Refused: count(&n.refused), Slow: count(&n.slow), Protocol: count(&n.protocol), Over: count(&n.over),
		Hits: count(&n.hits), Misses: count(&n.misses), In: count(&n.in), Out: count(&n.out),
		Commands: make(map[string]uint64, len(n.commands)), Errors: make(map[string]uint64, len(n.errors))}
	for cmd, v := range n.commands {
		name := unknownCommand
		if cmd != nil {
			name = strings.ToLower(cmd.name)
		}
		st.Commands[name] = count(v)
	}
	for code, v := range n.errors {
		st.Errors[code] = count(v)
	}
	f.mu.Lock()
	st.Clients = len(f.clients)
	f.mu.Unlock()
	f.tracking.mu.Lock()
	st.Tracking, st.TrackedKeys, st.TrackedPairs = len(f.tracking.modes), len(f.tracking.keys), f.tracking.pairs
	f.tracking.mu.Unlock()
	f.subs.mu.RLock()
	st.Channels, st.Patterns = len(f.subs.names[byChannel]), len(f.subs.names[byPattern])
	f.subs.mu.RUnlock()
	return st
}

// told is Status as INFO reports it: since CONFIG RESETSTAT. Clients cannot reset what
// monitoring reads.
func (f *Front) told() *cache.RespStatus {
	st, from := f.Status(), f.reset.Load()
	if from == nil {
		return st
	}
	for _, v := range []struct {
		now  *uint64
		then uint64
	}{{&st.Connections, from.Connections}, {&st.Refused, from.Refused}, {&st.Slow, from.Slow}, {&st.Protocol, from.Protocol}, {&st.Over, from.Over},
		{&st.Hits, from.Hits}, {&st.Misses, from.Misses}, {&st.In, from.In}, {&st.Out, from.Out}} {
		*v.now -= v.then
	}
	for name, n := range from.Commands {
		st.Commands[name] -= n
	}
	for code, n := range from.Errors {
		st.Errors[code] -= n
	}
	return st
}

// infoSections are the sections of INFO, by name.
var infoSections = []struct {
	name string
	tell func(f *Front, line func(name string, value any))
}{
	{"Server", func(f *Front, line func(string, any)) {
		up := int64(time.Since(f.started) / time.Second)
		line("redis_version", redisVersion)
		line("redis_mode", "standalone")
		line("lateral_version", f.c.Version)
		line("lateral_service", f.c.Service)
		line("arch_bits", strconv.IntSize)
		line("os", runtime.GOOS+" "+runtime.GOARCH)
		line("process_id", os.Getpid())
		line("run_id", f.c.Node)
		line("server_time_usec", time.Now().UnixMicro())
		line("uptime_in_seconds", up)
		line("uptime_in_days", up/86400)
	}},
	{"Clients", func(f *Front, line func(string, any)) {
		st := f.told()
		line("connected_clients", st.Clients)
		line("maxclients", st.MaxClients)
		blocked := 0
		for _, c := range f.all() {
			if c.waits.Load() {
				blocked++
			}
		}
		line("blocked_clients", blocked)
		line("tracking_clients", st.Tracking)
	}},
	{"Memory", func(f *Front, line func(string, any)) {
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		line("used_memory", m.HeapAlloc)
		line("used_memory_human", megabytes(m.HeapAlloc))
		line("used_memory_rss", m.Sys)
		line("used_memory_peak", m.HeapSys) // the runtime's estimate of the largest heap so far
		line("used_memory_peak_human", megabytes(m.HeapSys))
		line("number_of_cached_scripts", f.scripts.len())
		line("maxmemory", 0)
		line("maxmemory_human", "0B")
		line("maxmemory_policy", "noeviction")
	}},
	{"Persistence", func(f *Front, line func(string, any)) {
		if why := f.whyLoading(); why != nil {
			line("loading", 1)
			line("lateral_loading_reason", strings.Join(strings.Fields(why.Error()), " "))
		} else {
			line("loading", 0)
		}
		line("rdb_bgsave_in_progress", 0)
		line("aof_enabled", 0)
	}},
	{"Stats", func(f *Front, line func(string, any)) {
		st := f.told()
		line("total_connections_received", st.Connections)
		line("total_commands_processed", total(st.Commands))
		line("total_net_input_bytes", st.In)
		line("total_net_output_bytes", st.Out)
		line("rejected_connections", st.Refused)
		var expired, evicted uint64
		for _, r := range f.regions() {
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
		line("tracking_total_prefixes", f.tracking.prefixes())
	}},
	{"Replication", func(f *Front, line func(string, any)) {
		line("role", "master")
		line("connected_slaves", 0)
	}},
	{"Commandstats", func(f *Front, line func(string, any)) {
		tellEach(f.told().Commands, func(name string, n uint64) { line("cmdstat_"+name, fmt.Sprint("calls=", n)) })
	}},
	{"Errorstats", func(f *Front, line func(string, any)) {
		tellEach(f.told().Errors, func(code string, n uint64) { line("errorstat_"+code, fmt.Sprint("count=", n)) })
	}},
	{"Cluster", func(f *Front, line func(string, any)) { line("cluster_enabled", 0) }},
	{"Keyspace", func(f *Front, line func(string, any)) {
		f.openUsed()
		var all []*database
		for _, d := range f.databases() {
			all = append(all, d)
		}
		slices.SortFunc(all, func(a, b *database) int { return cmp.Compare(a.index, b.index) })
		for _, d := range all {
			n := 0
			for _, r := range d.regions {
				n += r.Len()
			}
			if n > 0 {
				_, evicted := d.base.Gone() // evicted because the region was full
				line(fmt.Sprintf("db%d", d.index), fmt.Sprintf("keys=%d,expires=0,avg_ttl=0,region=%s,evicted=%d", n, d.base.Name(), evicted))
			}
		}
	}},
}

func megabytes(n uint64) string { return fmt.Sprintf("%.2fM", float64(n)/(1<<20)) }

func total(counts map[string]uint64) (n uint64) {
	for _, v := range counts {
		n += v
	}
	return n
}

// tellEach reports counters in the order of their names.
func tellEach(counts map[string]uint64, tell func(name string, n uint64)) {
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		if n := counts[name]; n > 0 {
			tell(name, n)
		}
	}
}

func (c *client) runInfo(args [][]byte) {
	var b strings.Builder
	for _, s := range infoSections {
		rare := s.name == "Commandstats" // only if asked for, as in Redis
		all := len(args) == 1 && !rare
		for _, a := range args[1:] {
			all = all || isWord(a, "all") || isWord(a, "default") && !rare || isWord(a, "everything") || isWord(a, strings.ToLower(s.name))
		}
		if !all {
			continue
		}
		if b.Len() > 0 {
			b.WriteString("\r\n")
		}
		fmt.Fprintf(&b, "# %s\r\n", s.name)
		s.tell(c.f, func(name string, value any) { fmt.Fprintf(&b, "%s:%v\r\n", name, value) })
	}
	c.out.Verbatim(b.String())
}

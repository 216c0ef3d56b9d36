// SPDX-License-Identifier: Apache-2.0

package resp

import "strings"

// The INFO fields in this file describe parts of Redis that Lateral does not have, such as forks,
// modules and Redis's replication protocol. They have the values of a Redis that does not
// use those parts, because many tools fail if a field is missing.
//
// If Lateral has the thing that a field describes but does not measure it, the field is omitted
// instead, since a zero would be false. TestFieldsAsRedis lists those fields.
var (
	// hz is how often the server's periodic work runs; see housekeeper.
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

// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"lateral/internal/redis/resp"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/redistest"
	"lateral/internal/testutil/respconn"
)

// omittedFields lists the fields of Redis 7.4's INFO that Lateral deliberately omits. CLIENT INFO and
// CLIENT LIST omit none. A final * matches any suffix.
var omittedFields = []struct{ names, why string }{
	{"monotonic_clock multiplexing_api atomicvar_api lru_clock allocator_muzzy mem_overhead_db_hashtable_rehashing",
		"They describe internals of Redis's C code."},
	{"eventloop_* instantaneous_eventloop_* used_cpu_sys_main_thread used_cpu_user_main_thread",
		"Lateral has no single main thread."},
	{"process_supervised listener*",
		"`systemctl status` and `lateral ports` show this."},
	{"master_replid master_replid2",
		"A Redis replica cannot sync from Lateral."},
	{"total_net_repl_* instantaneous_input_repl_kbps instantaneous_output_repl_kbps",
		"The [metrics](metrics.md) report the traffic between hosts."},
	{"clients_in_timeout_table total_blocking_keys total_blocking_keys_on_nokey total_watched_keys",
		"Blocked commands wait on the primary, and each client has its own list of watched keys. Use `blocked_clients` and `watching_clients`."},
	{"mem_aof_buffer aof_base_size aof_buffer_length aof_pending_* aof_delayed_fsync aof_rewrites_consecutive_failures",
		"Lateral's files have a different design. `lateral status` reports a slow or failing disk."},
	{"expired_stale_perc expired_time_cap_reached_count expire_cycle_cpu_milliseconds",
		"They describe Redis's sampling of expired keys."},
	{"evicted_clients",
		"These clients are counted in `client_output_buffer_limit_disconnections`."},
	{"current_save_keys_* rdb_last_load_keys_* evicted_scripts total_eviction_exceeded_time current_eviction_exceeded_time " +
		"dump_payload_sanitizations total_reads_processed total_writes_processed reply_buffer_*",
		"Lateral does not measure these, and 0 would be false."},
	{"subexpiry",
		"Some versions of redis_exporter ignore a `db0:` line that has this fourth value. `lateral_subexpiry` has the total."},
}

func TestOmittedFieldsInDocs(t *testing.T) {
	table := "| Omitted fields | Reason |\n|---|---|\n"
	for _, o := range omittedFields {
		table += fmt.Sprintf("| `%s` | %s |\n", strings.ReplaceAll(o.names, " ", "`, `"), o.why)
	}
	resp.InDocs(t, "omitted fields", table)
}

var assignedName = regexp.MustCompile(`([a-z_-]+)=`)

// sectionsOfFields returns the section of each field in INFO, and of each value in a database's line.
func sectionsOfFields(c *respconn.Conn) map[string]string {
	sections, section := map[string]string{}, ""
	for line := range strings.SplitSeq(c.Do("INFO"), "\r\n") {
		if title, isTitle := strings.CutPrefix(line, "# "); isTitle {
			section = title
		}
		name, value, isField := strings.Cut(line, ":")
		if !isField || section == "Errorstats" {
			continue
		}
		sections[name] = section
		for _, m := range assignedName.FindAllStringSubmatch(value, -1) {
			if section == "Keyspace" {
				sections[m[1]] = section
			}
		}
	}
	return sections
}

// expectInfoFields checks that ours has the fields of theirs in the same sections, except for exactly
// the fields in omittedFields.
func expectInfoFields(t *testing.T, ours, theirs map[string]string) {
	t.Helper()
	wanted := maps.Clone(theirs)
	for _, o := range omittedFields {
		for pattern := range strings.FieldsSeq(o.names) {
			prefix, isPrefix := strings.CutSuffix(pattern, "*")
			before := len(wanted)
			maps.DeleteFunc(wanted, func(name, _ string) bool { return name == pattern || (isPrefix && strings.HasPrefix(name, prefix)) })
			if len(wanted) == before {
				t.Errorf("%s is listed as omitted, but Redis has no such field", pattern)
			}
		}
	}
	for name, section := range wanted {
		if ours[name] != section {
			t.Errorf("INFO %s lacks %s; add the field, or list it in omittedFields", section, name)
		}
	}
	wanted["acl_access_denied_db"] = "Stats" // Valkey's counter for its db= rules
	for name := range ours {
		if wanted[name] == "" && !strings.HasPrefix(name, "lateral_") && name != "protocol_errors" {
			t.Errorf("INFO has %s, which is listed as omitted, or is not a field of Redis", name)
		}
	}
}

//ci:smoke
func TestFieldsAsRedis(t *testing.T) {
	redis := respconn.Dial(t, redistest.Redis74.Start(t, "--appendonly", "yes").Addr())
	redis.Run("SET k v")
	infoFields, clientFields := sectionsOfFields(redis), assignedName.FindAllString(redis.Do("CLIENT", "INFO"), -1)
	clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
		c.Client(1).Run("SET k v")
		for _, host := range c.Running() {
			client := c.Client(host)
			expectInfoFields(t, sectionsOfFields(client), infoFields)
			// Check every line, since the caller, other local clients and the clients of other hosts must all have Redis's
			// fields.
			for line := range strings.Lines(client.Do("CLIENT", "INFO") + client.Do("CLIENT", "LIST")) {
				line, _, _ = strings.Cut(line, " host=")
				if got := assignedName.FindAllString(line, -1); !slices.Equal(got, clientFields) {
					t.Errorf("h%d describes a client with %v, and Redis with %v", host, got, clientFields)
				}
			}
		}
	})
}

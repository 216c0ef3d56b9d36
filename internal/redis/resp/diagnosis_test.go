// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
)

// expectMatch checks that the reply to a request matches a regular expression.
func expectMatch(c *respconn.Conn, pattern, request string) {
	c.T.Helper()
	if got := c.Words(request); !regexp.MustCompile(pattern).MatchString(got) {
		c.T.Errorf("%s: got %s, want %s", request, got, pattern)
	}
}

// expectShown checks the next lines of MONITOR output, ignoring timestamps and socket addresses.
func expectShown(c *respconn.Conn, lines ...string) {
	c.T.Helper()
	head := regexp.MustCompile(`^\d{10}\.\d{6} \[(\d+) (lua|unix)[^\]]*\]`)
	for _, want := range lines {
		if got := head.ReplaceAllString(c.Receive(), "$1 $2"); got != want {
			c.T.Errorf("MONITOR shows %.300s, want %.300s", got, want)
		}
	}
}

//ci:race
func TestMonitorShowsWhatRuns(t *testing.T) {
	s := newSite(t, 1)
	monitor, c := s.client(0, "0"), s.client(0, "2")
	monitor.Expect("OK", "MONITOR")
	c.Do("set", "k", "a \"b\"\\\r\n\x00ü")
	for _, line := range []string{"NOSUCH x", "GET", "CONFIG GET save", "MULTI", "GET k", "SELECT 0", "GET l", "EXEC"} {
		c.Words(line)
	}
	c.Do("EVAL", "redis.call('del', KEYS[1])", "1", "k")
	io.WriteString(c, "SADD s a\r\nSADD s b\r\nSADD s c\r\n")
	expectShown(monitor, `2 unix "set" "k" "a \"b\"\\\r\n\x00\xc3\xbc"`,
		`2 unix "MULTI"`, `2 unix "GET" "k"`, `2 unix "SELECT" "0"`, `0 unix "GET" "l"`, `0 unix "EXEC"`,
		`0 unix "EVAL" "redis.call('del', KEYS[1])" "1" "k"`, `0 lua "del" "k"`,
		`0 unix "SADD" "s" "a"`, `0 unix "SADD" "s" "b"`, `0 unix "SADD" "s" "c"`)

	other := respconn.Dial(t, s.socks[0])
	other.Do("MSET", "k", strings.Repeat("x", 1<<20), "l", "v")
	expectShown(monitor, `0 unix "MSET" "k" "`+strings.Repeat("x", 65525)+`... (983051 more bytes)" "... (2 more arguments)"`)
	expectMatch(other, "flags=O", "CLIENT LIST")
	monitor.Expect("RESET", "RESET")
	other.Do("GET", "l")
	monitor.Expect("PONG", "PING")
}

//ci:race
func TestMonitorAndSlowLogHaveNoPasswords(t *testing.T) {
	s := newSite(t, 1, locked(t))
	monitor, c := respconn.Dial(t, s.socks[0]), respconn.Dial(t, s.socks[0])
	expectMatch(monitor, "^-NOAUTH", "MONITOR")
	monitor.Words("AUTH secret")
	monitor.Words("CONFIG SET slowlog-log-slower-than 0")
	monitor.Expect("OK", "MONITOR")
	for _, line := range []string{"AUTH secret", "AUTH default secret", "HELLO 2 AUTH default secret", "AUHT secret",
		"LATERAL.CONFIG SET requirepass secret", "CONFIG SET requirepass secret", "ACL SETUSER u >secret", "MULTI", "AUTH secret", "EXEC"} {
		c.Words(line)
	}
	expectShown(monitor, `0 unix "AUTH" "(redacted)"`, `0 unix "AUTH" "(redacted)" "(redacted)"`,
		`0 unix "HELLO" "2" "AUTH" "(redacted)" "(redacted)"`,
		`0 unix "MULTI"`, `0 unix "AUTH" "(redacted)"`)
	if log := c.Words("SLOWLOG GET -1"); strings.Contains(log, "secret") || !strings.Contains(log, "[CONFIG SET requirepass (redacted)]") {
		t.Errorf("SLOWLOG GET = %s, want redacted passwords", log)
	}
}

//ci:race
func TestReaderMayNotMonitor(t *testing.T) {
	s := newSite(t, 1, locked(t))
	reader, c := respconn.Dial(t, s.socks[0]), respconn.Dial(t, s.socks[0])
	c.Words("AUTH secret")
	reader.Words("AUTH secret")
	reader.Expect("default", "ACL", "WHOAMI")
	reader.Expect("OK", "MONITOR")
	reader.Expect("OK", "AUTH", "reader", "look")
	c.Words("SET k v")
	reader.Expect("reader", "ACL", "WHOAMI")
	for _, line := range []string{"MONITOR", "SLOWLOG RESET", "LATENCY RESET", "MEMORY PURGE"} {
		expectMatch(reader, "^-NOPERM", line)
	}
	for _, line := range []string{"SLOWLOG LEN", "SLOWLOG GET 1", "LATENCY LATEST", "MEMORY STATS"} { // metrics exporters need these commands
		expectMatch(reader, "^[^-]", line)
	}
}

//ci:race
func TestMonitorThatDoesNotReadIsClosed(t *testing.T) {
	s := newSite(t, 1, withSetting("client-output-buffer-limit", "pubsub 256kb 8mb 60"))
	monitor, c := s.client(0, "0"), s.client(0, "0")
	monitor.Expect("OK", "MONITOR")
	for range 100 {
		c.Expect("OK", "SET", "k", strings.Repeat("x", 60_000))
	}
	status(s, func(st *cache.RespStatus) bool { return st.Slow == 1 && st.Clients == 1 })
}

func TestSlowLog(t *testing.T) {
	c := newSite(t, 1).client(0, "0")
	c.Words("CLIENT SETNAME anna")
	c.Words("CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 3")
	io.WriteString(c, "SET a 1\r\nSET b 2\r\nSET c 3\r\n")
	for range 3 {
		c.Receive()
	}
	expectMatch(c, `^\[\[#\d+ #\d{10} #\d+ \[SET c 3\] \S+ anna\] \[.*SET b 2.*SET a 1\] \S+ anna\]\]$`, "SLOWLOG GET")
	c.Expect("#3", "SLOWLOG", "LEN")

	c.Words("SADD s " + strings.Repeat("x", 130) + strings.Repeat(" m", 40))
	expectMatch(c, `\[SADD s x{128}\.\.\. \(2 more bytes\)( m){28} \.\.\. \(12 more arguments\)\]`, "SLOWLOG GET 1")

	for _, line := range []string{"MULTI", "INCR a", "KEYS *", "EXEC"} {
		c.Words(line)
	}
	expectMatch(c, `KEYS \*.*INCR a.*MULTI`, "SLOWLOG GET")

	c.Words("CONFIG SET slowlog-log-slower-than -1")
	c.Expect("OK", "SLOWLOG", "RESET")
	c.Expect("#0", "SLOWLOG", "LEN")
}

// busy is a script that takes 3 ms.
const busy = `local function now() local t = redis.call('time') return t[1] * 1e6 + t[2] end
local from = now() while now() - from < 3000 do end`

//ci:race
func TestLatencyMonitor(t *testing.T) {
	c := newSite(t, 1).client(0, "0")
	c.Do("EVAL", busy, "0")
	c.Expect("[]", "LATENCY", "LATEST")
	expectMatch(c, "is off", "LATENCY DOCTOR")
	c.Words("CONFIG SET latency-monitor-threshold 2")
	c.Do("EVAL", busy, "0")
	c.Words("CONFIG SET latency-monitor-threshold 0")
	expectMatch(c, `\[command #\d{10} #[1-9]\d* #[1-9]\d*\]`, "LATENCY LATEST")
	expectMatch(c, `^\[\[#\d{10} #[1-9]\d*\]`, "LATENCY HISTORY command")
	expectMatch(c, ` ms #{50}\n`, "LATENCY GRAPH command")
	expectMatch(c, `command: \d latency spikes`, "LATENCY DOCTOR")
	expectMatch(c, `^\[eval \[calls #2 histogram_usec \[(#\d+ #1 )?#\d{4,} #2\]\]\]$`, "LATENCY HISTOGRAM eval get")
	expectMatch(c, `latency_percentiles_usec_eval:p50=\d{4,}\.\d{3},p99=\d{4,}`, "INFO latencystats")
	expectMatch(c, `cmdstat_eval:calls=2,usec=\d{4,},usec_per_call=\d{4,}\.\d\d,`, "INFO commandstats")
	c.Expect("#1", "LATENCY", "RESET", "command")
	c.Expect("[]", "LATENCY", "HISTORY", "command")
}

func TestCommandStats(t *testing.T) {
	s := newSite(t, 1)
	c := s.client(0, "0")
	lines := "SET k v|GET k|GET k|GET none|GET|INCR k|HSET h f v|HSET h g v|HSET h h v|MULTI|INCR k|INCR n|EXEC|NOSUCH"
	io.WriteString(c, strings.ReplaceAll(lines, "|", "\r\n")+"\r\n")
	for range strings.Split(lines, "|") {
		c.Receive()
	}
	for name, counts := range map[string][3]int{"get": {3, 1, 0}, "incr": {3, 0, 2}, "hset": {3, 0, 0}, "exec": {1, 0, 0}} {
		const line = `cmdstat_%s:calls=%d,usec=\d+,usec_per_call=[\d.]+,rejected_calls=%d,failed_calls=%d\r`
		expectMatch(c, fmt.Sprintf(line, name, counts[0], counts[1], counts[2]), "INFO commandstats")
		expectMatch(c, fmt.Sprintf(`calls #%d `, counts[0]), "LATENCY HISTOGRAM "+name)
	}
	expectMatch(c, "keyspace_hits:2\r\nkeyspace_misses:1\r", "INFO stats") // writes count as neither hits nor misses
	c.Words("CONFIG RESETSTAT")
	c.Expect("[]", "LATENCY", "HISTOGRAM", "get")
}

func TestInfoOfKeysAndPeers(t *testing.T) {
	s := newSite(t, 2, func(c *resp.Config) { c.Map[0].Region = "Rep" })
	c := s.client(0, "0")
	for _, line := range []string{"SET a 1", "SET b 1 EX 1000", "SET c 1 EX 3000"} {
		c.Words(line)
	}
	expectMatch(c, `\ndb0:keys=3,expires=2,avg_ttl=(19\d{5}|2000000)\r`, "INFO keyspace")
	expectMatch(c, "lateral_database_0:region=Rep,mode=replicate,evicted=0", "INFO")
	expectMatch(c, "connected_slaves:1\r", "INFO replication")
	expectMatch(c, `keys.count #3 `, "MEMORY STATS")
	expectMatch(c, `^The data takes`, "MEMORY DOCTOR")
	expectMatch(c, `^Go heap: [1-9]`, "MEMORY MALLOC-STATS")
	expectMatch(c, `no modules; use a script`, "MODULE LOAD x")
}

func TestClientsAreListedForOperators(t *testing.T) {
	s := newSite(t, 1)
	c, blocked := s.client(0, "0"), s.client(0, "2")
	blocked.Words("CLIENT SETNAME worker")
	blocked.Send("BLPOP", "jobs", "0")
	c.Words("PING")
	lab.Eventually(t, time.Minute, func() error {
		clients, total := s.nodes[0].Server.Clients(10)
		for _, info := range clients {
			if fmt.Sprintf("%d %s %s %s %d", total, info.Name, info.Flags, info.Command, info.Database) == "2 worker b blpop 2" {
				return nil
			}
		}
		return fmt.Errorf("clients = %+v, want 2, including the blocked worker", clients)
	})
}

func TestCommandDocsDescribeArguments(t *testing.T) {
	c := newSite(t, 1).client(0, "0")
	token := func(word string) string {
		return fmt.Sprintf("[name %s type pure-token token %s]", strings.ToLower(word), word)
	}
	expectMatch(c, regexp.QuoteMeta("group string arguments [[name key type key] [name value type string] [name key-block type block "+
		"flags [optional multiple] arguments [[name key type key] [name value type string]]]]"), "COMMAND DOCS mset")
	expectMatch(c, regexp.QuoteMeta("type oneof flags [optional] arguments ["+token("ASYNC")+" "+token("SYNC")+"]"), "COMMAND DOCS flushdb")
	expectMatch(c, `subcommands \[slowlog\|get `, "COMMAND DOCS slowlog")
	expectMatch(c, `^\[.*\]$`, "COMMAND DOCS") // the usage text of every command must parse
	expectMatch(c, regexp.QuoteMeta("[[flags [OW update] begin_search [type index spec [index #1]] find_keys [type range spec [lastkey #0 "+
		"keystep #1 limit #0]]] [flags [RO access] begin_search [type index spec [index #2]] find_keys [type keynum "), "COMMAND INFO zunionstore")
}

func TestInfoOfPersistence(t *testing.T) {
	kept := &cache.PersistenceStatus{Bytes: 4711, Snapshots: 2, Problems: []string{"the disk is full"}}
	s := newSite(t, 1, func(c *resp.Config) { c.Status = func() cache.Status { return cache.Status{Persistence: kept} } })
	expectMatch(s.client(0, "0"), `aof_enabled:1\r\naof_rewrites:2\r\naof_last_write_status:err\r\naof_current_size:4711\r`, "INFO persistence")
	s.client(0, "0").Expect("[appendonly yes]", "CONFIG", "GET", "appendonly")
	expectMatch(newSite(t, 1).client(0, "0"), `aof_enabled:0\r`, "INFO persistence")
}

func TestWritesDoNotCountAsHitsOrMisses(t *testing.T) {
	s := newSite(t, 1)
	c := s.client(0, "2")
	for range 3 { // the first round creates the keys, the others change them in place
		for _, line := range []string{"INCR n", "HSET h f v", "SADD s m", "APPEND a x", "SET k v NX", "LPUSH l x", "LPOP l"} {
			c.Words(line)
		}
	}
	c.Words("GET n")
	c.Words("HGET none f")
	for _, r := range s.nodes[0].Status().Regions {
		if st := r.Stats; r.Region == "Rep" && (st.Hits != 1 || st.Misses != 1) {
			t.Errorf("%d hits and %d misses, want 1 of each", st.Hits, st.Misses)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	"lateral/cache"
	"lateral/internal/resp"
	"lateral/internal/testutil/lab"
)

// matches expects the answer to a request to contain a regular expression.
func (c *conn) matches(pattern, request string) {
	c.t.Helper()
	if got := c.words(request); !regexp.MustCompile(pattern).MatchString(got) {
		c.t.Errorf("%s: got %s, want %s", request, got, pattern)
	}
}

// shown expects the next lines of a monitor, without their times and the addresses of sockets.
func (c *conn) shown(lines ...string) {
	c.t.Helper()
	head := regexp.MustCompile(`^\d{10}\.\d{6} \[(\d+) (lua|unix)[^\]]*\]`)
	for _, want := range lines {
		if got := head.ReplaceAllString(c.answer(), "$1 $2"); got != want {
			c.t.Errorf("MONITOR shows %.300s, want %.300s", got, want)
		}
	}
}

func TestMonitorShowsWhatRuns(t *testing.T) {
	s := newSite(t, 1)
	monitor, c := s.client(0, "0"), s.client(0, "2")
	monitor.expect("OK", "MONITOR")
	c.do("set", "k", "a \"b\"\\\r\n\x00ü")
	for _, line := range []string{"NOSUCH x", "GET", "CONFIG GET save", "MULTI", "GET k", "SELECT 0", "GET l", "EXEC"} {
		c.words(line)
	}
	c.do("EVAL", "redis.call('del', KEYS[1])", "1", "k")
	io.WriteString(c, "SADD s a\r\nSADD s b\r\nSADD s c\r\n")
	monitor.shown(`2 unix "set" "k" "a \"b\"\\\r\n\x00\xc3\xbc"`,
		`2 unix "MULTI"`, `2 unix "GET" "k"`, `2 unix "SELECT" "0"`, `0 unix "GET" "l"`, `0 unix "EXEC"`,
		`0 unix "EVAL" "redis.call('del', KEYS[1])" "1" "k"`, `0 lua "del" "k"`,
		`0 unix "SADD" "s" "a"`, `0 unix "SADD" "s" "b"`, `0 unix "SADD" "s" "c"`)

	other := dial(t, s.socks[0])
	other.do("MSET", "k", strings.Repeat("x", 1<<20), "l", "v")
	monitor.shown(`0 unix "MSET" "k" "` + strings.Repeat("x", 65525) + `... (983051 more bytes)" "... (2 more arguments)"`)
	other.matches("flags=O", "CLIENT LIST")
	monitor.expect("RESET", "RESET")
	other.do("GET", "l")
	monitor.expect("PONG", "PING")
}

func TestMonitorAndSlowLogHaveNoPasswords(t *testing.T) {
	s := newSite(t, 1, locked(t))
	monitor, c := dial(t, s.socks[0]), dial(t, s.socks[0])
	monitor.matches("^-NOAUTH", "MONITOR")
	monitor.words("AUTH secret")
	monitor.words("CONFIG SET slowlog-log-slower-than 0")
	monitor.expect("OK", "MONITOR")
	for _, line := range []string{"AUTH secret", "AUTH default secret", "HELLO 2 AUTH default secret", "AUHT secret",
		"CONFIG SET requirepass secret", "ACL SETUSER u >secret", "MULTI", "AUTH secret", "EXEC"} {
		c.words(line)
	}
	monitor.shown(`0 unix "AUTH" "(redacted)"`, `0 unix "AUTH" "(redacted)" "(redacted)"`,
		`0 unix "HELLO" "2" "AUTH" "(redacted)" "(redacted)"`, `0 unix "ACL" "SETUSER" "(redacted)" "(redacted)"`,
		`0 unix "MULTI"`, `0 unix "AUTH" "(redacted)"`)
	if log := c.words("SLOWLOG GET -1"); strings.Contains(log, "secret") || !strings.Contains(log, "[CONFIG SET requirepass (redacted)]") {
		t.Error(log)
	}
}

func TestReaderMayNotMonitor(t *testing.T) {
	s := newSite(t, 1, locked(t))
	reader, c := dial(t, s.socks[0]), dial(t, s.socks[0])
	c.words("AUTH secret")
	reader.words("AUTH secret")
	reader.expect("default", "ACL", "WHOAMI")
	reader.expect("OK", "MONITOR")
	reader.expect("OK", "AUTH", "reader", "look")
	c.words("SET k v")
	reader.expect("reader", "ACL", "WHOAMI")
	for _, line := range []string{"MONITOR", "SLOWLOG RESET", "LATENCY RESET", "MEMORY PURGE"} {
		reader.matches("^-NOPERM", line)
	}
	for _, line := range []string{"SLOWLOG LEN", "SLOWLOG GET 1", "LATENCY LATEST", "MEMORY STATS"} { // what an exporter sends
		reader.matches("^[^-]", line)
	}
}

func TestMonitorThatDoesNotReadIsClosed(t *testing.T) {
	s := newSite(t, 1, func(c *resp.Config) { c.PushLimit = 256 << 10 })
	monitor, c := s.client(0, "0"), s.client(0, "0")
	monitor.expect("OK", "MONITOR")
	for range 100 {
		c.expect("OK", "SET", "k", strings.Repeat("x", 60_000))
	}
	status(s, func(st *cache.RespStatus) bool { return st.Slow == 1 && st.Clients == 1 })
}

func TestSlowLog(t *testing.T) {
	c := newSite(t, 1).client(0, "0")
	c.words("CLIENT SETNAME anna")
	c.words("CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 3")
	io.WriteString(c, "SET a 1\r\nSET b 2\r\nSET c 3\r\n")
	for range 3 {
		c.answer()
	}
	c.matches(`^\[\[#\d+ #\d{10} #\d+ \[SET c 3\] \S+ anna\] \[.*SET b 2.*SET a 1\] \S+ anna\]\]$`, "SLOWLOG GET")
	c.expect("#3", "SLOWLOG", "LEN")

	c.words("SADD s " + strings.Repeat("x", 130) + strings.Repeat(" m", 40))
	c.matches(`\[SADD s x{128}\.\.\. \(2 more bytes\)( m){28} \.\.\. \(12 more arguments\)\]`, "SLOWLOG GET 1")

	for _, line := range []string{"MULTI", "INCR a", "KEYS *", "EXEC"} {
		c.words(line)
	}
	c.matches(`KEYS \*.*INCR a.*MULTI`, "SLOWLOG GET")

	c.words("CONFIG SET slowlog-log-slower-than -1")
	c.expect("OK", "SLOWLOG", "RESET")
	c.expect("#0", "SLOWLOG", "LEN")
}

// busy is a script that takes 3 ms.
const busy = `local function now() local t = redis.call('time') return t[1] * 1e6 + t[2] end
local from = now() while now() - from < 3000 do end`

func TestLatencyMonitor(t *testing.T) {
	c := newSite(t, 1).client(0, "0")
	c.do("EVAL", busy, "0")
	c.expect("[]", "LATENCY", "LATEST")
	c.matches("is off", "LATENCY DOCTOR")
	c.words("CONFIG SET latency-monitor-threshold 2")
	c.do("EVAL", busy, "0")
	c.words("CONFIG SET latency-monitor-threshold 0")
	c.matches(`\[command #\d{10} #[1-9]\d* #[1-9]\d*\]`, "LATENCY LATEST")
	c.matches(`^\[\[#\d{10} #[1-9]\d*\]`, "LATENCY HISTORY command")
	c.matches(` ms #{50}\n`, "LATENCY GRAPH command")
	c.matches(`command: \d latency spikes`, "LATENCY DOCTOR")
	c.matches(`^\[eval \[calls #2 histogram_usec \[(#\d+ #1 )?#\d{4,} #2\]\]\]$`, "LATENCY HISTOGRAM eval get")
	c.matches(`latency_percentiles_usec_eval:p50=\d{4,}\.\d{3},p99=\d{4,}`, "INFO latencystats")
	c.matches(`cmdstat_eval:calls=2,usec=\d{4,},usec_per_call=\d{4,}\.\d\d,`, "INFO commandstats")
	c.expect("#1", "LATENCY", "RESET", "command")
	c.expect("[]", "LATENCY", "HISTORY", "command")
}

func TestCommandStats(t *testing.T) {
	s := newSite(t, 1)
	c := s.client(0, "0")
	lines := "SET k v|GET k|GET k|GET none|GET|INCR k|HSET h f v|HSET h g v|HSET h h v|MULTI|INCR k|INCR n|EXEC|NOSUCH"
	io.WriteString(c, strings.ReplaceAll(lines, "|", "\r\n")+"\r\n")
	for range strings.Split(lines, "|") {
		c.answer()
	}
	for name, counts := range map[string][3]int{"get": {3, 1, 0}, "incr": {3, 0, 2}, "hset": {3, 0, 0}, "exec": {1, 0, 0}} {
		const line = `cmdstat_%s:calls=%d,usec=\d+,usec_per_call=[\d.]+,rejected_calls=%d,failed_calls=%d\r`
		c.matches(fmt.Sprintf(line, name, counts[0], counts[1], counts[2]), "INFO commandstats")
		c.matches(fmt.Sprintf(`calls #%d `, counts[0]), "LATENCY HISTOGRAM "+name)
	}
	c.matches("keyspace_hits:2\r\nkeyspace_misses:1\r", "INFO stats") // writes are no reads
	c.words("CONFIG RESETSTAT")
	c.expect("[]", "LATENCY", "HISTOGRAM", "get")
}

func TestInfoOfKeysAndPeers(t *testing.T) {
	s := newSite(t, 2, func(c *resp.Config) { c.Map[0].Region = "Rep" })
	c := s.client(0, "0")
	for _, line := range []string{"SET a 1", "SET b 1 EX 1000", "SET c 1 EX 3000"} {
		c.words(line)
	}
	c.matches(`\ndb0:keys=3,expires=2,avg_ttl=(19\d{5}|2000000)\r`, "INFO keyspace")
	c.matches("lateral_database_0:region=Rep,mode=replicate,evicted=0", "INFO")
	c.matches("connected_slaves:1\r", "INFO replication")
	c.matches(`keys.count #3 `, "MEMORY STATS")
	c.matches(`^The data takes`, "MEMORY DOCTOR")
	c.matches(`^Go heap: [1-9]`, "MEMORY MALLOC-STATS")
	c.matches(`no ACL rules; --resp-password-file`, "ACL SETUSER u")
	c.matches(`no modules; use a script`, "MODULE LOAD x")
}

func TestClientsAreListedForOperators(t *testing.T) {
	s := newSite(t, 1)
	c, blocked := s.client(0, "0"), s.client(0, "2")
	blocked.words("CLIENT SETNAME worker")
	blocked.send("BLPOP", "jobs", "0")
	c.words("PING")
	lab.Eventually(t, time.Minute, func() error {
		clients, total := s.fronts[0].Clients(10)
		for _, info := range clients {
			if fmt.Sprintf("%d %s %s %s %d", total, info.Name, info.Flags, info.Command, info.Database) == "2 worker b blpop 2" {
				return nil
			}
		}
		return fmt.Errorf("%+v", clients)
	})
}

func TestCommandDocsDescribeArguments(t *testing.T) {
	c := newSite(t, 1).client(0, "0")
	token := func(word string) string {
		return fmt.Sprintf("[name %s type pure-token token %s]", strings.ToLower(word), word)
	}
	c.matches(regexp.QuoteMeta("group string arguments [[name key type key] [name value type string] [name key-block type block "+
		"flags [optional multiple] arguments [[name key type key] [name value type string]]]]"), "COMMAND DOCS mset")
	c.matches(regexp.QuoteMeta("type oneof flags [optional] arguments ["+token("ASYNC")+" "+token("SYNC")+"]"), "COMMAND DOCS flushdb")
	c.matches(`subcommands \[slowlog\|get `, "COMMAND DOCS slowlog")
	c.matches(`^\[.*\]$`, "COMMAND DOCS") // every usage can be read
	c.matches(regexp.QuoteMeta("[[flags [OW update] begin_search [type index spec [index #1]] find_keys [type range spec [lastkey #0 "+
		"keystep #1 limit #0]]] [flags [RO access] begin_search [type index spec [index #2]] find_keys [type keynum "), "COMMAND INFO zunionstore")
}

// In virtual time only the network takes any.
func TestTimesOfForwardedAndBlockedCommands(t *testing.T) {
	inOrderedCluster(t, 2, func(c *orderedCluster) {
		secondary, worker := c.client(2), c.client(1)
		secondary.words("CONFIG SET slowlog-log-slower-than 1000")
		try(secondary, "SET k v", "LPUSH k x", "LTRIM l 0 1", "SET l v")
		secondary.matches(`^\[\[#0 #\d+ #1000 \[LTRIM l 0 1\] [^\]]*\]\]$`, "SLOWLOG GET")
		secondary.matches(`cmdstat_lpush:calls=1,usec=250,.*failed_calls=1\r(?s:.*)cmdstat_set:calls=2,usec=500,`, "INFO commandstats")
		try(secondary, "MULTI", "INCR n", "EXEC")
		secondary.matches(`#1000 \[INCR n\]`, "SLOWLOG GET 1")
		secondary.matches(`keys.count #3 `, "MEMORY STATS")

		for _, blocked := range []*conn{worker, secondary} {
			blocked.words("SLOWLOG RESET")
			blocked.words("CONFIG SET slowlog-log-slower-than 10000")
			blocked.expect("nil", "BLPOP", "jobs", "5")
			blocked.expect("#0", "SLOWLOG", "LEN")
		}
	})
}

func TestInfoOfPersistence(t *testing.T) {
	kept := &cache.PersistenceStatus{Bytes: 4711, Snapshots: 2, Problems: []string{"the disk is full"}}
	s := newSite(t, 1, func(c *resp.Config) { c.Status = func() cache.Status { return cache.Status{Persistence: kept} } })
	s.client(0, "0").matches(`aof_enabled:1\r\naof_rewrites:2\r\naof_last_write_status:err\r\naof_current_size:4711\r`, "INFO persistence")
	s.client(0, "0").expect("[appendonly yes]", "CONFIG", "GET", "appendonly")
	newSite(t, 1).client(0, "0").matches(`aof_enabled:0\r`, "INFO persistence")
}

func TestWritesAreNoReadsOfTheRegion(t *testing.T) {
	s := newSite(t, 1)
	c := s.client(0, "2")
	for range 3 { // the first round creates the keys, the others change them in place
		for _, line := range []string{"INCR n", "HSET h f v", "SADD s m", "APPEND a x", "SET k v NX", "LPUSH l x", "LPOP l"} {
			c.words(line)
		}
	}
	c.words("GET n")
	c.words("HGET none f")
	for _, r := range s.nodes[0].Status().Regions {
		if st := r.Stats; r.Region == "Rep" && (st.Hits != 1 || st.Misses != 1) {
			t.Errorf("%d hits and %d misses", st.Hits, st.Misses)
		}
	}
}

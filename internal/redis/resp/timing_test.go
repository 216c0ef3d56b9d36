// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"crypto/sha1"
	"fmt"
	"io"
	"maps"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"lateral/internal/redis/wire"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
)

// Most tests in this file run in virtual time, in which only nap (see withNap) and the network take time.

// pipeline sends inline requests in one write, and returns their replies.
func pipeline(c *respconn.Conn, requests ...string) (replies []string) {
	var w wire.Writer
	for _, request := range requests {
		if len(request) < 32<<10 {
			w.B = append(w.B, request+"\r\n"...)
		} else { // too long for an inline request
			w.Bulks(strings.Fields(request))
		}
	}
	go c.Conn.Write(w.B)
	for range requests {
		replies = append(replies, c.Receive())
	}
	return replies
}

// takeSlowLog empties the slow log, and returns the name and the microseconds of each entry, the oldest
// first.
func takeSlowLog(c *respconn.Conn) (entries []string) {
	c.Send("SLOWLOG", "GET", "-1")
	for _, e := range slices.Backward(c.Reply().Items) {
		entries = append(entries, strings.ToUpper(e.Items[3].Items[0].Plain())+" "+e.Items[2].Plain())
	}
	c.Run("SLOWLOG RESET")
	return entries
}

// takeSpikes resets the latency monitor, and returns the longest spike of each event in milliseconds.
func takeSpikes(c *respconn.Conn) map[string]int {
	spikes := map[string]int{}
	c.Send("LATENCY", "LATEST")
	for _, e := range c.Reply().Items {
		spikes[e.Items[0].Plain()], _ = strconv.Atoi(e.Items[3].Plain())
	}
	c.Run("LATENCY RESET")
	return spikes
}

var (
	commandStatLine = regexp.MustCompile(`cmdstat_(\S+):calls=(\d+),\S+rejected_calls=(\d+),failed_calls=(\d+)`)
	errorStatLine   = regexp.MustCompile(`errorstat_(\S+):count=(\d+)`)
	// The tests read the statistics with these commands. Valkey also counts their subcommands separately.
	inspecting = regexp.MustCompile(`^(?i:info|config|slowlog|latency|client|script|function|hello)\b`)
)

// countsOf adds up commandstats and errorstats of several hosts. The keys have the forms "get",
// "get rejected", "get failed" and "WRONGTYPE". Zeros are omitted.
func countsOf(hosts ...*respconn.Conn) map[string]int {
	counts := map[string]int{}
	add := func(key, number string) {
		if n, _ := strconv.Atoi(number); n > 0 && !inspecting.MatchString(key) {
			counts[key] += n
		}
	}
	for _, c := range hosts {
		info := c.Words("INFO commandstats errorstats")
		for _, m := range commandStatLine.FindAllStringSubmatch(info, -1) {
			add(m[1], m[2])
			add(m[1]+" rejected", m[3])
			add(m[1]+" failed", m[4])
		}
		for _, m := range errorStatLine.FindAllStringSubmatch(info, -1) {
			add(m[1], m[2])
		}
	}
	return counts
}

// statistics connects to each running host and resets its statistics.
func statistics(c *cluster.Cluster) (hosts []*respconn.Conn) {
	for _, host := range c.Running() {
		conn := c.Client(host)
		conn.Run("CONFIG RESETSTAT")
		hosts = append(hosts, conn)
	}
	return hosts
}

func expectCounts(t *testing.T, want map[string]int, hosts ...*respconn.Conn) {
	t.Helper()
	if got := countsOf(hosts...); !maps.Equal(got, want) {
		t.Errorf("counted commands and errors = %v, want %v", got, want)
	}
}

// withThreeRoles runs a test on a primary (1), a replica (2) and a light host (3).
func withThreeRoles(t *testing.T, test func(c *cluster.Cluster)) {
	cluster.Run(t, cluster.Options{Hosts: 3, Light: 3, ConfigureServer: clustertest.AllowNaps}, func(c *cluster.Cluster) {
		clustertest.AwaitLeases(c)
		// A slow script in the middle of a forwarded pipeline is stopped after its first nap of 10 ms, and
		// sent again. The threshold is above that wait.
		c.Client(1).Run("CONFIG SET latency-monitor-threshold 15")
		test(c)
	})
}

var slowWrite = fmt.Sprintf("EVAL %q 1 k", withNap+"redis.call('incr', KEYS[1]) nap(30)")

// The slow log shows the slow command with its own time. It shows neither the command's neighbours in a
// pipeline or transaction, nor another client that had to wait.
func TestSlowLogBlamesOnlyTheSlowCommand(t *testing.T) {
	withThreeRoles(t, func(c *cluster.Cluster) {
		for host := 1; host <= 3; host++ {
			conn, victim := c.Client(host), c.Client(host)
			for _, requests := range [][]string{
				{slowWrite},
				{"DEL a", "ZREMRANGEBYSCORE z 0 1", slowWrite, "SET a 1", "SET b 2"},
				{"MULTI", "DEL a", slowWrite, "SET a 1", "EXEC"},
				{"MULTI", "CLIENT GETNAME", slowWrite, "EXEC"},
			} {
				pipeline(conn, requests...)
				if got := takeSlowLog(conn); !slices.Equal(got, []string{"EVAL 30000"}) {
					t.Errorf("h%d: slow log after %.20q = %q, want only EVAL with 30 ms", host, requests, got)
				}
				if got := takeSpikes(conn); !maps.Equal(got, map[string]int{"command": 30}) {
					t.Errorf("h%d: latency events after %.20q = %v, want only a command of 30 ms", host, requests, got)
				}
			}

			io.WriteString(conn, slowWrite+"\r\n")
			time.Sleep(5 * time.Millisecond)
			victim.Run("SETEX session 600 v")
			conn.Receive()
			if got := takeSlowLog(conn); !slices.Equal(got, []string{"EVAL 30000"}) {
				t.Errorf("h%d: slow log with a waiting client = %q, want only EVAL with 30 ms", host, got)
			}
			event := "wait-primary"
			if host == 1 {
				event = "wait-lock"
			}
			if got := takeSpikes(conn); got[event] < 20 || len(got) != 2 {
				t.Errorf("h%d: latency events with a waiting client = %v, want the command and a %s of at least 20 ms", host, got, event)
			}
		}
	})
}

func TestSlowNetworkIsReportedAsWaiting(t *testing.T) {
	withThreeRoles(t, func(c *cluster.Cluster) {
		c.Delay(1, 2, 20*time.Millisecond)
		for host, event := range map[int]string{1: "wait-commit", 2: "wait-primary", 3: "wait-primary"} {
			conn := c.Client(host)
			takeSlowLog(conn)
			takeSpikes(conn)
			pipeline(conn, "SET k 1", "MULTI", "INCR k", "EXEC", "BLPOP jobs 1")
			if got := c.Nodes[host].Server.LongWaits(10); len(got) == 0 || got[0].Event != event || got[0].Longest < 20*time.Millisecond {
				t.Errorf("h%d: long waits = %v, want a %s of at least 20 ms", host, got, event)
			}
			if got := takeSlowLog(conn); len(got) > 0 {
				t.Errorf("h%d: slow log = %q, want it empty", host, got)
			}
			expectMatch(conn, event+`: \d latency spikes.*\n[A-Z]\w+ waited`, "LATENCY DOCTOR")
			// The second for which BLPOP blocks is no wait of this kind, because the client asked for it.
			if got := takeSpikes(conn); got[event] < 20 || got[event] > 100 || len(got) != 1 {
				t.Errorf("h%d: latency events = %v, want only a %s of 20 to 100 ms", host, got, event)
			}
		}
	})
}

// A failover is a wait. The commands that it interrupts count once, whether the new primary has their
// outcome or runs them again.
func TestFailoverCountsEachCommandOnce(t *testing.T) {
	for name, interrupt := range map[string]func(c *cluster.Cluster){
		"the reply is lost":   func(c *cluster.Cluster) { c.Block(1, 3) },
		"the request is lost": func(c *cluster.Cluster) { c.Block(3, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			onThreeSmallHosts(t, func(c *cluster.Cluster) {
				queueJobs(c.Client(1))
				c.Client(1).Run("CONFIG SET latency-monitor-threshold 100")
				hosts := statistics(c)[1:]
				interrupt(c)
				expectPops := sendPops(c, 3)
				time.Sleep(10 * time.Millisecond)
				c.Isolate(1)
				expectPops()
				expectCounts(t, map[string]int{"rpop": 3, "eval": 1, "multi": 1, "exec": 1}, hosts...)
				expectMatch(hosts[1], `calls #3 `, "LATENCY HISTOGRAM rpop")
				if got := takeSlowLog(hosts[1]); len(got) > 0 {
					t.Errorf("slow log = %q, want it empty", got)
				}
				if got := takeSpikes(hosts[1]); got["wait-failover"] == 0 || got["wait-primary"]+got["command"]+got["fast-command"] > 0 {
					t.Errorf("latency events = %v, want a wait-failover, and neither a round trip nor a command", got)
				}
				expectJobsTakenOnce(hosts[1])
			})
		})
	}
}

// A deposed primary sends its clients' undone requests to the new primary, so they run twice.
func TestUndoneCommandsCountOnce(t *testing.T) {
	cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
		clustertest.AfterStartup()
		one, two, client := c.Client(1), c.Client(2), c.Client(1)
		one.Run("SET text v", "CONFIG RESETSTAT")
		two.Run("CONFIG RESETSTAT")
		clustertest.Silence(c, 1, func() {
			io.WriteString(client, "INCR n\r\nMULTI\r\nINCR n\r\nLPOP text\r\nEXEC\r\n")
			two.Run("SET n 10")
		})
		clustertest.ExpectReplies(client, "#11", "OK", "QUEUED", "QUEUED")
		client.Receive()
		expectCounts(t, map[string]int{"set": 1, "incr": 2, "multi": 1, "exec": 1, "lpop": 1, "lpop failed": 1, "WRONGTYPE": 1}, one, two)
		expectMatch(one, `calls #2 `, "LATENCY HISTOGRAM incr")
	})
}

// These requests run more than once, or are sent to the primary more than once or in another form.
func TestHandedBackCommandsCountOnce(t *testing.T) {
	const (
		incr = "redis.call('get', KEYS[1]) return redis.call('incr', KEYS[1])"
		// This script finds out late that it needs a key that only the client's host has.
		crossing = "redis.call('incr', KEYS[1]) redis.call('select', 2) return redis.call('append', 'local', 'x')"
	)
	evalsha := fmt.Sprintf("EVALSHA %x 1 n", sha1.Sum([]byte(incr)))
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		conn := c.Client(2)
		conn.Run("CONFIG SET slowlog-log-slower-than 0")
		conn.Do("SCRIPT", "LOAD", incr)
		for _, tc := range []struct {
			requests []string
			logged   string
			counts   map[string]int
		}{
			{[]string{evalsha}, "GET INCR EVALSHA", map[string]int{"evalsha": 1, "get": 1, "incr": 1}},
			{[]string{"MULTI", evalsha, "EXEC"}, "MULTI GET INCR EVALSHA", map[string]int{"multi": 1, "exec": 1, "evalsha": 1, "get": 1, "incr": 1}},
			{[]string{fmt.Sprintf("EVAL %q 1 n", crossing)}, "INCR SELECT APPEND EVAL", map[string]int{"eval": 1, "incr": 1, "select": 1, "append": 1}},
			{[]string{"MULTI", "INCR n", "MEMORY STATS", "PING", "SELECT x", "EXEC"}, "MULTI INCR MEMORY PING SELECT",
				map[string]int{"multi": 1, "exec": 1, "incr": 1, "memory": 1, "ping": 1, "select": 1, "select failed": 1, "ERR": 1}},
			{[]string{"SETNX n 1", "RPUSH l a", "BLPOP l 0"}, "SETNX RPUSH BLPOP", map[string]int{"setnx": 1, "rpush": 1, "blpop": 1}},
		} {
			hosts := statistics(c)
			takeSlowLog(conn)
			pipeline(conn, tc.requests...)
			logged := slices.DeleteFunc(takeSlowLog(conn), inspecting.MatchString)
			if got := strings.ReplaceAll(strings.Join(logged, " "), " 0", ""); got != tc.logged {
				t.Errorf("slow log after %.30q = %s, want %s", tc.requests, got, tc.logged)
			}
			expectCounts(t, tc.counts, hosts...)
		}
	})
}

// A script may call any number of commands. All are counted, and the slow log gets the latest.
func TestLongScriptIsCountedCompletely(t *testing.T) {
	withThreeRoles(t, func(c *cluster.Cluster) {
		for host := 1; host <= 2; host++ {
			conn := c.Client(host)
			conn.Run("CONFIG SET slowlog-log-slower-than 0", "CONFIG RESETSTAT")
			conn.Do("EVAL", "for i = 1, 1000 do redis.call('set', KEYS[1], i) redis.pcall('lpop', KEYS[1]) end", "1", "k")
			expectMatch(conn, `^\[\[[^[]*\[EVAL .*\[lpop k\].*\[set k 1000\].*\[set k 938\]`, "SLOWLOG GET 128")
			expectCounts(t, map[string]int{"eval": 1, "set": 1000, "lpop": 1000, "lpop failed": 1000, "WRONGTYPE": 1000}, conn)
		}
	})
}

// MIGRATE spends its time waiting for the other server, which here never answers. This test runs in real
// time.
func TestWaitForAnotherServerIsNotLogged(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	c := newSite(t, 1).client(0, "0")
	c.Run("SET k v", "CONFIG SET slowlog-log-slower-than 1000000")
	expectMatch(c, "^-IOERR", "MIGRATE "+strings.Replace(silent.Addr().String(), ":", " ", 1)+" k 0 1000")
	if got := takeSlowLog(c); len(got) > 0 {
		t.Errorf("slow log = %q, want it empty", got)
	}
}

// MIGRATE reads its keys with commands of its own, which no client has sent.
func TestMigrateCountsAsOneCommand(t *testing.T) {
	withThreeRoles(t, func(c *cluster.Cluster) {
		for host := 1; host <= 3; host++ {
			conn := c.Client(host)
			conn.Run("CONFIG SET slowlog-log-slower-than 0")
			hosts := statistics(c)
			takeSlowLog(conn)
			expectMatch(conn, "NOKEY", "MIGRATE 127.0.0.1 1 missing 0 1000")
			if got := slices.DeleteFunc(takeSlowLog(conn), inspecting.MatchString); !slices.Equal(got, []string{"MIGRATE 0"}) {
				t.Errorf("h%d: slow log = %q, want only MIGRATE", host, got)
			}
			expectCounts(t, map[string]int{"migrate": 1}, hosts...)
		}
	})
}

// Scripts can make up error codes, of which INFO shows a limited number.
func TestErrorCodesAreBounded(t *testing.T) {
	withThreeRoles(t, func(c *cluster.Cluster) {
		conn := c.Client(2)
		conn.Run("CONFIG RESETSTAT")
		conn.Do("EVAL", "return redis.error_reply('A:B x')", "0")
		for i := range 200 {
			conn.Do("EVAL", "return redis.error_reply('E' .. ARGV[1] .. ' x')", "0", strconv.Itoa(i))
		}
		if got := countsOf(conn); got["E0"] != 1 || got["E127"] != 1 || got["E128"] != 0 || got["other"] != 73 {
			t.Errorf("counts = %v, want E0 to E127 once each, and 73 other errors", got)
		}
		conn.Run("CONFIG RESETSTAT")
		expectCounts(t, nil, conn)
	})
}

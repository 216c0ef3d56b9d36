// SPDX-License-Identifier: Apache-2.0

//go:build ci

package backing_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/respconn"
)

// A value of largeSize needs eight seconds at slowRate, which is longer than any time limit of the tier.
const largeSize, slowRate = 8 << 20, 1 << 20

func runOnSlowLink(t *testing.T, test func(r rig)) {
	run(t, cluster.Options{}, func(r rig) {
		r.setMemory(largeMemory)
		r.turnOn()
		for host := range r.Nodes {
			r.Net.SetRate(cluster.Addr(host), cluster.Addr(tierHost), slowRate)
			r.Net.SetRate(cluster.Addr(tierHost), cluster.Addr(host), slowRate)
		}
		test(r)
	})
}

// expectPrompt checks that a request gets the wanted reply within a second of virtual time. That allows for queueing
// on the slow link, but not for a large transfer.
func expectPrompt(conn *respconn.Conn, want string, request ...string) {
	conn.T.Helper()
	began := time.Now()
	conn.Expect(want, request...)
	if took := time.Since(began); took > time.Second {
		conn.T.Errorf("%s took %v, want at most 1s", request[0], took)
	}
}

func TestLargeValueDelaysNoOtherKey(t *testing.T) {
	runOnSlowLink(t, func(r rig) {
		large, small := r.Client(1), r.Client(2)
		others := func() {
			for i := range 20 {
				time.Sleep(300 * time.Millisecond)
				expectPrompt(small, "OK", "SET", "session", fmt.Sprint(i))
				if stored := r.valkey.Values(inValkey + "session"); !slices.Contains(stored, fmt.Sprint(i)) {
					t.Errorf("Valkey has %q after write %d", stored, i)
				}
				expectPrompt(small, "nil", "GET", fmt.Sprint("absent", i))
			}
			r.expectProblems(1)
		}
		large.Send("SETRANGE", "report", fmt.Sprint(largeSize-1), "x")
		others()
		large.Receive()
		time.Sleep(5 * time.Second)
		r.leaveToValkey("report")

		large.Send("GETRANGE", "report", "-1", "-1")
		others()
		if got := large.Receive(); got != "x" {
			t.Errorf("the read of the large value gets %s, want x", got)
		}
	})
}

func TestRemovalEndsAnUpload(t *testing.T) {
	for _, removal := range []string{"DEL report", "SET report short", "FLUSHALL"} {
		runOnSlowLink(t, func(r rig) {
			r.Client(1).Send("SETRANGE", "report", fmt.Sprint(largeSize-1), "x")
			time.Sleep(time.Second)
			conn := r.Client(2)
			expectPrompt(conn, map[bool]string{true: "#1", false: "OK"}[removal == "DEL report"], strings.Fields(removal)...)
			time.Sleep(15 * time.Second)
			if sent := r.Net.Traffic(cluster.Addr(1), cluster.Addr(tierHost)).Bytes; sent > largeSize/2 {
				t.Errorf("%s: %d bytes were sent, want at most half of the value", removal, sent)
			}
			r.evict(1, "report")
			r.evict(2, "report")
			conn.Expect(map[bool]string{true: "short", false: "nil"}[removal == "SET report short"], "GET", "report")
			r.expectProblems(1)
		})
	}
}

// A large value that was uploaded to the old master during a failover is sent again to the new master.
func TestFailoverDuringAnUpload(t *testing.T) {
	runUnderSentinel(t, func(r rig) {
		const size = 1 << 20
		r.setTierDelay(1, 100*time.Millisecond)
		for round := range 12 {
			key := fmt.Sprint("report", round)
			wait := r.promote(0)
			time.Sleep(3*time.Second + time.Duration(round)*100*time.Millisecond)
			r.Client(1).Do("SETRANGE", key, fmt.Sprint(size-1), "x")
			wait()
			time.Sleep(8 * time.Second)
			if values := r.valkey.Values(inValkey + key); len(values) != 1 || len(values[0]) != size {
				t.Errorf("Valkey has %d versions of %s, want one complete version", len(values), key)
			}
		}
		r.expectProblems(1)
	})
}

func TestLargestPendingKeyRefusesNoOther(t *testing.T) {
	runOnCluster(t, func(r rig) {
		r.setMemory(largeMemory)
		conn, large := r.Client(1), r.keysAt(0, 1)[0]
		conn.Do("SET", large, "v")
		r.valkey.SetDown(0, true)
		conn.Expect(fmt.Sprint("#", 64<<20), "SETRANGE", large, fmt.Sprint(64<<20-1), "x")
		time.Sleep(6 * time.Second)
		conn.Expect("OK", "SET", r.keysAt(1, 1)[0], "v")
		conn.Expect("#1", "DEL", large)
	})
}

func TestFullValkeyRunsWhatRedisAllows(t *testing.T) {
	const take = "local job = redis.call('RPOP', KEYS[1]) redis.call('HSET', KEYS[2], job, 'running') return job"
	allowed := []struct{ want, request string }{
		{"f", "RPOP jobs"}, {"[jobs e]", "BRPOP jobs 1"}, {"d", "LMOVE jobs active RIGHT LEFT"}, {"OK", "LTRIM log 0 0"},
		{"#1", "EXPIRE text 9000"}, {"#1", "SREM set a"}, {"[a 1]", "ZPOPMIN sorted"}, {"#1", "HDEL hash f"},
	}
	for _, denied := range []string{"", "eval"} {
		for host := 1; host <= 2; host++ {
			run(t, cluster.Options{}, func(r rig) {
				r.turnOn()
				conn, worker := r.Client(host), r.Client(host)
				conn.Run("RPUSH jobs a b c d e f", "RPUSH log 1 2", "SET text v", "SADD set a b", "ZADD sorted 1 a 2 b", "HSET hash f 1 g 2")
				r.leaveToValkey("jobs", "log", "text", "set", "sorted", "hash")
				worker.Send("BLMOVE", "active", "seen", "LEFT", "LEFT", "0")
				r.valkey.Deny(denied)
				r.valkey.SetFull(true)
				conn.Run("SET first v")
				time.Sleep(10 * time.Second)

				for _, step := range allowed {
					conn.Expect(step.want, strings.Fields(step.request)...)
				}
				conn.Expect("c", "EVAL", take, "2", "jobs", "states")
				if got := worker.Receive(); got != "d" {
					t.Errorf("the blocked worker gets %s, want d", got)
				}
				for _, request := range [][]string{{"LPUSH", "jobs", "g"}, {"LPUSH", "seen", "g"}, {"SET", "other", "v"}, {"SET", "first", "longer"},
					{"EVAL", "redis.call('SET', 'other', 'v') return redis.call('RPOP', 'jobs')", "0"}} {
					if reply := conn.Do(request...); !strings.Contains(reply, "OOM") {
						t.Errorf("%s = %s, want OOM", request, reply)
					}
				}
				if replies, _ := pipeline(conn, []string{"MULTI", "RPOP jobs", "LPUSH other x", "EXEC"}); !strings.HasPrefix(replies[3], "-EXECABORT") {
					t.Errorf("a transaction that needs memory: %s, want EXECABORT", replies)
				}
				conn.Expect("OK", "SET", "first", "w")
				if denied == "" {
					r.expectProblems(1, "OOM")
				} else {
					r.expectProblems(1, "OOM", "lacks +eval")
				}

				r.valkey.SetFull(false)
				conn.Until("OK", "SET", "other", "v")
				time.Sleep(time.Second)
				r.leaveToValkey("jobs", "seen", "states", "log")
				conn.Expect("[a b]", "LRANGE", "jobs", "0", "-1")
				conn.Expect("[d]", "LRANGE", "seen", "0", "-1")
				conn.Expect("running", "HGET", "states", "c")
				conn.Expect("#1", "LLEN", "log")
			})
		}
	}
}

// LTRIM frees memory in a full Valkey. The list stays non-empty, so Valkey must accept its shorter version
// despite being over maxmemory.
func TestTrimmingFreesAFullValkey(t *testing.T) {
	for _, jobs := range []int{4, 40} { // a small and a large value
		run(t, cluster.Options{}, func(r rig) {
			r.turnOn()
			conn := r.Client(2)
			for i := range jobs {
				conn.Do("RPUSH", "jobs", page(i))
			}
			time.Sleep(time.Second)
			r.valkey.SetMaxMemory(jobs * pageSize * 3 / 4)
			conn.Run("SET first v")
			if reply := conn.Words("SET second v"); !strings.HasPrefix(reply, "-OOM") {
				t.Errorf("Valkey is not full: %s", reply)
			}
			conn.Expect("OK", "LTRIM", "jobs", fmt.Sprint(jobs/2), "-1")
			time.Sleep(2 * time.Second)
			conn.Expect("OK", "SET", "second", "v")
			r.expectProblems(1)
			r.leaveToValkey("jobs", "first")
			conn.Expect(page(jobs/2), "LPOP", "jobs")
		})
	}
}

// SPDX-License-Identifier: Apache-2.0

//go:build ci

package backing_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/invitation"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/respconn"
)

const fewKeys = 8

// holding returns a ccf file that limits each database to the given number of keys in memory.
func holding(keys int) string {
	return fmt.Sprintf("%sMaxObjects=%d\n", invitation.Regions, keys)
}

// runWithFewKeys runs test on hosts that keep at most fewKeys keys per database in memory, and the rest in
// Valkey. Host 3, if started, is a light host, which caches keys but is not a replica.
func runWithFewKeys(t *testing.T, test func(r rig)) {
	run(t, cluster.Options{File: cluster.Same(holding(fewKeys)), Light: 3}, func(r rig) {
		r.turnOn()
		test(r)
	})
}

// evictAll writes filler keys to push all other keys out of memory.
func evictAll(conn *respconn.Conn) {
	for range 4 {
		conn.Run(numbered(2*fewKeys, "SET filler%d v")...)
	}
	time.Sleep(time.Second) // wait until the tier has confirmed these writes
}

func (r rig) setTierDelay(host int, delay time.Duration) {
	r.Net.SetDelay(cluster.Addr(host), cluster.Addr(tierHost), delay)
}

var stored = []string{"SET a 1", "SET b 2", "RPUSH list b a", "SET next a", "XADD stream 1-1 f v"}

// missing lists request sequences that use the keys in stored, each with the expected reply to its last request.
var missing = []struct {
	want     string
	requests []string
}{
	{"nil", []string{"GET absent"}},
	{"[1 nil 2]", []string{"MGET a absent b"}},
	{"#2", []string{"INCR a"}},
	{"#2", []string{"DEL a absent b"}},
	{"[#2 #3]", []string{"MULTI", "INCR a", "INCR b", "EXEC"}},
	{"[1 2]", []string{"MULTI", "GET a", "GET b", "EXEC"}},
	{"[#2]", []string{"WATCH b absent", "MULTI", "INCR a", "EXEC"}},
	{"[1]", []string{"WATCH b", "MULTI", "GET a", "EXEC"}},
	{"nil", []string{"WATCH b", "INCR b", "MULTI", "INCR a", "EXEC"}},
	{"#2", []string{`EVAL "redis.call('INCR', 'b') return redis.call('INCR', redis.call('GET', 'next'))" 0`, "DECR b"}},
	{"1", []string{`EVAL_RO "return redis.call('GET', redis.call('GET', 'next'))" 0`}},
	{"[a b]", []string{"SORT_RO list BY *"}},
	{"b", []string{"LMOVE list other LEFT LEFT"}},
	{"[[stream [[1-1 [f v]]]]]", []string{"XREAD BLOCK 0 STREAMS stream 0"}},
	{"[next]", []string{"KEYS n*"}},
	{"[0 [list]]", []string{"SCAN 0 COUNT 1000 TYPE list"}},
	{fmt.Sprint("#", len(stored)+2*fewKeys), []string{"SET a 1", "DBSIZE"}},
}

// tryMissing runs each sequence in missing on a host, after evicting the keys. The during callback must call send, and
// can inject faults around it.
func (r rig) tryMissing(host int, during func(send func())) {
	primary, conn := r.Client(1), r.Client(host)
	for _, m := range missing {
		primary.Run("FLUSHDB")
		primary.Run(stored...)
		evictAll(primary)
		during(func() {
			if replies, _ := pipeline(conn, m.requests); replies[len(replies)-1] != m.want {
				r.T.Errorf("h%d: %q: %q, want %s", host, m.requests, replies, m.want)
			}
		})
	}
}

// Fetching a key from the tier does not block other clients. A fetch that held the command lock would also stop the
// simulated clock.
func TestMissHoldsUpNoOtherClient(t *testing.T) {
	runWithFewKeys(t, func(r rig) {
		r.Boot(3)
		other := r.Client(1)
		other.Run("SELECT 1")
		for host := range r.Nodes {
			r.tryMissing(host, func(send func()) {
				r.setTierDelay(1, 20*time.Millisecond)
				defer r.setTierDelay(1, cluster.Hop)
				defer meanwhile(func(int) {
					if _, trips := pipeline(other, []string{"MULTI", "PING", "EXEC"}); trips > 0 {
						t.Errorf("h%d: another client has waited for %d round trips", host, trips)
					}
					time.Sleep(5 * time.Millisecond)
				})()
				send()
			})
		}
	})
}

// A replica forwards commands on evicted keys to the primary. It must not read Valkey itself, because Valkey
// may lack recent writes.
func TestReplicaRelaysWhatItLacks(t *testing.T) {
	runWithFewKeys(t, func(r rig) {
		r.Partition(2, tierHost)
		r.tryMissing(2, func(send func()) { send() })
	})
}

func TestClientCachesNoKeyThatItsHostLacks(t *testing.T) {
	runWithFewKeys(t, func(r rig) {
		primary, conn := r.Client(1), r.Client(2)
		primary.Run("SET a 1")
		evictAll(primary)
		conn.Do("HELLO", "3")
		conn.Run("CLIENT TRACKING ON")
		conn.Expect("1", "GET", "a")
		if push := conn.Receive(); push != ">invalidate [a]<" {
			t.Errorf("push after GET = %s, want an invalidation of a", push)
		}
	})
}

func TestBlockedReadsOutlastEvictions(t *testing.T) {
	runWithFewKeys(t, func(r rig) {
		primary := r.Client(1)
		primary.Run("RPUSH active old", "XADD stream 1-1 f v")
		var movers, readers []*respconn.Conn
		for host := 1; host <= 2; host++ {
			movers, readers = append(movers, r.Client(host)), append(readers, r.Client(host))
			movers[host-1].Send("BLMOVE", "waiting", "active", "LEFT", "RIGHT", "0")
			readers[host-1].Send("XREAD", "BLOCK", "0", "STREAMS", "stream", "$")
			time.Sleep(time.Second)
		}
		evictAll(primary)
		primary.Run("RPUSH waiting 0 1", "XADD stream 2-1 f w")
		for i := range movers {
			if job, entry := movers[i].Receive(), readers[i].Receive(); job != fmt.Sprint(i) || entry != "[[stream [[2-1 [f w]]]]]" {
				t.Errorf("h%d: BLMOVE = %s, XREAD = %s; want the next job and entry 2-1", i+1, job, entry)
			}
		}
		primary.Expect("[old 0 1]", "LRANGE", "active", "0", "-1")
	})
}

func TestReadThatBlockedBeforeTheTier(t *testing.T) {
	run(t, cluster.Options{}, func(r rig) {
		primary, mover, reader := r.Client(1), r.Client(2), r.Client(2)
		primary.Run("RPUSH active old", "XADD stream 1-1 f v")
		mover.Send("BLMOVE", "waiting", "active", "LEFT", "RIGHT", "0")
		reader.Send("XREAD", "BLOCK", "0", "STREAMS", "stream", "$")
		r.turnOn()
		writePages(primary, pages)
		r.Partition(2, tierHost)
		primary.Run("RPUSH waiting new", "XADD stream 2-1 f w")
		if job, entry := mover.Receive(), reader.Receive(); job != "new" || entry != "[[stream [[2-1 [f w]]]]]" {
			t.Errorf("BLMOVE = %s, XREAD = %s; want new and entry 2-1", job, entry)
		}
		primary.Expect("[old new]", "LRANGE", "active", "0", "-1")
	})
}

func TestScriptThatNamesOtherKeysEachTime(t *testing.T) {
	const script = "local t = redis.call('TIME') redis.call('INCR', 'runs') return redis.call('INCR', t[1] .. t[2])"
	runWithFewKeys(t, func(r rig) {
		for host := range r.Nodes {
			r.Client(host).Expect("#1", "EVAL", script, "0")
		}
		r.Client(1).Expect("2", "GET", "runs")
	})
}

// A script restarts after it has fetched a key from the tier. If it drew a new random number then,
// the branch that needs the key would be taken in a quarter of the runs instead of half.
func TestRestartedScriptRepeatsItsRandomNumbers(t *testing.T) {
	const (
		script = "if math.random() < 0.5 then return redis.call('INCR', ARGV[1]) end return 0"
		runs   = 1000
	)
	runWithFewKeys(t, func(r rig) {
		for host := range r.Nodes {
			conn, writes := r.Client(host), 0
			for i := range runs {
				if conn.Do("EVAL", script, "0", fmt.Sprint(host, "-", i)) == "#1" {
					writes++
				}
			}
			// These bounds are eight standard deviations from the mean.
			if writes < 375 || writes > 625 {
				t.Errorf("host %d: %d of %d runs wrote, want about half", host, writes, runs)
			}
		}
	})
}

func TestPutIfAbsentFindsAKeyOfTheTier(t *testing.T) {
	runWithFewKeys(t, func(r rig) {
		primary := r.Client(1)
		for host, n := range r.Nodes {
			key := fmt.Sprint("lock", host)
			for i, taken := range []bool{false, true} {
				evictAll(primary)
				rep, err := n.Do(r.T.Context(), cache.Command{Op: cache.PutIfAbsent, Region: "RespDB0", Key: key, Value: cache.Value{Bytes: fmt.Sprint(i)}})
				if err != nil || rep.Found != taken {
					t.Errorf("h%d: PutIfAbsent = %+v, %v; want Found = %v", host, rep, err, taken)
				}
			}
			primary.Expect("0", "GET", key)
		}
	})
}

// A key whose TTL was extended just before it expired survives a failover, although the replica had evicted the key
// and the version in the tier has expired.
func TestKeyThatIsRenewedInItsLastMomentOutlastsThePrimary(t *testing.T) {
	file := func(host int) string { return holding(map[int]int{1: 1000, 2: fewKeys}[host]) }
	run(t, cluster.Options{File: file}, func(r rig) {
		r.turnOn()
		primary, reader := r.Client(1), r.Client(2)
		primary.Run("HSET session user 7", "EXPIRE session 10")
		evictAll(primary)
		time.Sleep(8 * time.Second)
		r.Partition(1, tierHost)
		fmt.Fprint(primary, "HINCRBY session views 1\r\nEXPIRE session 900\r\nSET renewed yes\r\n")
		reader.Until("yes", "GET", "renewed")
		time.Sleep(2 * time.Second)
		r.Kill(1)
		reader.Expect("[7 1]", "HMGET", "session", "user", "views")
	})
}

func TestExpiredKeyOfTheTierIsGone(t *testing.T) {
	runWithFewKeys(t, func(r rig) {
		conn := r.Client(1)
		conn.Run("SET brief v EX 1", "RPUSH queue a", "EXPIRE queue 1")
		evictAll(conn)
		time.Sleep(2 * time.Second)
		conn.Expect("nil", "GET", "brief")
		conn.Expect("#0", "PERSIST", "brief")
		conn.Expect("[]", "KEYS", "[bq]*")
		conn.Expect("#1", "RPUSH", "queue", "b")
		conn.Expect("#-1", "TTL", "queue")
	})
}

// Writes that have not reached the tier survive a failover, even if the replica had evicted their keys and its memory
// is full.
func TestNextPrimaryWritesWhatTheTierLacks(t *testing.T) {
	file := func(host int) string { return holding(map[int]int{1: 1000, 2: fewKeys}[host]) }
	run(t, cluster.Options{File: file}, func(r rig) {
		r.turnOn()
		primary, reader := r.Client(1), r.Client(2)
		primary.Run(stored...)
		evictAll(primary)
		time.Sleep(time.Second) // wait until the tier has confirmed these writes
		r.Partition(1, tierHost)
		writes := []string{"MULTI", "INCR a", "RPUSH list c", "EXPIRE stream 900", "DEL b", "EXEC", "RPUSH list d"}
		fmt.Fprint(primary, strings.Join(append(writes, numbered(2*fewKeys, "SET other%d v")...), "\r\n"), "\r\n")
		reader.Until("2", "GET", "a")
		r.Kill(1)
		if replies, _ := pipeline(reader, []string{"MGET a b", "LRANGE list 0 -1", "PERSIST stream"}); fmt.Sprint(replies) != "[[2 nil] [b a c d] #1]" {
			t.Errorf("the next primary has %s, want [[2 nil] [b a c d] #1]", replies)
		}
	})
}

func TestShortBlockingPopFindsAJobInValkey(t *testing.T) {
	for host := 1; host <= 2; host++ {
		run(t, cluster.Options{}, func(r rig) {
			r.turnOn()
			conn := r.Client(host)
			conn.Run("RPUSH jobs a", "RPUSH more b")
			r.leaveToValkey("jobs", "more")
			r.setTierDelay(1, 300*time.Millisecond)
			conn.Expect("[jobs a]", "BRPOP", "empty", "jobs", "0.001")
			conn.Expect("b", "BLMOVE", "more", "active", "LEFT", "LEFT", "0.001")
			conn.Expect("nil", "BRPOP", "absent", "0.001")
			conn.Expect("#1", "RPUSH", "absent", "c")
			conn.Expect("c", "RPOP", "absent")
		})
	}
}

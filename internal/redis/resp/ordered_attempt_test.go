// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/internal/redis/resp"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
)

const (
	addScript  = `EVAL "return redis.call('exists', KEYS[1]) < 1 and redis.call('setex', KEYS[1], 60, 1)" 1 `
	pollScript = `EVAL "local job = redis.call('lpop', KEYS[1]) if job then redis.call('zadd', 'z', 5, job) end return job" 1 `
)

var attemptedKeys = []string{"SET s v", "SET ttl v EX 100", "HSET h f v", "SADD set m", "RPUSH l a", "ZADD z 1 m",
	"XADD x 1 f v", "XGROUP CREATE x g 0", "XREADGROUP GROUP g c STREAMS x >"}

// conditionalRequests holds pairs of similar requests. On the data that attemptedKeys creates, the first request
// changes nothing and the second modifies a key.
var conditionalRequests = [][2]string{
	{addScript + "s", addScript + "none"},
	{pollScript + "none", pollScript + "l"},
	{"EVALSHA {poll} 1 none", "EVALSHA {poll} 1 l"},
	{"SET s w NX EX 60", "SET none w NX EX 60"},
	{"SET s w NX GET", "SET s w XX GET"},
	{"SET s w IFEQ other", "SET s w IFEQ v"},
	{"SETNX s w", "SETNX none w"},
	{"MSETNX none w s w", "MSETNX none w other w"},
	{"DEL none other", "DEL none s"},
	{"UNLINK none", "UNLINK h"},
	{"DELIFEQ s other", "DELIFEQ s v"},
	{"GETDEL none", "GETDEL s"},
	{"GETEX none EX 60", "GETEX s EX 60"},
	{"EXPIRE none 60", "EXPIRE s 60"},
	{"PEXPIRE ttl 60000 NX", "PEXPIRE s 60000 NX"},
	{"EXPIREAT none 1", "EXPIREAT s 1"},
	{"PEXPIREAT s 1 XX", "PEXPIREAT ttl 1 XX"},
	{"PERSIST s", "PERSIST ttl"},
	{"HSETNX h f w", "HSETNX h g w"},
	{"HDEL h g", "HDEL h g f"},
	{"HGETDEL h FIELDS 1 g", "HGETDEL h FIELDS 1 f"},
	{"SADD set m", "SADD set m n"},
	{"SREM set n", "SREM set m"},
	{"SPOP none", "SPOP set"},
	{"SMOVE set other n", "SMOVE set other m"},
	{"LPOP none", "LPOP l"},
	{"RPOP none 2", "RPOP l 2"},
	{"LMPOP 2 none other LEFT", "LMPOP 2 none l LEFT"},
	{"LMOVE none l LEFT LEFT", "LMOVE l none LEFT LEFT"},
	{"RPOPLPUSH none l", "RPOPLPUSH l none"},
	{"LPUSHX none b", "LPUSHX l b"},
	{"RPUSHX none b", "RPUSHX l b"},
	{"LREM l 0 b", "LREM l 0 a"},
	{"LTRIM l 0 9", "LTRIM l 1 9"},
	{"ZADD z NX 2 m", "ZADD z GT 2 m"},
	{"ZREM z n", "ZREM z m"},
	{"ZPOPMIN none", "ZPOPMIN z"},
	{"ZPOPMAX none", "ZPOPMAX z"},
	{"ZMPOP 1 none MIN", "ZMPOP 1 z MIN"},
	{"ZREMRANGEBYSCORE z 2 9", "ZREMRANGEBYSCORE z 0 9"},
	{"ZREMRANGEBYRANK z 1 9", "ZREMRANGEBYRANK z 0 9"},
	{"ZREMRANGEBYLEX z [n +", "ZREMRANGEBYLEX z - +"},
	{"XACK x g 2", "XACK x g 1"},
	{"XDEL x 2", "XDEL x 1"},
	{"XDELEX x ACKED IDS 1 1", "XDELEX x IDS 1 1"},
	{"XACKDEL x g IDS 1 2", "XACKDEL x g IDS 1 1"},
	{"DELEX s IFNE v", "DELEX s IFEQ v"},
	{"SET s w IFNE v", "SET none w IFNE v"},
	{"FCALL pop 1 none", "FCALL pop 1 l"},
}

// expectAnsweredBy checks the prefix of the last reply, and whether the primary was involved. In virtual time, only a
// forwarded request takes any time.
func expectAnsweredBy(conn *respconn.Conn, primary bool, want string, requests ...string) {
	conn.T.Helper()
	got, took := clustertest.Timed(conn, requests...)
	if !strings.HasPrefix(got, want) || (took > 0) != primary {
		conn.T.Errorf("%.200q: got %s after %v; want %s, from the primary: %t", requests, got, took, want, primary)
	}
}

func expectReplicaAnswers(conn *respconn.Conn, want string, requests ...string) {
	conn.T.Helper()
	expectAnsweredBy(conn, false, want, requests...)
}

func expectForwarded(conn *respconn.Conn, want string, requests ...string) {
	conn.T.Helper()
	expectAnsweredBy(conn, true, want, requests...)
}

// describeKeys summarizes the keys that conditionalRequests use: each key's DUMP and whether it exists without a TTL,
// and the length and pending entries of the stream x.
func describeKeys(conn *respconn.Conn) (all string) {
	for _, key := range strings.Fields("s ttl h set l z none other") {
		all += fmt.Sprintf("%s %q %t; ", key, conn.Do("DUMP", key), conn.Do("TTL", key) == "#-1")
	}
	return all + conn.Words("XLEN x") + conn.Words("XPENDING x g")
}

// A replica serves a conditional write locally if it changes nothing, and forwards it otherwise. For comparison,
// the primary runs each request in database 1.
func TestReplicaForwardsOnlyWhatChangesKeys(t *testing.T) {
	withTwoDatabases(t, 2, func(c *cluster.Cluster) {
		primary, replica, control := c.Client(1), c.Client(2), clustertest.InDatabase(c, 1, "1")
		source := strings.Split(pollScript, `"`)[1]
		withHash := strings.NewReplacer("{poll}", replica.Do("SCRIPT", "LOAD", source))
		replica.Do("SCRIPT", "LOAD", strings.Split(addScript, `"`)[1])
		replica.Do("FUNCTION", "LOAD", "#!lua name=a\nredis.register_function('pop', function(keys) return redis.call('lpop', keys[1]) end)")
		tested := map[string]bool{}
		for _, pair := range conditionalRequests {
			tested[strings.Fields(pair[0])[0]] = true
			for _, conn := range []*respconn.Conn{primary, control} {
				conn.Try(append([]string{"FLUSHDB"}, attemptedKeys...)...)
			}
			clustertest.Settle()
			for i, request := range pair {
				request = withHash.Replace(request)
				want := control.Try(request)
				clustertest.Settle()
				expectAnsweredBy(replica, i == 1, want, request)
				if got, want := describeKeys(primary), describeKeys(control); got != want {
					t.Errorf("%s leaves\n%s\ninstead of\n%s", request, got, want)
				}
			}
		}
		for _, cmd := range resp.Rows() {
			if cmd.MayChangeNothing([][]byte{nil, nil, []byte("nx"), []byte("nx")}) && !tested[cmd.Name] {
				t.Errorf("%s has no entry in conditionalRequests", cmd.Name)
			}
		}
	})
}

func TestReplicaForwardsWhatThePrimaryMayAnswerDifferently(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		replica := c.Client(2)
		replica.Run("SET s v", "SET ttl v EX 100", "SET brief v PX 900", "HSET h f v", "HPEXPIRE h 900 FIELDS 1 f")
		replica.Run("RPUSH long" + strings.Repeat(" item", 200))
		expectForwarded(replica, "nil", "SET brief w NX")
		expectForwarded(replica, "#0", "HSETNX h f w")
		expectForwarded(replica, "#0", "EXPIRE ttl 50 GT")
		expectForwarded(replica, "#0", "LREM long 0 other")
		expectForwarded(replica, "-WRONGTYPE", "LPOP s")
		expectForwarded(replica, "[#0]", "MULTI", "DEL none", "EXEC")
		expectForwarded(replica, "*", "BLPOP none 0.01", "ECHO *")
		for _, call := range []string{"'time'", "'publish', 'c', 'm'", "'select', 1", "'dbsize'", "'object', 'idletime', 's'", "'lpop', 's'"} {
			script := "redis.pcall(" + call + ") return 1"
			replica.Do("SCRIPT", "LOAD", script)
			expectForwarded(replica, "#1", `EVAL "`+script+`" 0`)
		}
		// A request must see the earlier writes of its pipeline.
		expectForwarded(replica, "#1", "SET new v", "DEL new")
		expectForwarded(replica, "OK", "DEL s", "SET s w NX")
		expectReplicaAnswers(replica, "nil", "DEL new", "LPOP none", "SET s x NX")
	})
}

// A replica first tries a script locally, and forwards it only if it writes. A script that uses randomness or time
// must always be forwarded. Otherwise, a random write would have to be chosen on both hosts, and would happen too
// rarely.
func TestAttemptEndsAtAnUndeterminedInput(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		replica := c.Client(2)
		replica.Run(attemptedKeys...)
		for input, forwarded := range map[string]bool{
			"math.random()": true, "pcall(math.random)": true, "os.clock()": true, "tostring({})": true,
			"redis.call('srandmember', 'set')": true, "redis.call('hrandfield', 'h')": true,
			"redis.call('zrandmember', 'z')": true, "redis.call('pttl', 'ttl')": true,
			"math.randomseed(7) math.random()": false, "tostring(1)": false, "redis.call('smembers', 'set')": false,
		} {
			replica.Do("SCRIPT", "LOAD", input+" return 1")
			clustertest.Settle()
			expectAnsweredBy(replica, forwarded, "#1", `EVAL "`+input+` return 1" 0`)
		}
	})
}

// DEL on a replica must remove a key that looks expired there while a renewal of its TTL is still in transit.
func TestAttemptSeesARenewalInTransit(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		primary, replica := c.Client(1), c.Client(2)
		primary.Run("SET session v PX 1000")
		time.Sleep(980 * time.Millisecond)
		c.Delay(1, 2, 100*time.Millisecond)
		primary.Send("EXPIRE", "session", "900")
		time.Sleep(50 * time.Millisecond)
		replica.Expect("#1", "DEL", "session")
		expectNext(primary, "#1")
	})
}

func TestAttemptShowsNoUncommittedWrite(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		primary, quick, slow := c.Client(1), c.Client(2), c.Client(3)
		c.Delay(1, 3, slowHop)
		primary.Send("SET", "lock", "owner")
		clustertest.Settle()
		expectReplicaAnswers(quick, "#0", "DEL other")
		quick.Expect("nil", "SET", "lock", "second", "NX")
		slow.Expect("#1", "EXISTS", "lock")
	})
}

func TestAttemptNeedsALease(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		replica := c.Client(2)
		replica.Run("SET k old")
		fallBehind(c)
		replica.Expect("#1", "DELIFEQ", "k", "new")
	})
}

func TestAbandonedAttemptLeavesNoTrace(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		admin, client, monitor := c.Client(2), c.Client(2), c.Client(2)
		admin.Run("SET s v", "ACL SETUSER app on >pw ~* +@all -hget")
		client.Run("AUTH app pw")
		regionReads := func() (reads uint64) {
			for _, host := range c.Running() {
				for _, r := range c.Nodes[host].Status().Regions {
					reads += r.Stats.Hits + r.Stats.Misses
				}
			}
			return reads
		}
		const reads = "redis.call('get', 's') redis.call('get', 'none') "
		for _, script := range []string{reads + "return redis.call('incr', 'n')", reads + "return redis.call('del', 'none')"} {
			admin.Run("CONFIG RESETSTAT")
			before := regionReads()
			client.Do("EVAL", script, "0")
			got := fmt.Sprint(infoField(admin, "keyspace_hits"), infoField(admin, "keyspace_misses"), infoField(admin, "total_error_replies"), "/", regionReads()-before)
			if got != "110/2" {
				t.Errorf("%s: hits, misses, errors/region reads = %s, want 110/2", script, got)
			}
		}

		clustertest.ExpectError(client, "WRONGTYPE", "LPOP", "s")
		clustertest.ExpectError(client, "hget", "EVAL", "return redis.call('hget', 'h', 'f')", "0")
		if errors := infoField(admin, "total_error_replies"); errors != "2" {
			t.Errorf("total_error_replies = %s, want 2", errors)
		}
		expectPart(admin, "count #1 ", "ACL LOG")

		client.Expect("#2", "EVAL", "redis.log(redis.LOG_WARNING, 'just once') return redis.call('incr', 'n')", "0")
		if lines := strings.Count(c.Nodes[1].Log()+c.Nodes[2].Log(), "just once"); lines != 1 {
			t.Errorf("the script logged %d lines, want 1", lines)
		}

		monitor.Run("MONITOR")
		client.Do("EVAL", reads+"return redis.call('incr', 'n')", "0")
		client.Run("ECHO end")
		for _, want := range []string{`"EVAL"`, `"ECHO"`} {
			if line := monitor.Receive(); !strings.Contains(line, want) {
				t.Errorf("MONITOR shows %s instead of %s", line, want)
			}
		}
	})
}

// As in Redis, CLIENT PAUSE and min-replicas-to-write apply even to writes that would change nothing.
func TestAttemptObeysWhatStopsWrites(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		replica := c.Client(2)
		replica.Run("CLIENT PAUSE 500 WRITE")
		if _, took := clustertest.Timed(replica, "DEL none"); took < 400*time.Millisecond {
			t.Errorf("DEL during the pause took %v, want at least 400ms", took)
		}
		replica.Run("CONFIG SET min-replicas-to-write 2")
		clustertest.ExpectError(replica, "NOREPLICAS", "DEL", "none")
		clustertest.ExpectError(replica, "NOREPLICAS", "EVAL", "return redis.call('del', 'none')", "0")
		replica.Run("CONFIG SET min-replicas-to-write 1")
		expectReplicaAnswers(replica, "#0", "DEL none")
	})
}

func TestAttemptInFullMemory(t *testing.T) {
	cluster.Run(t, cluster.Options{ConfigureNode: withTwoMegabytes}, func(c *cluster.Cluster) {
		replica := c.Client(2)
		replica.Run("CONFIG SET maxmemory-policy volatile-lru", "SET lock owner")
		fillKeys(replica, "page", 300, "EX", "1000")
		time.Sleep(time.Second)
		expectReplicaAnswers(replica, "nil", "SET lock other NX")

		if refused := fillKeys(replica, "kept", 300); refused == 0 {
			t.Fatal("memory is not full")
		}
		time.Sleep(time.Second)
		clustertest.ExpectError(replica, "OOM", "SET", "lock", "other", "NX")
		clustertest.ExpectError(replica, "OOM", "EVAL", "return redis.call('setnx', 'lock', 'other')", "0")
		expectReplicaAnswers(replica, "nil", "LPOP none")
	})
}

// A replica mostly stops trying a script locally if the script keeps writing and has to be forwarded anyway. Local
// execution resumes once the script stops writing.
func TestAttemptsBackOffAndResume(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		replica := c.Client(2)
		for i := range 40 {
			replica.Try(fmt.Sprint(addScript, i))
		}
		expectReplicaAnswers(replica, "#0", "DEL none")
		forwarded := 0
		for range 40 {
			if _, took := clustertest.Timed(replica, addScript+"0"); took > 0 {
				forwarded++
			}
		}
		if forwarded == 0 || forwarded >= 32 {
			t.Errorf("%d of 40 requests were forwarded, want 1 to 31", forwarded)
		}
	})
}

func TestLightHostMakesNoAttempt(t *testing.T) {
	clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
		c.Client(1).Run("SET k v")
		expectForwarded(c.Client(3), "#1", "DEL k")
		expectReplicaAnswers(c.Client(2), "#0", "DEL k")
	})
}

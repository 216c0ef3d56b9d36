// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
)

// A specimen is a sample key of one data type, with two write commands that do not change the key's TTL.
type specimen struct{ key, first, second string }

var specimens = []specimen{
	{"counter", "INCR counter", "INCRBY counter 10"},
	{"text", "APPEND text a", "APPEND text b"},
	{"hash", "HSET hash old 1", "HINCRBY hash new 2"},
	{"growing", "HSET growing old 1", "HSET growing new " + strings.Repeat("x", 20_000)},
	{"set", "SADD set old", "SADD set new"},
	{"zset", "ZADD zset 1 old", "ZINCRBY zset 2 new"},
	{"list", "RPUSH list old", "LPUSH list new"},
	{"stream", "XADD stream 1-* old 1", "XADD stream 1-* new 2"},
}

func asCall(request string) string {
	return "redis.call('" + strings.Join(strings.Fields(request), "','") + "') "
}

// withDeadlines returns the contents of the selected database, followed by the PEXPIRETIME of each key in specimens.
func withDeadlines(c *respconn.Conn) string {
	all := strings.ReplaceAll(clustertest.ContentsOf(c), "xxxxxxxxxx", "")
	for _, s := range specimens {
		all += " " + c.Words("PEXPIRETIME "+s.key)
	}
	return all
}

// A replica applies a write as of the time when the primary ran it, even if the old TTL has since passed and the
// replica has reported the key as expired.
func TestReplicaAppliesAtThePrimarysTime(t *testing.T) {
	for name, wait := range map[string]time.Duration{"renewed": 990 * time.Millisecond, "created again": 1010 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			clustertest.InPersistentCluster(t, 2, func(c *cluster.Cluster) {
				primary, replica := c.Client(1), c.Client(2)
				first := []string{"HSET fields old 1 kept 1", "HPEXPIRE fields 1000 FIELDS 1 old"}
				second := []string{"HINCRBY fields old 1", "HEXPIRE fields 900 FIELDS 1 old"}
				for _, s := range specimens {
					first = append(first, s.first, "PEXPIRE "+s.key+" 1000")
					second = append(second, s.second, "EXPIRE "+s.key+" 900")
				}
				primary.Try(first...)
				time.Sleep(wait)
				c.Delay(1, 2, 100*time.Millisecond)
				written := make(chan string)
				go func() { written <- primary.Try(second...) }()
				time.Sleep(50 * time.Millisecond)
				for _, s := range specimens {
					replica.Expect("#0", "EXISTS", s.key)
				}
				clustertest.ExpectContents(replica, "fields=1 kept")
				<-written
				want := withDeadlines(primary)
				if renewed := strings.Contains(want, "counter=11"); renewed != (name == "renewed") {
					t.Fatalf("the primary has %s, want the keys to have been %s", want, name)
				}
				if got := withDeadlines(replica); got != want {
					t.Errorf("the replica has\n%s\nwant, as on the primary,\n%s", got, want)
				}
			})
		})
	}
}

func TestReplicaRemovesByTheTimeOfAnIdleLog(t *testing.T) {
	clustertest.InPersistentCluster(t, 2, func(c *cluster.Cluster) {
		replica := c.Client(2)
		replica.Run("SET a 1 PX 100", "HSET h f 1", "HPEXPIRE h 100 FIELDS 1 f")
		time.Sleep(time.Minute)
		replica.Expect("#0", "DBSIZE")
	})
}

// No key or field expires while a script runs, even if housekeeping is due and keyspace notifications are enabled.
func TestNothingExpiresWithinAScript(t *testing.T) {
	const script = withNap + `local function look()
	  return table.concat({redis.call('pttl', 'n'), redis.call('hget', 'h', 'f'), redis.call('hpttl', 'h', 'fields', 1, 'f')[1], #redis.call('keys', '*')}, ' ')
	end
	local before = look()
	nap(31000)
	local after = look()
	redis.call('set', 'at', 1, 'pxat', ARGV[1])
	return {before == after, redis.call('incr', 'n')}`
	clustertest.InBothModes(t, 2, func(c *cluster.Cluster, on func(int) *respconn.Conn) {
		for host := range c.Nodes {
			on(host).Run("CONFIG SET notify-keyspace-events KEA")
		}
		client, at := on(2), fmt.Sprint(time.Now().Add(time.Hour).UnixMilli())
		client.Run("SET n 5 PX 500", "HSET h f 1", "HPEXPIRE h 500 FIELDS 1 f")
		client.Expect("[#1 #6]", "EVAL", script, "0", at)
		time.Sleep(10 * time.Millisecond)
		for host := range c.Nodes {
			clustertest.ExpectContents(on(host), "at=1")
			on(host).Expect("#"+at, "PEXPIRETIME", "at")
		}
	})
}

// A write forwarded by a replica must not run in the middle of a script on the primary, even if the script takes only
// a few milliseconds.
func TestWriteOfAReplicaWaitsForAShortScript(t *testing.T) {
	clustertest.InPersistentCluster(t, 2, func(c *cluster.Cluster) {
		primary, replica := c.Client(1), c.Client(2)
		replica.Run("RPUSH log first")
		c.Delay(2, 1, 3*time.Millisecond)
		replica.Send("RPUSH", "log", "follower")
		primary.Expect("#2", "EVAL", withNap+"nap(8) return redis.call('rpush', 'log', 'script')", "0")
		expectPrefix(t, replica.Receive(), "#3")
		clustertest.ExpectContents(replica, "log=[first script follower]")
	})
}

// A command sees one instant, even if another goroutine with a later clock expires a key between two of its reads.
func TestReadOfSeveralKeysSeesOneInstant(t *testing.T) {
	var then atomic.Pointer[func()]
	s := newSite(t, 1, func(c *resp.Config) {
		open, memory := c.Open, c.Memory
		c.Open = func(name string) (keyspace.Store, error) {
			r, err := open(name)
			return disturbed{r, &then}, err
		}
		c.Memory = func(r keyspace.Store) *keyspace.Memory { return memory(r.(disturbed).Store) }
	})
	store, err := s.nodes[0].Store("Rep")
	if err != nil {
		t.Fatal(err)
	}
	c := s.client(0, "2")
	c.Run("SADD s a", "EXPIRE s 1000")
	then.Store(new(func() { node.OfStore(store).Keys.Table.Expire(store.Now()+2_000_000, "s") }))
	c.Expect("[]", "SDIFF", "s", "s")
	c.Expect("#0", "EXISTS", "s")
}

func TestNothingIsEvictedWithinATransaction(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		client := c.Client(2)
		client.Run("HSET h old 1", "EXPIRE h 100", "MULTI")
		for i := range 10 {
			client.Run(fmt.Sprintf("SET filler%d 1 EX 100", i))
		}
		client.Run("HSET h new 2", "EXEC")
		for host := range c.Nodes {
			clustertest.Dialogue(c.Client(host), "HLEN h -> #2", "TTL h -> #100", "DBSIZE -> #4")
		}
	}, func(c *cluster.Options) {
		c.File = cluster.Same(clustertest.OrderedFile + "jcs.region.A.cacheattributes.MaxObjects=4\n")
	})
}

// randomProgram returns one to four random Lua fragments that write keys and may sleep. In Redis, no fragment could
// leave a key without a TTL, because keys do not expire during a script.
func randomProgram(random *rand.Rand) (parts []string) {
	for range 1 + random.IntN(4) {
		s := specimens[random.IntN(len(specimens))]
		write := asCall([]string{s.first, s.second}[random.IntN(2)])
		expire := asCall(fmt.Sprint("PEXPIRE ", s.key, " ", 1+random.IntN(250)))
		nap := fmt.Sprintf("nap(%d) ", random.IntN(30))
		exists := "if " + asCall("EXISTS "+s.key) + "== 1 then "
		parts = append(parts, []string{
			exists + nap + write + "else " + write + expire + "end ",
			write + nap + expire,
			write + expire + nap + write,
			exists + asCall("RENAME "+s.key+" aside") + nap + asCall("RENAME aside "+s.key) + write + "end ",
			asCall("DEL "+s.key) + write + expire,
		}[random.IntN(5)])
	}
	return parts
}

func TestRandomProgramsWhileKeysExpire(t *testing.T) {
	for seed := range uint64(4) {
		clustertest.InPersistentCluster(t, 2, func(c *cluster.Cluster) {
			random := rand.New(rand.NewPCG(seed, 1))
			clients := []*respconn.Conn{c.Client(1), c.Client(2)}
			c.Delay(1, 2, time.Duration(1+10*seed)*time.Millisecond)
			clients[seed%2].Run("CONFIG SET notify-keyspace-events " + []string{"KEA", "K"}[seed/2])
			for round := range lab.Count(40, 100) {
				client, parts := clients[random.IntN(2)], randomProgram(random)
				last := []string{"EVAL", withNap + strings.Join(parts, ""), "0"}
				if random.IntN(2) == 0 {
					s := specimens[random.IntN(len(specimens))]
					client.Run("MULTI", s.first, "PEXPIRE "+s.key+" 20")
					client.Expect("QUEUED", last...)
					client.Run(s.second)
					last = []string{"EXEC"}
				}
				reply := client.Do(last...)
				clients[0].Do("DBSIZE") // wait for the commit, so that no time passes between the reads below
				one, two := withDeadlines(clients[0]), withDeadlines(clients[1])
				if one != two || strings.Contains(one, "#-1") || strings.Contains(reply, "ERR") {
					t.Fatalf("seed %d, round %d: %.200q = %s; want no error and equal hosts with TTLs on all keys, got\n%s\n%s", seed, round, parts, reply, one, two)
				}
			}
		})
	}
}

// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/fields"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/redistest"
	"lateral/internal/testutil/respconn"
)

// inEachMode runs a test once per region mode, on two hosts in virtual time, with region R as database 0. The
// reader is host 2 if the mode replicates values, and host 1 otherwise.
func inEachMode(t *testing.T, test func(c *cluster.Cluster, reader int)) {
	const exact = "exact\njcs.region.R.cacheattributes.Founders=2"
	for name, mode := range map[string]string{
		"local": "local", "invalidate": "invalidate", "replicate": "replicate", "ordered": "ordered",
		"exact": exact, "exact with local reads": exact + "\njcs.region.R.cacheattributes.LocalReads=true",
	} {
		t.Run(name, func(t *testing.T) {
			clustertest.InOrderedCluster(t, 1, func(c *cluster.Cluster) {
				if mode == "local" || mode == "invalidate" {
					test(c, 1)
				} else {
					test(c, 2)
				}
			}, func(c *cluster.Options) {
				c.File = cluster.Same(clustertest.OrderedFile + "jcs.region.R.cacheattributes.Mode=" + mode + "\n")
				c.Map = cluster.Same("0=R,1=A")
				c.Hosts, c.Together = 2, true
			})
		})
	}
}

// No command may see an expired field. Each command gets its own hash, so that no earlier command has removed the
// field.
func TestNoCommandSeesAnExpiredField(t *testing.T) {
	steps := []string{
		"HGET %s a -> nil", "HMGET %s a b -> [nil 2]", "HGETALL %s -> [b 2]", "HLEN %s -> #1", "HEXISTS %s a -> #0",
		"HRANDFIELD %s -2 -> [b b]", "HSCAN %s 0 -> [0 [b 2]]", "HTTL %s FIELDS 2 a b -> [#-2 #-1]", "HDEL %s a -> #0",
		"HSET %s a 1 -> #1", "HSETNX %s a 1 -> #1", "HINCRBY %s a 5 -> #5", "HPERSIST %s FIELDS 1 a -> [#-2]",
		"HEXPIRE %s 9 FIELDS 1 a -> [#-2]", "HGETEX %s EX 9 FIELDS 1 a -> [nil]", "HGETDEL %s FIELDS 1 a -> [nil]",
		"HSETEX %s FXX FIELDS 1 a 1 -> #0", "EXISTS %s:only -> #0", "TYPE %s:only -> none", "TTL %s:only -> #-2",
		"DEL %s:only -> #0", "RPUSH %s:only x -> #1", "COPY %s:only copy -> #0", "KEYS %s:* -> []",
		"SCAN 0 COUNT 1000 MATCH %s:* -> [0 []]",
	}
	inEachMode(t, func(c *cluster.Cluster, reader int) {
		writer, client := c.Client(1), c.Client(reader)
		for i, step := range steps {
			key := fmt.Sprint("h", i)
			clustertest.Dialogue(writer, "HSET "+key+" a 1 b 2 -> #2", "HPEXPIRE "+key+" 30 FIELDS 1 a -> [#1]",
				"HSETEX "+key+":only PX 25 FIELDS 1 a 1 -> #1", "EXPIRE "+key+":only 99 -> #1")
			time.Sleep(5 * time.Millisecond)
			clustertest.Dialogue(client, "HGET "+key+" a -> 1", "EXISTS "+key+":only -> #1")
			time.Sleep(26 * time.Millisecond)
			clustertest.Dialogue(client, fmt.Sprintf(step, key))
		}
		clustertest.Dialogue(client, "HSET h17:only a 1 -> #1", "TTL h17:only -> #-1")
	})
}

func TestExpiredFieldsAreFreedUnread(t *testing.T) {
	inEachMode(t, func(c *cluster.Cluster, reader int) {
		writer, r := c.Client(1), clustertest.RegionOn(c, reader, "R")
		value := strings.Repeat("v", 1000)
		for i := range 100 {
			clustertest.Dialogue(writer, fmt.Sprintf("HSETEX h%d EX 2 FIELDS 2 a %s b %s -> #1", i, value, value))
		}
		clustertest.Dialogue(writer, "HSET h0 stays 1 -> #1")
		time.Sleep(time.Second)
		if hashes, expired := r.FieldStats(); hashes != 100 || expired != 0 {
			c.T.Errorf("%d hashes with field TTLs, %d expired fields; want 100, 0", hashes, expired)
		}
		time.Sleep(2 * time.Second)
		hashes, expired := r.FieldStats()
		if bytes := r.Status().Bytes; hashes != 0 || expired != 200 || r.Len() != 1 || bytes > 500 {
			c.T.Errorf("%d keys of %d bytes, %d hashes with field TTLs, %d expired fields; want 1 small key, 0, 200", r.Len(), bytes, hashes, expired)
		}
		if info := c.Client(reader).Do("INFO", "stats"); !strings.Contains(info, "lateral_subexpiry:0\r\nexpired_subkeys:200\r\n") {
			c.T.Errorf("want lateral_subexpiry:0 and expired_subkeys:200 in INFO:\n%s", info)
		}
	})
}

func followEventsOfH(c *respconn.Conn) {
	c.Expect("OK", "CONFIG", "SET", "notify-keyspace-events", "KA")
	c.Expect("[subscribe __keyspace@0__:h #1]", "SUBSCRIBE", "__keyspace@0__:h")
}

func TestExpiryOfAFieldIsReported(t *testing.T) {
	inEachMode(t, func(c *cluster.Cluster, reader int) {
		writer, events, tracker, watcher := c.Client(1), c.Client(reader), c.Client(reader), c.Client(reader)
		clustertest.Dialogue(writer, "HSETEX h EX 3 FIELDS 1 a 1 -> #1", "HSETEX h EX 5 FIELDS 1 b 2 -> #1")
		time.Sleep(time.Second)
		followEventsOfH(events)
		tracker.Words("HELLO 3")
		clustertest.Dialogue(tracker, "CLIENT TRACKING ON -> OK", "HGET h a -> 1")
		clustertest.Dialogue(watcher, "WATCH h -> OK")
		expectNext(events, "[message __keyspace@0__:h hexpired]")
		expectNext(tracker, ">invalidate [h]<")
		clustertest.Dialogue(watcher, "MULTI -> OK", "SET done 1 -> QUEUED", "EXEC -> nil", "DBSIZE -> #1")
		expectNext(events, "[message __keyspace@0__:h hexpired]")
		expectNext(events, "[message __keyspace@0__:h del]")
		clustertest.Dialogue(watcher, "DBSIZE -> #0")
	})
}

func TestEventsOfFieldCommands(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		writer, events := c.Client(2), c.Client(2)
		followEventsOfH(events)
		time.Sleep(time.Second)
		for _, step := range [][2]string{
			{"HSETEX h EX 9 FIELDS 4 a 1 b 2 c 3 d 4", "hset hexpire"}, {"HEXPIRE h 8 FIELDS 2 a b", "hexpire"},
			{"HEXPIRE h 8 NX FIELDS 1 a", ""}, {"HPERSIST h FIELDS 1 a", "hpersist"}, {"HGETEX h PERSIST FIELDS 1 b", "hpersist"},
			{"HGETEX h FIELDS 1 b", ""}, {"HEXPIRE h 0 FIELDS 1 a", "hdel"}, {"HGETDEL h FIELDS 1 b", "hdel"},
			{"HSETEX h EX 0 FIELDS 2 c 1 d 1", "hset hdel del"},
		} {
			writer.Words(step[0])
			for event := range strings.FieldsSeq(step[1]) {
				expectNext(events, "[message __keyspace@0__:h "+event+"]")
			}
		}
	})
}

func TestPipelinedFieldCommands(t *testing.T) {
	c := newSite(t, 1).client(0, "2")
	clustertest.Dialogue(c, "HSETEX h EX 100 FIELDS 3 a 1 b 2 c 3 -> #1", "SADD s a -> #1",
		"HPERSIST h FIELDS 1 a -> [#1]", "HPERSIST h FIELDS 2 b -> -ERR The `numfields`", "HPERSIST h FIELDS 2 a b -> [#-1 #1]",
		"HPERSIST s FIELDS 2 a -> -WRONGTYPE", "HPERSIST s FIELDS 1 a -> -WRONGTYPE", "HPERSIST s FIELDS 1 a -> -WRONGTYPE",
		"HGETDEL h FIELDS 1 a -> [1]", "HGETDEL h FIELDS 2 a b -> [nil 2]", "HGETDEL h FIELDS 1 c -> [3]", "HGETDEL h FIELDS 1 c -> [nil]")
}

func TestGoProgramsSeeFieldsExpire(t *testing.T) {
	inEachMode(t, func(c *cluster.Cluster, reader int) {
		clustertest.Dialogue(c.Client(1), "HSETEX h PX 20 FIELDS 1 short 1 -> #1", "HSETEX h EX 100 FIELDS 2 kept 2 changed 3 -> #1")
		time.Sleep(20 * time.Millisecond)
		all, err := c.Nodes[reader].Do(c.T.Context(), cache.Command{Op: cache.GetMatching, Region: "R", Pattern: ".*"})
		if err != nil || len(all.Elements) != 1 || fields.Count(all.Elements[0].Value.Bytes) != 2 {
			c.T.Fatalf("GetMatching = %+v, %v; want one hash with 2 fields", all.Elements, err)
		}
		got, _ := c.Nodes[reader].Do(c.T.Context(), cache.Command{Op: cache.Get, Region: "R", Key: "h"})
		hash, err := fields.Decode(got.Element.Value.Bytes, got.Element.Stamp)
		if err != nil || hash.Len() != 2 {
			c.T.Fatalf("Get = %d fields, %v; want 2", hash.Len(), err)
		}
		hash.Set("changed", "4")
		if _, err := c.Nodes[reader].Do(c.T.Context(), cache.Command{Op: cache.Put, Region: "R", Key: "h", Value: hash.Value()}); err != nil {
			c.T.Fatal(err)
		}
		time.Sleep(10 * time.Millisecond)
		clustertest.Dialogue(c.Client(1), "HTTL h FIELDS 3 short kept changed -> [#-2 #100 #-1]", "HGET h changed -> 4")
	})
}

// Three hosts converge after writing the same expiring hash fields over slow links. Odd seeds add a partition. The
// four fixed seeds make a DEL race with writes to a previously emptied hash.
func TestReplicasAgreeOnFieldTTLs(t *testing.T) {
	seeds := []uint64{9, 11, 126, 376}
	for seed := range lab.Count[uint64](0, 300) {
		seeds = append(seeds, 1000+seed)
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			clustertest.InOrderedCluster(t, 3, func(c *cluster.Cluster) {
				changeFieldsEverywhere(c, seed)
				time.Sleep(20 * time.Second)
				if a, b, d := fieldsOn(c, 1), fieldsOn(c, 2), fieldsOn(c, 3); a != b || a != d {
					c.T.Errorf("the hosts have diverged:\n%s\n%s\n%s", a, b, d)
				}
			}, func(c *cluster.Options) {
				c.Map = cluster.Same("0=Rep,1=A")
				c.File = cluster.Same(clustertest.OrderedFile + "jcs.region.Rep.cacheattributes.Acks=0\n")
			})
		})
	}
}

func changeFieldsEverywhere(c *cluster.Cluster, seed uint64) {
	requests := splitShapes(`HSET $h $f $n|HSETEX $h PX $t FIELDS 2 $f $n $f $n|HSETEX $h PX $t FIELDS 1 $f $n|HPEXPIRE $h $t FIELDS 2 $f $f
HGETEX $h PX $t FIELDS 1 $f|HPERSIST $h FIELDS 1 $f|HINCRBY $h $f 1|HDEL $h $f|HEXPIRE $h 1000 FIELDS 1 $f|DEL $h`)
	choices := map[string]int{"$h": 4, "$f": 3, "$n": 9, "$t": 400}
	random := rand.New(rand.NewPCG(seed, 2))
	clients := []*respconn.Conn{c.Client(1), c.Client(2), c.Client(3)}
	c.Delay(1, 2, 40*time.Millisecond)
	c.Delay(3, 1, 90*time.Millisecond)
	for step := range 200 {
		if step == 100 && seed%2 == 1 {
			c.Isolate(3)
		}
		words := strings.Fields(requests[random.IntN(len(requests))])
		for i, word := range words {
			if n, ok := choices[word]; ok {
				words[i] = fmt.Sprint(1 + random.IntN(n))
			}
		}
		if reply := clients[random.IntN(3)].Do(words...); reply[0] == '-' {
			c.T.Fatalf("%q failed: %s", words, reply)
		}
		time.Sleep(time.Duration(random.IntN(20)) * time.Millisecond)
	}
	c.Heal()
}

// fieldsOn returns a host's checksum of region Rep, followed by the fields and field expiry times of the hashes "1"
// to "4".
func fieldsOn(c *cluster.Cluster, host int) string {
	client, all := c.Client(host), clustertest.RegionOn(c, host, "Rep").Checksum()
	for key := range strings.FieldsSeq("1 2 3 4") {
		all += " " + client.Do("HGETALL", key) + client.Words("HPEXPIRETIME "+key+" FIELDS 3 1 2 3")
	}
	return all
}

// Field TTLs survive a power failure, although the log does not record expiries and is replayed after the original
// deadlines.
func TestFieldTTLsOutlastAPowerFailure(t *testing.T) {
	for _, database := range []string{"0", "2", "3"} {
		clustertest.InPersistentCluster(t, 2, func(c *cluster.Cluster) {
			c.Client(1).Run("SELECT "+database, "HSETEX h EX 5 FIELDS 3 short 1 prolonged 2 persisted 3", "HSETEX only EX 5 FIELDS 1 a 1",
				"HPEXPIREAT h 4000000000000 FIELDS 1 prolonged", "HPERSIST h FIELDS 1 persisted", "HSETEX reborn PX 1 FIELDS 1 a 1", "EXPIRE reborn 9")
			time.Sleep(time.Second)
			c.Client(1).Run("SELECT "+database, "HSET reborn b 2")
			time.Sleep(2 * time.Second)
			c.PowerFail(1, 2)
			time.Sleep(time.Minute)
			c.Boot(1, 2)
			clustertest.Dialogue(c.Client(1), "SELECT "+database+" -> OK", "EXISTS only -> #0", "HGETALL reborn -> [b 2]",
				"HPEXPIRETIME h FIELDS 3 short prolonged persisted -> [#-2 #4000000000000 #-1]")
			time.Sleep(time.Second) // as in Redis, DBSIZE counts an expired key until the primary has removed it
			clustertest.Dialogue(c.Client(1), "SELECT "+database+" -> OK", "DBSIZE -> #2")
		})
	}
}

func TestFieldsExpireOnDisk(t *testing.T) {
	for _, tier := range diskTiers {
		t.Run(tier, func(t *testing.T) { fieldsExpireInTier(tieredSite(t, tier, 1, "").client(0, "0")) })
	}
}

func TestFieldsExpireInRemoteTier(t *testing.T) {
	lab.Long(t)
	fieldsExpireInTier(tieredSite(t, "VC", 1, redistest.Start(t).Addr()).client(0, "0"))
}

// fieldsExpireInTier checks that fields expire while their hash is evicted to disk or to a remote server. The region
// must hold only one key in memory.
func fieldsExpireInTier(c *respconn.Conn) {
	c.Until("#0", "HDEL", "connected", "yet")
	clustertest.Dialogue(c, "HSETEX h PXAT 4000000000000 FIELDS 2 long 1 short 2 -> #1", "HSET only a 1 -> #1", "HPEXPIRE h 50 FIELDS 1 short -> [#1]",
		"HPEXPIRE only 50 FIELDS 1 a -> [#1]", "HSETEX clock PX 50 FIELDS 1 a 1 -> #1")
	c.Until("#0", "EXISTS", "clock")
	clustertest.Dialogue(c, "KEYS o* -> []", "EXISTS only -> #0", "HGETALL h -> [long 1]", "SET other 1 -> OK", "HINCRBY h long 1 -> #2",
		"SET other 2 -> OK", "HPEXPIRETIME h FIELDS 2 long short -> [#4000000000000 #-2]")
}

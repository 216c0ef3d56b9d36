// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"lateral/cache"
	"lateral/fields"
	"lateral/internal/node"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/redistest"
)

// inEachMode runs a test in virtual time on two hosts, with a region named R as database 0. The second
// host reads what the first writes, unless the region is not shared.
func inEachMode(t *testing.T, test func(c *orderedCluster, reader int)) {
	const exact = "exact\njcs.region.R.cacheattributes.Founders=2"
	for name, mode := range map[string]string{
		"local": "local", "invalidate": "invalidate", "replicate": "replicate", "ordered": "ordered",
		"exact": exact, "exact with local reads": exact + "\njcs.region.R.cacheattributes.LocalReads=true",
	} {
		t.Run(name, func(t *testing.T) {
			inOrderedCluster(t, 1, func(c *orderedCluster) {
				if mode == "local" || mode == "invalidate" {
					test(c, 1)
				} else {
					test(c, 2)
				}
			}, func(c *orderedCluster) {
				c.file = func(int) string { return orderedFile + "jcs.region.R.cacheattributes.Mode=" + mode + "\n" }
				c.mapping = func(int) string { return "0=R,1=A" }
				c.together = 2
			})
		})
	}
}

func (c *orderedCluster) region(host int, name string) *node.Region {
	store, err := c.hosts[host].node.Store(name)
	if err != nil {
		c.t.Fatal(err)
	}
	return node.OfStore(store)
}

// Each command is the first to meet the expired field of its hash.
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
	inEachMode(t, func(c *orderedCluster, reader int) {
		writer, client := c.client(1), c.client(reader)
		for i, step := range steps {
			key := fmt.Sprint("h", i)
			writer.dialogue("HSET "+key+" a 1 b 2 -> #2", "HPEXPIRE "+key+" 30 FIELDS 1 a -> [#1]",
				"HSETEX "+key+":only PX 25 FIELDS 1 a 1 -> #1", "EXPIRE "+key+":only 99 -> #1")
			time.Sleep(5 * time.Millisecond)
			client.dialogue("HGET "+key+" a -> 1", "EXISTS "+key+":only -> #1")
			time.Sleep(26 * time.Millisecond)
			client.dialogue(fmt.Sprintf(step, key))
		}
		client.dialogue("HSET h17:only a 1 -> #1", "TTL h17:only -> #-1")
	})
}

func TestExpiredFieldsAreFreedUnread(t *testing.T) {
	inEachMode(t, func(c *orderedCluster, reader int) {
		writer, r := c.client(1), c.region(reader, "R")
		value := strings.Repeat("v", 1000)
		for i := range 100 {
			writer.dialogue(fmt.Sprintf("HSETEX h%d EX 2 FIELDS 2 a %s b %s -> #1", i, value, value))
		}
		writer.dialogue("HSET h0 stays 1 -> #1")
		time.Sleep(time.Second)
		if hashes, expired := r.FieldStats(); hashes != 100 || expired != 0 {
			c.t.Errorf("%d hashes have lifetimes, and %d fields have expired", hashes, expired)
		}
		time.Sleep(2 * time.Second)
		hashes, expired := r.FieldStats()
		if bytes := r.Status().Bytes; hashes != 0 || expired != 200 || r.Len() != 1 || bytes > 500 {
			c.t.Errorf("%d keys of %d bytes are left; %d have lifetimes, and %d fields have expired", r.Len(), bytes, hashes, expired)
		}
		if info := c.client(reader).do("INFO", "stats"); !strings.Contains(info, "lateral_subexpiry:0\r\nexpired_subkeys:200\r\n") {
			c.t.Errorf("INFO says\n%s", info)
		}
	})
}

func (c *conn) followEventsOfH() {
	c.expect("OK", "CONFIG", "SET", "notify-keyspace-events", "KA")
	c.expect("[subscribe __keyspace@0__:h #1]", "SUBSCRIBE", "__keyspace@0__:h")
}

func TestExpiryOfAFieldIsReported(t *testing.T) {
	inEachMode(t, func(c *orderedCluster, reader int) {
		writer, events, tracker, watcher := c.client(1), c.client(reader), c.client(reader), c.client(reader)
		writer.dialogue("HSETEX h EX 3 FIELDS 1 a 1 -> #1", "HSETEX h EX 5 FIELDS 1 b 2 -> #1")
		time.Sleep(time.Second)
		events.followEventsOfH()
		tracker.words("HELLO 3")
		tracker.dialogue("CLIENT TRACKING ON -> OK", "HGET h a -> 1")
		watcher.dialogue("WATCH h -> OK")
		events.next("[message __keyspace@0__:h hexpired]")
		tracker.next(">invalidate [h]<")
		watcher.dialogue("MULTI -> OK", "SET done 1 -> QUEUED", "EXEC -> nil", "DBSIZE -> #1")
		events.next("[message __keyspace@0__:h hexpired]")
		events.next("[message __keyspace@0__:h del]")
		watcher.dialogue("DBSIZE -> #0")
	})
}

func TestEventsOfFieldCommands(t *testing.T) {
	inOrderedCluster(t, 2, func(c *orderedCluster) {
		writer, events := c.client(2), c.client(2)
		events.followEventsOfH()
		time.Sleep(time.Second)
		for _, step := range [][2]string{
			{"HSETEX h EX 9 FIELDS 4 a 1 b 2 c 3 d 4", "hset hexpire"}, {"HEXPIRE h 8 FIELDS 2 a b", "hexpire"},
			{"HEXPIRE h 8 NX FIELDS 1 a", ""}, {"HPERSIST h FIELDS 1 a", "hpersist"}, {"HGETEX h PERSIST FIELDS 1 b", "hpersist"},
			{"HGETEX h FIELDS 1 b", ""}, {"HEXPIRE h 0 FIELDS 1 a", "hdel"}, {"HGETDEL h FIELDS 1 b", "hdel"},
			{"HSETEX h EX 0 FIELDS 2 c 1 d 1", "hset hdel del"},
		} {
			writer.words(step[0])
			for event := range strings.FieldsSeq(step[1]) {
				events.next("[message __keyspace@0__:h " + event + "]")
			}
		}
	})
}

func TestPipelinedFieldCommands(t *testing.T) {
	c := newSite(t, 1).client(0, "2")
	c.dialogue("HSETEX h EX 100 FIELDS 3 a 1 b 2 c 3 -> #1", "SADD s a -> #1",
		"HPERSIST h FIELDS 1 a -> [#1]", "HPERSIST h FIELDS 2 b -> -ERR The `numfields`", "HPERSIST h FIELDS 2 a b -> [#-1 #1]",
		"HPERSIST s FIELDS 2 a -> -WRONGTYPE", "HPERSIST s FIELDS 1 a -> -WRONGTYPE", "HPERSIST s FIELDS 1 a -> -WRONGTYPE",
		"HGETDEL h FIELDS 1 a -> [1]", "HGETDEL h FIELDS 2 a b -> [nil 2]", "HGETDEL h FIELDS 1 c -> [3]", "HGETDEL h FIELDS 1 c -> [nil]")
}

func TestGoProgramsSeeFieldsExpire(t *testing.T) {
	inEachMode(t, func(c *orderedCluster, reader int) {
		c.client(1).dialogue("HSETEX h PX 20 FIELDS 1 short 1 -> #1", "HSETEX h EX 100 FIELDS 2 kept 2 changed 3 -> #1")
		time.Sleep(20 * time.Millisecond)
		store, _ := c.hosts[reader].node.Store("R")
		all, err := store.Do(c.t.Context(), cache.Command{Op: cache.GetMatching, Pattern: ".*"})
		if err != nil || len(all.Elements) != 1 || fields.Count(all.Elements[0].Value.Bytes) != 2 {
			c.t.Fatalf("a listing has %+v: %v", all.Elements, err)
		}
		got, _ := store.Do(c.t.Context(), cache.Command{Op: cache.Get, Key: "h"})
		hash, err := fields.Decode(got.Element.Value.Bytes, got.Element.Stamp)
		if err != nil || hash.Len() != 2 {
			c.t.Fatalf("a get has %d fields: %v", hash.Len(), err)
		}
		hash.Set("changed", "4")
		if _, err := store.Do(c.t.Context(), cache.Command{Op: cache.Put, Key: "h", Value: hash.Value()}); err != nil {
			c.t.Fatal(err)
		}
		time.Sleep(10 * time.Millisecond)
		c.client(1).dialogue("HTTL h FIELDS 3 short kept changed -> [#-2 #100 #-1]", "HGET h changed -> 4")
	})
}

// Three hosts write the same fields while these expire, over slow links and, with odd seeds, across a
// partition. The few seeds are those in which a DEL crosses writes to a hash that has been empty.
func TestReplicasAgreeOnFieldLifetimes(t *testing.T) {
	seeds := []uint64{9, 11, 126, 376}
	for seed := range lab.Count[uint64](0, 300) {
		seeds = append(seeds, 1000+seed)
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inOrderedCluster(t, 3, func(c *orderedCluster) {
				c.changeFieldsEverywhere(seed)
				time.Sleep(20 * time.Second)
				if a, b, d := c.fieldsOn(1), c.fieldsOn(2), c.fieldsOn(3); a != b || a != d {
					c.t.Errorf("the hosts have\n%s\n%s\n%s", a, b, d)
				}
			}, func(c *orderedCluster) {
				c.mapping = func(int) string { return "0=Rep,1=A" }
				c.file = func(int) string { return orderedFile + "jcs.region.Rep.cacheattributes.Acks=0\n" }
			})
		})
	}
}

func (c *orderedCluster) changeFieldsEverywhere(seed uint64) {
	requests := splitShapes(`HSET $h $f $n|HSETEX $h PX $t FIELDS 2 $f $n $f $n|HSETEX $h PX $t FIELDS 1 $f $n|HPEXPIRE $h $t FIELDS 2 $f $f
HGETEX $h PX $t FIELDS 1 $f|HPERSIST $h FIELDS 1 $f|HINCRBY $h $f 1|HDEL $h $f|HEXPIRE $h 1000 FIELDS 1 $f|DEL $h`)
	choices := map[string]int{"$h": 4, "$f": 3, "$n": 9, "$t": 400}
	random := rand.New(rand.NewPCG(seed, 2))
	clients := []*conn{c.client(1), c.client(2), c.client(3)}
	c.delay(1, 2, 40*time.Millisecond)
	c.delay(3, 1, 90*time.Millisecond)
	for step := range 200 {
		if step == 100 && seed%2 == 1 {
			c.isolate(3)
		}
		words := strings.Fields(requests[random.IntN(len(requests))])
		for i, word := range words {
			if n, ok := choices[word]; ok {
				words[i] = fmt.Sprint(1 + random.IntN(n))
			}
		}
		if reply := clients[random.IntN(3)].do(words...); reply[0] == '-' {
			c.t.Fatalf("%q: %s", words, reply)
		}
		time.Sleep(time.Duration(random.IntN(20)) * time.Millisecond)
	}
	c.net.HealAll()
}

// fieldsOn returns a host's checksum, and what changeFieldsEverywhere has left there.
func (c *orderedCluster) fieldsOn(host int) string {
	client, all := c.client(host), c.region(host, "Rep").Checksum()
	for key := range strings.FieldsSeq("1 2 3 4") {
		all += " " + client.do("HGETALL", key) + client.words("HPEXPIRETIME "+key+" FIELDS 3 1 2 3")
	}
	return all
}

// The log has no record of an expiry, and its deadlines are over when it is read.
func TestFieldLifetimesOutlastAPowerFailure(t *testing.T) {
	for _, database := range []string{"0", "2", "3"} {
		inPersistentCluster(t, 2, func(c *orderedCluster) {
			c.client(1).run("SELECT "+database, "HSETEX h EX 5 FIELDS 3 short 1 prolonged 2 persisted 3", "HSETEX only EX 5 FIELDS 1 a 1",
				"HPEXPIREAT h 4000000000000 FIELDS 1 prolonged", "HPERSIST h FIELDS 1 persisted", "HSETEX reborn PX 1 FIELDS 1 a 1", "EXPIRE reborn 9")
			time.Sleep(time.Second)
			c.client(1).run("SELECT "+database, "HSET reborn b 2")
			time.Sleep(2 * time.Second)
			c.powerFail(1, 2)
			time.Sleep(time.Minute)
			c.boot(1, 2)
			c.client(1).dialogue("SELECT "+database+" -> OK", "DBSIZE -> #2", "HGETALL reborn -> [b 2]",
				"HPEXPIRETIME h FIELDS 3 short prolonged persisted -> [#-2 #4000000000000 #-1]")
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

// fieldsExpireInTier needs a region with one key in memory.
func fieldsExpireInTier(c *conn) {
	c.until("#0", "HDEL", "connected", "yet")
	c.dialogue("HSETEX h PXAT 4000000000000 FIELDS 2 long 1 short 2 -> #1", "HSET only a 1 -> #1", "HPEXPIRE h 50 FIELDS 1 short -> [#1]",
		"HPEXPIRE only 50 FIELDS 1 a -> [#1]", "HSETEX clock PX 50 FIELDS 1 a 1 -> #1")
	c.until("#0", "EXISTS", "clock")
	c.dialogue("KEYS o* -> []", "EXISTS only -> #0", "HGETALL h -> [long 1]", "SET other 1 -> OK", "HINCRBY h long 1 -> #2",
		"SET other 2 -> OK", "HPEXPIRETIME h FIELDS 2 long short -> [#4000000000000 #-2]")
}

// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"unsafe"

	"lateral/internal/app/node"
	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/lab"
	"lateral/internal/transfer/rdb/export"
)

const database0 = "RespDB0"

// samples are commands that store the word "sample" in a string, hash, list, set and sorted set, and in a hash that
// is too large for the compact encoding.
var samples = []string{"SET string sample", "HSET hash f sample", "RPUSH list a sample", "SADD set sample b", "ZADD zset 1 sample",
	"HSET large " + strings.Repeat("f", 70_000) + " sample"}

func recordOn(c *cluster.Cluster, host int, key string) store.Record {
	s, err := c.Nodes[host].Store(database0)
	if err != nil {
		c.T.Fatal(err)
	}
	rec, _ := node.OfStore(s).Keys.Table.Lookup(key)
	return rec
}

// flipByte simulates faulty RAM by flipping one bit of the word "sample" in a host's stored value.
func flipByte(c *cluster.Cluster, host int, key string) {
	rec := recordOn(c, host, key)
	texts := []string{rec.Value.Bytes}
	if all := rec.Collection(); all != nil {
		for m := range all.All() {
			texts = append(texts, m.Name, m.Value)
		}
	}
	at := slices.IndexFunc(texts, func(text string) bool { return strings.Contains(text, "sample") })
	if at < 0 {
		c.T.Fatalf("%s, of kind %v, lacks the word: %.100q", key, collection.KindOf(&rec.Value), texts)
	}
	unsafe.Slice(unsafe.StringData(texts[at]), len(texts[at]))[strings.Index(texts[at], "sample")+5] ^= 1
}

func verdictOn(c *cluster.Cluster, host int) cache.RegionVerdict {
	v, err := c.Nodes[host].Verify(c.T.Context(), database0, false)
	if err != nil {
		c.T.Fatal(err)
	}
	return v.Regions[0]
}

func dumps(c *cluster.Cluster, host int) (all []string) {
	client := c.Client(host)
	for _, write := range samples {
		all = append(all, client.Do("DUMP", strings.Fields(write)[1]))
	}
	return all
}

func TestFlippedByteIsFoundAndRepaired(t *testing.T) {
	for _, x := range []struct{ hosts, damaged, asked int }{{2, 2, 2}, {2, 2, 1}, {3, 3, 2}} {
		cluster.Run(t, cluster.Options{Hosts: x.hosts}, func(c *cluster.Cluster) {
			c.Client(1).Run(samples...)
			want := dumps(c, 1)
			for _, write := range samples {
				key := strings.Fields(write)[1]
				flipByte(c, x.damaged, key)
				v := verdictOn(c, x.asked)
				if v.Verdict != cache.Different || !strings.Contains(fmt.Sprint(v.Why), fmt.Sprint("content on h", x.damaged)) {
					t.Errorf("%+v, corrupt key %s: verdict = %s, %q; want a difference on the damaged host", x, key, v.Verdict, v.Why)
				}
				time.Sleep(5 * time.Second)
				if v := verdictOn(c, x.asked); v.Verdict != cache.Equal || !slices.Equal(dumps(c, x.damaged), want) {
					t.Errorf("%+v, %s was not repaired: verdict = %s, %q", x, key, v.Verdict, v.Why)
				}
			}
		})
	}
}

func TestFullCachesAreCompared(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		client := c.Client(2)
		client.Run("CONFIG SET maxmemory-policy allkeys-lru maxmemory-db0 1mb")
		for i := range 300 {
			client.Do("SET", fmt.Sprint(i), strings.Repeat("x", 10_000))
		}
		client.Expect("nil", "GET", "0")
		c.Restart(2)
		c.Client(2).Run("SET string sample")
		if v := verdictOn(c, 2); v.Verdict != cache.Equal || len(v.Why) > 0 {
			t.Errorf("verdict = %s, %q; want equal", v.Verdict, v.Why)
		}
		flipByte(c, 2, "string")
		if v := verdictOn(c, 2); v.Verdict != cache.Different {
			t.Errorf("verdict after a bit flip = %s, %q; want different", v.Verdict, v.Why)
		}
	})
}

func TestOutvotedPrimaryGetsAFullSync(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		primary := c.AwaitPrimary()
		c.Client(1).Run("SET string sample")
		flipByte(c, primary, "string")
		if v := verdictOn(c, 2); v.Verdict != cache.Different {
			t.Errorf("verdict after a bit flip = %s, %q; want different", v.Verdict, v.Why)
		}
		time.Sleep(10 * time.Second)
		for host := range c.Nodes {
			c.Client(host).Expect("sample", "GET", "string")
		}
	})
}

func TestFlippedByteIsRepairedAutomatically(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Client(1).Run("SET string sample")
		flipByte(c, 2, "string")
		time.Sleep(9 * time.Minute)
		c.Client(2).Expect("sampld", "GET", "string")
		time.Sleep(2 * time.Minute)
		c.Client(2).Expect("sample", "GET", "string")
	})
}

// Hosts compare as equal whether their data came from the replication log, a full sync or their own files, even
// while keys and fields expire.
func TestReplicasOfAnyOriginAreEqual(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		writes := slices.Concat(samples, []string{"SET counter 5 EX 1000", "SETBIT bits 99999 1", "PFADD hll a b", "XADD stream * f v", "XGROUP CREATE stream g 0",
			"XREADGROUP GROUP g c STREAMS stream >", "HEXPIRE hash 5000 FIELDS 1 f", "GEOADD geo 1 1 a", "COPY large copied"})
		c.Client(2).Run(writes...)
		c.Restart(2)
		c.Restart(1)
		c.Boot(3)
		var writing sync.WaitGroup
		client := c.Client(3)
		writing.Go(func() {
			for i := range 200 {
				client.Run(fmt.Sprint("SET brief", i, " v PX ", 1+10*i), fmt.Sprint("HSET hash f", i, " v"), fmt.Sprint("HPEXPIRE hash 3 FIELDS 1 f", i),
					"INCR counter", "APPEND string x", "XAUTOCLAIM stream g d 0 0", "LMOVE list list LEFT RIGHT")
			}
		})
		for range 100 {
			time.Sleep(30 * time.Millisecond) // each host removes expired keys at its own time
			result, err := node.OfNode(c.Nodes[2].Node).Replicator().Comparisons.Compare(c.T.Context(), database0)
			if err != nil || len(result.Equal) != 3 {
				t.Errorf("Compare = %+v, %v; want 3 equal hosts", result, err)
				break
			}
		}
		writing.Wait()
	})
}

func TestChecksumSeesAllThatClientsSee(t *testing.T) {
	const stream = "XADD k 1 f v|XGROUP CREATE k g 0"
	contents := []string{"SET k a", "SET k b", "SET k a EXAT 2000000000", "SET k a EXAT 2000000001", "RPUSH k a", "RPUSH k a b", "RPUSH k b a", "RPUSH k ab",
		"SADD k a", "SADD k a b", "HSET k a b", "HSET k b a", "HSET k a b|HEXPIREAT k 2000000000 FIELDS 1 a", "ZADD k 1 a", "ZADD k 2 a",
		"XADD k 1 f v", "XADD k 2 f v", "XADD k 1-1 f v", "XADD k 1 f w", "XADD k 1 fv v", "XADD k 1 f v|XSETID k 5", stream,
		stream + "|XGROUP SETID k g 1", stream + "|XGROUP CREATECONSUMER k g c", stream + "|XREADGROUP GROUP g c STREAMS k >"}
	cluster.Run(t, cluster.Options{Hosts: 1}, func(c *cluster.Cluster) {
		client, seen := c.Client(1), map[uint64]string{}
		for _, content := range contents {
			client.Run(strings.Split("DEL k|"+content, "|")...)
			sum, exists := export.Checksum(recordOn(c, 1, "k").Element, time.Now().UnixMilli())
			if !exists || seen[sum] != "" {
				t.Errorf("%q: exists = %v, checksum shared with %q; want an existing key with a unique checksum", content, exists, seen[sum])
			}
			seen[sum] = content
		}
	})
}

// The write of a script that is still running is no difference between the replicas. The test runs in
// real time, because virtual time stands still while a script computes.
func TestVerifyIgnoresARunningScript(t *testing.T) {
	lab.Long(t)
	c := cluster.New(t, cluster.Options{})
	c.Boot(1)
	c.Boot(2)
	primary := c.AwaitPrimary()
	operator, script := c.Client(primary), c.Client(primary)
	operator.Run("SET old 1", "CONFIG SET busy-reply-threshold 100")
	script.Send("EVAL", "redis.call('set', 'new', '1'); redis.call('del', 'old'); while true do end", "0")
	lab.Eventually(t, time.Minute, func() error {
		if reply := operator.Do("SET", "other", "1"); !strings.Contains(reply, "BUSY") {
			return fmt.Errorf("SET = %q, want BUSY", reply)
		}
		return nil
	})
	var all sync.WaitGroup
	for host, n := range c.Nodes {
		all.Go(func() {
			if v, err := n.Verify(t.Context(), database0, false); err != nil || v.Verdict != cache.Unknown {
				t.Errorf("Verify on h%d during the script = %+v, %v; want the verdict unknown", host, v, err)
			}
		})
	}
	all.Wait()
	operator.Expect("OK", "SCRIPT", "KILL")
	script.Receive()
	if v, err := c.Nodes[primary].Verify(t.Context(), database0, false); err != nil || v.Verdict != cache.Equal {
		t.Errorf("Verify after the script = %+v, %v; want the verdict equal", v, err)
	}
}

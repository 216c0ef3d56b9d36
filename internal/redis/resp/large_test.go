// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral"
	"lateral/internal/app/node"
	"lateral/internal/base/cache"
	"lateral/internal/redis/resp"
	"lateral/internal/storage/store"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/lab"
	"lateral/internal/transfer/importer"
	"lateral/internal/transfer/rdb"
)

// smallHosts returns cluster options with a 40 MiB memory limit, of which client buffers may use a tenth.
func smallHosts() cluster.Options {
	return cluster.Options{
		ConfigureNode:   func(_ int, c *lateral.Config) { c.MaxMemory = 10 * share },
		ConfigureServer: func(_ int, c *resp.Config) { limited(c) },
	}
}

func TestLargeValuesTakeUnusedMemory(t *testing.T) {
	cluster.Run(t, smallHosts(), func(c *cluster.Cluster) {
		client := c.Client(c.Replicas()[0])
		value := strings.Repeat("v", share+1)
		client.Expect("OK", "SET", "k", value)
		client.Expect("#5242880", "SETRANGE", "k", "5242879", "v")
		if got := client.Do("MGET", "k", "k"); len(got) < 10<<20 {
			t.Errorf("MGET = %.100q, want both values", got)
		}
		client.Run("MULTI", "INCR n", "GET k")
		if got := client.Do("EXEC"); len(got) < 5<<20 {
			t.Errorf("forwarded EXEC = %.100q, want the whole value", got)
		}

		for _, n := range c.Nodes {
			n.SetMaxMemory(8 << 20)
		}
		clustertest.ExpectError(client, "that maxmemory allows", "SET", "other", value)
		clustertest.ExpectError(client, "raise maxmemory", "MGET", "k", "k")
		clustertest.ExpectError(client, "raise maxmemory", "GETDEL", "k")
		clustertest.ExpectError(client, "raise maxmemory", "GETEX", "k", "EX", "1")
		client.Send("GET", "k")
		client.Send("GET", "n")
		if got := client.Receive() + client.Receive(); !strings.HasPrefix(got, value) || !strings.HasSuffix(got, "\x00v1") {
			t.Errorf("GETs without free memory = %.100q, want both values", got)
		}
		clustertest.ExpectNoLine(c, "without a host")
	})
}

// A write that occupies the link for seconds drops no host. With everysec, it also occupies the primary's disk.
// With always, such a disk would delay the write, which is a reason to demote its host.
func TestHostStaysCurrentThroughLongWrite(t *testing.T) {
	lab.Heavy(t)
	for appendfsync, chunkDelay := range map[string]time.Duration{"always": 0, "everysec": 15 * time.Millisecond} {
		t.Run(appendfsync, func(t *testing.T) {
			cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
				primary, replica := c.AwaitPrimary(), c.Replicas()[0]
				client, value := c.Client(replica), strings.Repeat("v", 60<<20)
				client.Expect("OK", "CONFIG", "SET", "appendfsync", appendfsync)
				c.Net.SetRate(cluster.Addr(primary), cluster.Addr(replica), 20<<20)
				c.Net.SetRate(cluster.Addr(replica), cluster.Addr(primary), 20<<20)
				c.Disks[primary].SetWriteDelay(chunkDelay) // applies to each chunk of the value
				client.Expect("OK", "SET", "k", value)
				if got := client.Do("GETDEL", "k"); got != value {
					t.Errorf("GETDEL = %.100q, want the stored value", got)
				}
				clustertest.ExpectNoLine(c, "without a host")
			})
		})
	}
}

// A replica stores a large write later than the primary, because it first has to receive it. Its disk then
// reports a delay when the primary's no longer does, which must not count as a slower disk.
func TestLargeWriteDropsNoReplicaWithAnEqualDisk(t *testing.T) {
	lab.Heavy(t)
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		primary, replica := c.AwaitPrimary(), c.Replicas()[0]
		c.Net.SetRate(cluster.Addr(primary), cluster.Addr(replica), 26<<20)
		for _, disk := range c.Disks {
			disk.SetWriteDelay(4 * time.Millisecond) // about a second for the whole value
		}
		client := c.Client(primary)
		client.Expect("OK", "SET", "k", strings.Repeat("v", 70<<20))
		for range 50 {
			client.Expect("OK", "SET", "small", "v")
			time.Sleep(100 * time.Millisecond)
		}
		clustertest.ExpectNoLine(c, "without a host")
	})
}

func TestAbsentHostResumesAfterRestartOfBoth(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		primary, replica := c.AwaitPrimary(), c.Replicas()[0]
		sent := func() uint64 { return c.Net.Traffic(cluster.Addr(primary), cluster.Addr(replica)).Bytes }
		const size = 200_000
		c.Client(primary).Expect("#1", "RPUSH", "q", strings.Repeat("v", size))
		c.Stop(replica)
		c.Client(primary).Expect("#2", "RPUSH", "q", "missed")
		c.Restart(primary)
		before := sent()
		c.Boot(replica)
		c.AwaitPrimary()
		c.Stop(primary)
		c.Client(replica).Expect("missed", "LINDEX", "q", "1")
		if got := sent() - before; got > size/2 {
			t.Errorf("catching up on one command took %d bytes, want no full sync", got)
		}
	})
}

// largeKeys returns one key of each type, each large enough to be imported in several parts.
func largeKeys(now int64) []rdb.Entry {
	const count = 5000
	entries := []rdb.Entry{{Value: rdb.Value{Text: strings.Repeat("0123456", rdb.PartSize/3)}}}
	s := &rdb.StreamValue{LastID: rdb.ID{Time: count}, Added: count, Groups: []rdb.Group{{Name: "g", Consumers: []rdb.Consumer{{Name: "c", Seen: now, Active: now}}}}}
	var members []rdb.Member
	for i := range count {
		name, id := fmt.Sprintf("%0100d", i), rdb.ID{Time: uint64(i), Seq: 1}
		members = append(members, rdb.Member{Name: name, Value: "v", Score: float64(i), Expires: 1 + 2*now*int64(i/(count/2))})
		s.Entries = append(s.Entries, rdb.StreamEntry{ID: id, Words: []string{"f", name}})
		s.Groups[0].Pending = append(s.Groups[0].Pending, rdb.Pending{ID: id, Consumer: "c", Delivered: now})
	}
	for kind := rdb.List; kind <= rdb.Hash; kind++ {
		entries = append(entries, rdb.Entry{Value: rdb.Value{Kind: kind, Members: members}})
	}
	entries = append(entries, rdb.Entry{Value: rdb.Value{Kind: rdb.Stream, Stream: s}})
	for i := range entries {
		entries[i].Key, entries[i].Expires = fmt.Sprint("k", i), now+3_600_000
	}
	return entries
}

func TestLargeKeysAreImportedInParts(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		replica, entries := c.Replicas()[0], largeKeys(time.Now().UnixMilli())
		client := c.Client(replica)
		client.Run("RPUSH k1 old", "HSET k4 old v", "CONFIG SET notify-keyspace-events KA")
		c.Delay(replica, c.AwaitPrimary(), 50*time.Millisecond)
		result, err := (&clustertest.ImportRun{Host: replica, Existing: importer.Merge}).Load(c, entries)
		if err != nil || result.Keys != len(entries) {
			t.Fatalf("import = %+v, %v; want %d keys", result, err, len(entries))
		}
		client.Expect("#5000", "LLEN", "k1")
		client.Expect("#2500", "HLEN", "k4")
		client.Expect("[#5000 0-1 4999-1 [[c 5000]]]", "XPENDING", "k5", "g")
		for _, e := range entries {
			payload, _ := rdb.Payload(&e.Value, rdb.Redis74)
			client.Expect("OK", "RESTORE", "copy", "0", string(payload), "REPLACE")
			got := client.Do("DUMP", e.Key)
			if got != client.Do("DUMP", "copy") || len(got) < len(payload)/3 {
				t.Errorf("%s differs from what RESTORE makes", e.Key)
			}
			if ends := client.Do("PEXPIRETIME", e.Key); ends != fmt.Sprint("#", e.Expires) {
				t.Errorf("PEXPIRETIME %s = %s, want %d", e.Key, ends, e.Expires)
			}
		}
		clustertest.ExpectNoLine(c, "cannot hold the data")
	})
}

func TestFullCacheLoadsItsOwnBackup(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		entries := clustertest.Generation(strings.Repeat("v", 1000))[:1000]
		for i := range entries {
			entries[i].Expires = time.Now().Add(time.Hour).UnixMilli()
		}
		clustertest.MakeCache(c)
		r := &clustertest.ImportRun{Existing: importer.Flush}
		r.MustLoad(c, entries)
		for _, n := range c.Nodes {
			m := n.Memory()
			n.SetMaxMemory(m.Data * 3 / 2 * m.Limit / m.DataLimit)
			node.OfNode(n.Node).SetMemoryOverhead(m.Data * 6 / 10)
		}
		result, err := r.Load(c, entries)
		if err != nil || !strings.Contains(fmt.Sprint(result.Notes), "has evicted keys") {
			t.Errorf("import = %+v, %v; want a note about evicted keys", result, err)
		}
	})
}

func TestImportKnowsTheLimitOfADatabase(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		const keys, keyBytes = 1000, 1000 + store.KeyOverhead
		var entries []rdb.Entry
		for i := range 2 * keys {
			entries = append(entries, rdb.Entry{Key: fmt.Sprintf("%04d", i), Value: rdb.Value{Kind: rdb.String, Text: strings.Repeat("v", 996)}})
		}
		client := c.Client(2)
		client.Run(fmt.Sprint("CONFIG SET maxmemory-policy-db0 allkeys-lru maxmemory-db0 ", keys*keyBytes))
		r := &clustertest.ImportRun{Existing: importer.Flush}
		for _, count := range []int{keys, keys + 1} { // a backup taken just before an eviction can be one key over the limit
			result, err := r.Load(c, entries[:count])
			if err != nil || strings.Contains(fmt.Sprint(result.Notes), "has evicted keys: 1") != (count > keys) {
				t.Errorf("import of %d keys = %+v, %v; want an eviction note only above the limit", count, result, err)
			}
			client.Expect(fmt.Sprint("#", keys), "DBSIZE")
		}

		evicted := c.Nodes[1].Status().Regions[0].Stats.Evictions
		_, err := r.Load(c, entries)
		if err == nil || !strings.Contains(err.Error(), "would have 2.0 MiB, and its own limit is 1.0 MiB") {
			t.Errorf("import of twice the limit = %v, want a database limit error", err)
		}
		if now := c.Nodes[1].Status().Regions[0].Stats.Evictions; now != evicted || evicted != 1 {
			t.Errorf("evictions = %d before the refusal and %d after it, want 1 both times", evicted, now)
		}
		r.Evict = true
		r.MustLoad(c, entries)
		client.Expect(fmt.Sprint("#", keys), "DBSIZE")
	})
}

func TestOversizedCollectionIsNotEncoded(t *testing.T) {
	lab.Heavy(t)
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		client := c.Client(c.Replicas()[0])
		for range 65 {
			client.Do("RPUSH", "q", strings.Repeat("v", 1<<20))
		}
		for host, n := range c.Nodes {
			for _, op := range []cache.Op{cache.Get, cache.Take} {
				_, err := n.Do(c.T.Context(), cache.Command{Op: op, Region: "RespDB0", Key: "q"})
				if !errors.Is(err, cache.ErrTooLarge) {
					t.Errorf("%v on h%d = %v, want ErrTooLarge", op, host, err)
				}
			}
		}
		client.Expect("OK", "RESTORE", "copy", "0", client.Do("DUMP", "q"))
		client.Expect("#65", "LLEN", "copy")
	})
}

// A full sync must finish even if more writes than the log normally holds accumulate while one large key is being
// sent.
func TestFullSyncOutlastsWritesToLargeKey(t *testing.T) {
	lab.Heavy(t)
	o := smallHosts()
	o.Hosts = 1
	cluster.Run(t, o, func(c *cluster.Cluster) {
		client, job := c.Client(1), strings.Repeat("j", 50<<10)
		for range 120 {
			client.Do("RPUSH", "q", job)
		}
		c.Start(2)
		c.Net.SetRate(cluster.Addr(1), cluster.Addr(2), 2<<20)
		for range 300 {
			client.Run("LPOP q", "RPUSH q "+job)
			time.Sleep(50 * time.Millisecond)
		}
		c.AwaitPrimary()
		clustertest.ExpectNoLine(c, "cannot be sent the rest")
		c.Stop(1)
		c.Client(2).Expect("#120", "LLEN", "q")
	})
}

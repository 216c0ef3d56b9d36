// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/lab"
)

// diskTiers lists the disk configurations to test, each as a region's auxiliaries and its DiskUsagePatternName.
var diskTiers = []string{"DC SWAP", "DC UPDATE", "DC,LTCP SWAP", "DC,LTCP UPDATE"}

// tieredSite starts one node whose database 0 keeps at most inMemory keys in memory. tier, taken
// from diskTiers or remoteTiers, selects the backing store: a disk, or the Redis server at the
// address server.
func tieredSite(t *testing.T, tier string, inMemory int, server string, edit ...func(c *resp.Config)) *site {
	const disk, region = "org.apache.jcs.auxiliary.disk.indexed.IndexedDiskCache", "jcs.region.T"
	auxiliaries, pattern, hasDisk := strings.Cut(tier, " ")
	lines := []string{region + "=" + auxiliaries, region + ".cacheattributes=org.apache.jcs.engine.CompositeCacheAttributes",
		region + ".cacheattributes.MaxObjects=" + strconv.Itoa(inMemory)}
	if hasDisk {
		lines = append(lines, region+".cacheattributes.DiskUsagePatternName="+pattern, "jcs.auxiliary.DC="+disk+"Factory",
			"jcs.auxiliary.DC.attributes="+disk+"Attributes", "jcs.auxiliary.DC.attributes.DiskPath="+t.TempDir())
	} else {
		lines = append(lines, "jcs.auxiliary.VC=lateral.remote.ValkeyCacheFactory", "jcs.auxiliary.VC.attributes.FailoverServers="+server,
			"jcs.auxiliary.VC.attributes.GetTimeoutMillis=20000", "jcs.auxiliary.VC.attributes.DrainTimeout=1ms")
	}
	s := emptySite(t, strings.Join(lines, "\n")+"\n")
	s.add(1, append(edit, func(c *resp.Config) { c.Map, _ = keyspace.ParseMap("0=T") })...)
	return s
}

// Transactions and scripts work when their own writes evict a key that they need next. Only one key fits in
// memory.
func TestKeyLeavesMemoryDuringARequest(t *testing.T) {
	const push = "redis.call('SET', KEYS[1], 1); return redis.call('RPUSH', KEYS[2], 'x')"
	for _, tier := range diskTiers {
		t.Run(tier, func(t *testing.T) {
			c := tieredSite(t, tier, 1, "").client(0, "0")
			exec := func(want, lines string) {
				t.Helper()
				c.Do("MULTI")
				for _, line := range splitShapes(lines) {
					c.Words(line)
				}
				c.Expect(want, "EXEC")
			}
			c.Words("RPUSH list a b")
			exec("[OK #3 OK #4]", "SET new 1|RPUSH list c|SET new 2|RPUSH list d")
			c.Expect("#5", "EVAL", push, "2", "new", "list")
			c.Expect("#1", "EVAL", "return redis.call('GET', 'new') + 0", "0")
			exec("[#1 OK #1 OK #0 OK #1 #0]", "EXPIRE list 1000|SET new 1|PERSIST list|SET new 1|PERSIST list|SET new 1|DEL list|LLEN list")

			c.Words("SET watched 1")
			c.Words("WATCH watched")
			exec("[OK]", "SET new 1")
			c.Words("WATCH watched")
			c.Words("INCR watched")
			c.Words("SET new 1")
			exec("nil", "SET new 2")
		})
	}
}

// Concurrent clients lose no update while their writes evict each other's keys to disk.
//
//ci:race
func TestConcurrentWritesOfEvictedKeys(t *testing.T) {
	const clients, rounds = 3, 100
	for _, tier := range diskTiers {
		t.Run(tier, func(t *testing.T) {
			s := tieredSite(t, tier, 1, "")
			var all sync.WaitGroup
			for range clients {
				c := s.client(0, "0")
				all.Go(func() {
					for range rounds {
						c.Words("INCR count")
						c.Words("RPUSH list x")
					}
				})
			}
			all.Wait()
			c := s.client(0, "0")
			c.Expect(fmt.Sprint(clients*rounds), "GET", "count")
			c.Expect(fmt.Sprint("#", clients*rounds), "LLEN", "list")
		})
	}
}

// A TTL survives eviction, whether the key was in memory or on disk when the TTL was set.
func TestTTLReachesTheDisk(t *testing.T) {
	for _, tier := range diskTiers {
		t.Run(tier, func(t *testing.T) {
			c := tieredSite(t, tier, 2, "").client(0, "0")
			evict := func() { c.Words("MSET a 1 b 1 c 1") }
			for _, write := range splitShapes("SET k v|HSET k f v|SADD k m|RPUSH k x") {
				for _, onDisk := range []bool{false, true} {
					c.Words(write)
					if onDisk {
						evict()
					}
					c.Words("SET newer 1")
					c.Expect("#1", "EXPIRE", "k", "3600")
					evict()
					c.Expect("#0", "EXPIRE", "k", "10", "NX")
					c.Expect("#1", "DEL", "k")
				}
			}
		})
	}
}

// INCR of a key that is not in memory must fail while the backing Redis server is unreachable,
// because the counter may exist there.
func TestUnreachableRemoteTier(t *testing.T) {
	c := tieredSite(t, "VC", 10, fmt.Sprint("127.0.0.1:", lab.Port(t))).client(0, "0")
	c.Expect("nil", "GET", "count")
	if reply := c.Words("INCR count"); !strings.HasPrefix(reply, "-ERR the remote tier does not answer") {
		t.Errorf("INCR = %s, want a remote tier error", reply)
	}
	c.Expect("OK", "SET", "count", "5")
	c.Expect("#6", "INCR", "count")
	c.Expect("#1", "DEL", "count")
}

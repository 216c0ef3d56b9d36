// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/redistest"
	"lateral/internal/testutil/respconn"
)

// onDisks returns an option that makes region A evict keys to disk. For each host, inMemory is the number of keys
// kept in memory, and attributes has extra configuration lines.
func onDisks(t *testing.T, inMemory map[int]int, attributes map[int]string) func(*cluster.Options) {
	return onDisksIn(t.TempDir(), inMemory, attributes)
}

func onDisksIn(dir string, inMemory map[int]int, attributes map[int]string) func(*cluster.Options) {
	return func(o *cluster.Options) {
		o.File = func(host int) string {
			return fmt.Sprintf("%sjcs.region.A.cacheattributes.MaxObjects=%d\njcs.auxiliary.DC.attributes.DiskPath=%s/%d\n%s",
				orderedFile, inMemory[host], dir, host, attributes[host])
		}
	}
}

// writeLists appends an item to the lists l0, l1 and so on, in one pipeline. It fails the test if a
// write is refused, which would otherwise look like a lost write later.
func writeLists(conn *respconn.Conn, count int, item string) {
	conn.T.Helper()
	var requests []byte
	for i := range count {
		requests = fmt.Appendf(requests, "RPUSH l%d %s\r\n", i, item)
	}
	if _, err := conn.Write(requests); err != nil {
		conn.T.Fatal(err)
	}
	for i := range count {
		if got := conn.Receive(); !strings.HasPrefix(got, "#") {
			conn.T.Fatalf("RPUSH l%d %.20s = %s, want the length of the list", i, item, got)
		}
	}
}

func expectLists(conn *respconn.Conn, from, to int, want string) {
	conn.T.Helper()
	for i := from; i < to && !conn.T.Failed(); i++ {
		conn.Expect(want, "LRANGE", fmt.Sprint("l", i), "0", "-1")
	}
}

func TestFullSyncBringsTheKeysOnDisk(t *testing.T) {
	const keys = 300
	settings := map[int]string{2: "jcs.auxiliary.DC.attributes.Restore=ALWAYS\njcs.auxiliary.DC.attributes.MaxPurgatorySize=50"}
	inOrderedCluster(t, 2, func(c *cluster.Cluster) {
		one := c.Client(1)
		writeLists(one, 20, "old")
		c.Stop(2)
		one.Run("FLUSHDB")
		writeLists(one, keys, "a")
		one.Run("DEL l0")
		c.Boot(2)
		c.Stop(1)
		two := c.Client(2)
		two.Expect("#0", "EXISTS", "l0")
		expectLists(two, 1, keys, "[a]")
	}, onDisks(t, map[int]int{1: 4, 2: 4}, settings))
}

// A replica must not return a partial list when it receives changes to a list that it has evicted. The primary has
// the lists in memory, so it sends only the changes.
func TestReplicaHasNoPartOfAnEvictedCollection(t *testing.T) {
	for _, setting := range []string{"", "jcs.auxiliary.DC.attributes.MaxKeySize=3"} {
		inOrderedCluster(t, 2, func(c *cluster.Cluster) {
			two := c.Client(2)
			for _, item := range []string{"a", "b"} {
				writeLists(two, 20, item)
				time.Sleep(5 * time.Second)
			}
			expectLists(two, 0, 20, "[a b]")
			expectLast(two, "[#3]", "WATCH l0", "MULTI", "RPUSH l0 c", "EXEC")
			expectLast(two, "nil", "WATCH l1", "RPUSH l1 c", "MULTI", "RPUSH l1 d", "EXEC")
			expectLast(two, "[#3 #3 #2]", "MULTI", "LLEN l0", "LLEN l1", "LLEN l2", "EXEC")
			expectPrimary(c, 1)
		}, onDisks(t, map[int]int{1: 100, 2: 2}, map[int]string{2: setting}))
	}
}

func TestConditionalWriteOfAKeyOnThePrimarysDisk(t *testing.T) {
	inOrderedCluster(t, 2, func(c *cluster.Cluster) {
		ctx, two := c.T.Context(), c.Client(2)
		two.Run("SET k a", "SET other 1", "SET another 1")
		got, err := textRegion(c, 2, "A").Modify(ctx, "k", func(old string, _ bool) (string, error) { return old + "b", nil })
		if got != "ab" {
			t.Errorf("Modify = %q, %v; want ab", got, err)
		}
		seen, _ := c.Nodes[2].Do(ctx, cache.Command{Op: cache.Get, Region: "A", Key: "other"})
		e, life := seen.Element, *seen.Element.Attr
		life.Eternal, life.MaxLife = false, time.Minute

		expire := cache.Command{Op: cache.Expire, Region: "A", Key: "other", Attr: &life, SeenAttr: e.Attr, Value: e.Value, Stamp: e.Stamp}
		if rep, err := c.Nodes[2].Do(ctx, expire); err != nil || rep.Conflict {
			t.Errorf("Expire = %+v, %v; want no conflict", rep, err)
		}
		two.Expect("#60", "TTL", "other")
		expectPrimary(c, 1)
	}, onDisks(t, map[int]int{1: 1, 2: 100}, nil))
}

func TestReplicaWritesThroughThePrimary(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	s := orderedSite(t, "jcs.region.O=LTCP,VC", "jcs.region.O.cacheattributes.MaxObjects=2", "jcs.auxiliary.VC=lateral.remote.ValkeyCacheFactory",
		"jcs.auxiliary.VC.attributes.FailoverServers="+server.Addr(), "jcs.auxiliary.VC.attributes.WriteThrough=true",
		"jcs.auxiliary.VC.attributes.GetTimeoutMillis=3000", "jcs.auxiliary.VC.attributes.DrainTimeout=1ms")
	replica := s.client(1, "0")
	writeLists(replica, 10, "a")
	if stored := server.CLI("KEYS", "*l9"); !strings.Contains(stored, "l9") {
		t.Errorf("keys in the remote tier = %q, want the acknowledged key l9", stored)
	}
	writeLists(replica, 10, "b")
	expectLists(replica, 0, 10, "[a b]")
	expectLast(replica, "[#3]", "WATCH l0", "MULTI", "RPUSH l0 c", "EXEC")
	server.Kill()
	expectPrefix(t, replica.Words("SET k v"), "-NOREPLICAS")
	if !orderOf(s.nodes[0]).IsActivePrimary() {
		t.Error("the failure of the remote tier caused a failover")
	}
}

func TestFullDiskRefusesWrites(t *testing.T) {
	const small = "jcs.auxiliary.DC.attributes.MaxKeySize=10"
	inOrderedCluster(t, 2, func(c *cluster.Cluster) {
		two, taken := c.Client(2), 0
		for ; taken < 100 && two.Do("RPUSH", fmt.Sprint("l", taken), "a") == "#1"; taken++ {
			time.Sleep(time.Second)
		}
		expectPrefix(t, two.Words("SET more 1"), "-OOM")
		expectLists(two, 0, taken, "[a]")
		two.Run("CONFIG SET maxmemory-policy allkeys-lru")
		two.Until("OK", "SET", "more", "1")
	}, onDisks(t, map[int]int{1: 4, 2: 4}, map[int]string{1: small, 2: small}))
}

func TestCorruptDiskOfThePrimaryLosesNoKey(t *testing.T) {
	const keys = 100
	dir := t.TempDir()
	inOrderedCluster(t, 2, func(c *cluster.Cluster) {
		one := c.Client(1)
		writeLists(one, keys, "a")
		time.Sleep(time.Second)
		files, _ := filepath.Glob(dir + "/1/*/A/elements.db")
		for _, name := range files {
			overwritePages(t, name)
		}
		expectPrefix(t, one.Words("LLEN l0"), "-LOADING")
		expectPrefix(t, one.Words("RPUSH l1 lost"), "-")
		time.Sleep(3 * time.Second)
		expectPrimary(c, 2)
		writeLists(one, keys, "b")
		c.AwaitPrimary()
		c.Stop(2)
		expectLists(one, 0, keys, "[a b]")
	}, onDisksIn(dir, map[int]int{1: 4, 2: 4}, nil))
}

// overwritePages corrupts all but the first two pages of a file, without changing its length.
func overwritePages(t *testing.T, name string) {
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	info, _ := f.Stat()
	from := 2 * os.Getpagesize()
	if _, err := f.WriteAt(bytes.Repeat([]byte{0xff}, int(info.Size())-from), int64(from)); err != nil {
		t.Fatal(err)
	}
}

// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"testing"
	"time"
	"unsafe"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/transfer/rdb"
)

func expectFieldOrder(c *cluster.Cluster, after string, keys ...string) {
	c.T.Helper()
	for host := range c.Nodes {
		for _, key := range keys {
			if got := c.Client(host).Do("HKEYS", key); got != "[tokens last 7 b 3 a]" {
				c.T.Errorf("after %s, HKEYS %s on host %d = %s, want insertion order", after, key, host, got)
			}
		}
	}
}

func TestSmallHashKeepsItsOrderOnEveryHost(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		client := c.Client(2)
		client.Run("HSET h a 0 tokens 0 last 2", "HSET h 7 3 b 4", "HDEL h a", "HINCRBY h 3 5", "HSET h a 6 tokens 1",
			"COPY h timed", "HEXPIRE timed 9000 FIELDS 1 last")
		clustertest.Dialogue(client, "HGETALL h -> [tokens 1 last 2 7 3 b 4 3 5 a 6]", "HVALS h -> [1 2 3 4 5 6]", "HSCAN h 0 COUNT 1 NOVALUES -> [0 [tokens last 7 b 3 a]]")
		client.Expect("last", "EVAL", "return redis.call('HGETALL', KEYS[1])[3]", "1", "h")
		client.Send("DUMP", "timed")
		client.Expect("OK", "RESTORE", "restored", "0", client.Reply().Text)
		keys := []string{"h", "timed", "restored"}
		expectFieldOrder(c, "the writes", keys...)

		client.Do("EVAL", "redis.call('HDEL', KEYS[1], 'b', 'tokens') redis.call('HSET', KEYS[1], 'tokens', 1) return ('x'):rep(1e9)", "1", "h")
		expectFieldOrder(c, "a rollback", keys...)

		c.Stop(1)
		c.Stop(2)
		c.Boot(1, 2)
		expectFieldOrder(c, "a restart", keys...)

		c.Start(3)
		time.Sleep(5 * time.Second)
		c.Stop(1)
		expectFieldOrder(c, "a fill", keys...)
		c.Start(1)

		c.Client(2).Run("CONFIG SET backup-every 1d")
		time.Sleep(5 * time.Second)
		c.Client(2).Run("FLUSHALL")
		time.Sleep(5 * time.Second)
		for _, point := range []string{"flush", clustertest.PointsOn(c, 2, "backup", 3)[0].Name} {
			for _, host := range c.Running() {
				c.Client(host).Run("DEL h timed restored")
				clustertest.RestoreOn(c, host, point)
				expectFieldOrder(c, "the restore of "+point, keys...)
			}
		}
	})
}

func TestImportKeepsTheOrderOfSmallHashes(t *testing.T) {
	hash := rdb.Value{Kind: rdb.Hash}
	for _, name := range []string{"tokens", "last", "7", "b", "3", "a"} {
		hash.Members = append(hash.Members, rdb.Member{Name: name, Value: "v"})
	}
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		for _, host := range c.Running() {
			c.Client(host).Run("DEL h")
			(&clustertest.ImportRun{Host: host}).MustLoad(c, []rdb.Entry{{Key: "h", Value: hash}})
			expectFieldOrder(c, "an import", "h")
		}
	})
}

// Verification ignores the order of hash fields, because the files of earlier releases have them sorted.
func TestReplicasMayDifferInFieldOrder(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Client(1).Run("HSET h a 1 b 1")
		rec := recordOn(c, 2, "h")
		for m := range rec.Collection().All() {
			unsafe.Slice(unsafe.StringData(m.Name), 1)[0] ^= 'a' ^ 'b'
		}
		c.Client(2).Expect("[b a]", "HKEYS", "h")
		if v := verdictOn(c, 1); v.Verdict != cache.Equal {
			t.Errorf("verdict = %s, %q; want equal", v.Verdict, v.Why)
		}
	})
}

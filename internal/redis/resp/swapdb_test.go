// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"strings"
	"testing"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
)

func TestSwapDBExchangesAllKeysDurably(t *testing.T) {
	withTwoDatabases(t, 2, func(c *cluster.Cluster) {
		describe := func(conn *respconn.Conn) (all string) {
			for key := range strings.FieldsSeq("short long list hash stream mixed only0 only1") {
				all += conn.Do("DUMP", key) + conn.Do("PEXPIRETIME", key)
			}
			return all
		}
		var before []string
		for i, n := range []string{"0", "1"} {
			conn, long := clustertest.InDatabase(c, 2, n), strings.Repeat(n, 9000)
			conn.Run("SET short "+n+" EX 90"+n, "SET long "+long, "RPUSH list "+long+" "+n, "HSET hash f "+n, "HEXPIRE hash 90"+n+" FIELDS 1 f",
				"XADD stream 1 f "+long, "XGROUP CREATE stream g"+n+" 0", "XREADGROUP GROUP g"+n+" c STREAMS stream >",
				"SADD only"+n+" "+long, []string{"SET mixed v", "ZADD mixed 1 m"}[i])
			before = append(before, describe(conn))
		}
		expectSwapped := func(when string) {
			for _, host := range c.Running() {
				if describe(clustertest.InDatabase(c, host, "0")) != before[1] || describe(clustertest.InDatabase(c, host, "1")) != before[0] {
					t.Errorf("%s, the databases of host %d are not swapped", when, host)
				}
			}
		}
		c.Client(2).Run("SWAPDB 0 1")
		expectSwapped("at first")
		c.Client(1).Run("SWAPDB 1 5", "MULTI", "SWAPDB 1 5", "SWAPDB 1 1", "EXEC")
		c.Client(2).Try("MULTI", "SWAPDB 0 1", "SETRANGE k 999999999 v", "EXEC")
		expectSwapped("after a discarded swap")
		c.Kill(1)
		c.Kill(2)
		c.Boot(1, 2)
		expectSwapped("after a crash")
	})
}

func TestSwapDBReachesWaitingClients(t *testing.T) {
	clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
		writer := clustertest.InDatabase(c, 2, "1")
		writer.Run("CONFIG SET notify-keyspace-events EAn")
		for _, host := range c.Running() {
			writer.Run("FLUSHALL", "SET k v", "RPUSH jobs a")
			watcher, bystander, worker, cacher, subscriber := c.Client(host), c.Client(host), c.Client(host), c.Client(host), c.Client(host)
			watcher.Run("WATCH k", "MULTI", "SET other v")
			bystander.Run("WATCH none", "MULTI", "PING")
			cacher.Run("HELLO 3", "CLIENT TRACKING ON", "GET k")
			worker.Send("BLPOP", "jobs", "0")
			clustertest.Settle()
			subscriber.Run("PSUBSCRIBE __keyevent@*")
			writer.Run("SWAPDB 0 1")
			watcher.Expect("nil", "EXEC")
			bystander.Expect("[PONG]", "EXEC")
			for conn, want := range map[*respconn.Conn]string{worker: "[jobs a]", cacher: "invalidate [k]", subscriber: ":lpop jobs"} {
				if got := conn.Receive(); !strings.Contains(got, want) {
					t.Errorf("a client of host %d has received %s, want %s", host, got, want)
				}
			}
			cacher.Expect("v", "GET", "k")
		}
	})
}

func TestSwapDBRefusesCacheRegions(t *testing.T) {
	expectReplyStart(newSite(t, 1).client(0, "0"), "-ERR SWAPDB is not supported", "SWAPDB", "0", "2")
}

func TestSwapDBRefusesKeysThatALimitWouldEvict(t *testing.T) {
	withTwoDatabases(t, 2, func(c *cluster.Cluster) {
		replica := c.Client(2)
		replica.Run("CONFIG SET maxmemory-db1 10kb maxmemory-policy-db1 allkeys-lru", "SETRANGE k 20000 v")
		expectReplyStart(replica, "-OOM", "SWAPDB", "0", "1")
		expectReplyStart(replica, "-OOM", "SWAPDB", "1", "0")
		replica.Run("CONFIG SET maxmemory-db1 1mb", "SWAPDB 0 1", "SELECT 1")
		replica.Expect("#20001", "STRLEN", "k")
	})
}

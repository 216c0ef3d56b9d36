// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
)

// withMemory returns cluster options with a memory limit for each host, in KiB. Keys with a TTL may be evicted.
func withMemory(limits map[int]int64) cluster.Options {
	return cluster.Options{ConfigureNode: func(host int, c *lateral.Config) {
		c.MaxMemory = limits[host] << 10
		withFlag(host, "maxmemory-policy", "volatile-lru")(host, c)
	}}
}

var largeValue = strings.Repeat("v", 8000)

func writeLarge(c *cluster.Cluster, host int, prefix string, count int, options string) {
	c.T.Helper()
	client := c.Client(host)
	for i := range count {
		client.Run(fmt.Sprint("SET ", prefix, i, " ", largeValue, options))
	}
}

func expectEqualReplicas(c *cluster.Cluster, least, most int) {
	c.T.Helper()
	time.Sleep(2 * time.Second)
	want := clustertest.ContentsOf(c.Client(1))
	for host := range c.Nodes {
		keys, _ := clustertest.Number(c.Client(host).Words("DBSIZE"))
		if equal := clustertest.ContentsOf(c.Client(host)) == want; keys < least || keys > most || !equal {
			c.T.Errorf("h%d has %d keys, want %d to %d; same contents as h1 = %v, want true", host, keys, least, most, equal)
		}
	}
}

func TestPrimaryEvictsForTheSmallestReplica(t *testing.T) {
	for _, first := range []int64{0, 4000, 40000} {
		cluster.Run(t, withMemory(map[int]int64{1: first, 2: 4000, 3: 3800}), func(c *cluster.Cluster) {
			writeLarge(c, 2, "early", 200, " EX 9000")
			time.Sleep(time.Second)
			c.Client(2).Run("GET early0")
			time.Sleep(time.Second)
			writeLarge(c, 2, "flood", 600, " EX 9000")
			c.Client(1).Expect("#1", "EXISTS", "early0")
			expectEqualReplicas(c, 260, 285)
			c.Boot(3)
			expectEqualReplicas(c, 245, 271)
			c.Restart(2)
			c.Restart(1)
			writeLarge(c, 3, "later", 100, " EX 9000")
			expectEqualReplicas(c, 245, 271)
		})
	}
}

func TestOnlyInSyncReplicasCauseOOM(t *testing.T) {
	cluster.Run(t, withMemory(map[int]int64{1: 40000, 2: 4000, 3: 4000}), func(c *cluster.Cluster) {
		client, reply, keys := c.Client(2), "OK", -1
		for ; reply == "OK" && keys < 400; keys++ {
			reply = client.Do("SET", fmt.Sprint("job", keys), largeValue)
		}
		if !strings.HasPrefix(reply, "-OOM") || c.Nodes[1].Memory().Peer != "h2/lateral" {
			t.Fatalf("SET after %d keys = %s, memory %+v; want OOM because of h2", keys, reply, c.Nodes[1].Memory())
		}
		expectEqualReplicas(c, keys, keys)
		c.Stop(2)
		writeLarge(c, 1, "session", 20, " EX 9000")
		c.Start(2)
		c.Start(3)
		time.Sleep(10 * time.Second)
		writeLarge(c, 1, "more", 20, "")
		c.Client(1).Expect(fmt.Sprint("#", keys+40), "DBSIZE")
		if m := c.Nodes[1].Memory(); m.Full || m.Refusing {
			t.Errorf("memory of the primary = %+v, want neither full nor refusing", m)
		}
		for host := 2; host <= 3; host++ {
			if said := fmt.Sprint(c.Nodes[host].Ready()); !strings.Contains(said, "maxmemory of at least 5 MiB") {
				t.Errorf("Ready on h%d = %s, want a request for 5 MiB of maxmemory", host, said)
			}
		}
		c.Stop(3)
		c.Nodes[2].SetMaxMemory(5 << 20)
		c.AwaitReady(2)
		expectEqualReplicas(c, keys+40, keys+40)
	})
}

// A replica that has reached maxmemory must be able to get back in sync after a restart.
func TestFullReplicaRejoins(t *testing.T) {
	cluster.Run(t, withMemory(map[int]int64{1: 40000, 2: 4000}), func(c *cluster.Cluster) {
		client := c.Client(2)
		for i := range 300 {
			client.Do("SET", fmt.Sprint("job", i), largeValue)
		}
		c.Restart(2)
		expectEqualReplicas(c, 270, 290)
	})
}

func TestReplicaFreesWhatHasExpired(t *testing.T) {
	cluster.Run(t, withMemory(map[int]int64{1: 4000, 2: 4000}), func(c *cluster.Cluster) {
		for round := range 5 {
			writeLarge(c, 1, fmt.Sprint(round, ":"), 200, " EX 1")
			time.Sleep(2 * time.Second)
			if m := c.Nodes[2].Memory(); m.Data > m.DataLimit*6/5 || m.Refusing {
				t.Fatalf("memory of the replica = %+v, want the expired keys freed", m)
			}
		}
	})
}

func TestBoundsOfThePrimaryDecide(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		writeLarge(c, 2, "key", 30, " EX 9000")
		expectEqualReplicas(c, 10, 10)
	}, func(o *cluster.Options) {
		o.File = func(host int) string {
			return fmt.Sprintln(clustertest.OrderedFile+"jcs.region.A.cacheattributes.MaxObjects=", 10/host)
		}
	})
}

func TestPrimaryDecidesWhatIsIdle(t *testing.T) {
	const idle = "jcs.region.A.elementattributes.IsEternal=false\njcs.region.A.elementattributes.IdleTime=20\n"
	clustertest.InOrderedCluster(t, 3, func(c *cluster.Cluster) {
		c.Client(2).Run("RPUSH used a", "RPUSH idle a", "RPUSH again a")
		c.Partition(2, 3) // so that h3 does not learn of the reads on h2
		for range 7 {
			time.Sleep(10 * time.Second)
			c.Client(2).Expect("#1", "LLEN", "used")
		}
		c.Client(2).Run("RPUSH used b", "RPUSH again b")
		clustertest.ExpectContents(c.Client(3), "again=[b]; used=[a b]")
		expectEqualReplicas(c, 2, 2)
	}, func(o *cluster.Options) { o.File = cluster.Same(clustertest.OrderedFile + idle) })
}

func TestLoweredLimitHarmsOnlyItsReplica(t *testing.T) {
	cluster.Run(t, withMemory(map[int]int64{1: 8000, 2: 8000}), func(c *cluster.Cluster) {
		writeLarge(c, 2, "session", 200, " EX 9000")
		c.Nodes[2].SetMaxMemory(500 << 10)
		for round, pause := range []time.Duration{time.Second, time.Minute} {
			time.Sleep(pause)
			clustertest.Dialogue(c.Client(2), "SET k v -> -OOM", "EXISTS session0 -> #1")
			if reply := c.Client(2).Do("EVAL", "return redis.call('SET', 'k', 'v')", "0"); !strings.HasPrefix(reply, "-OOM") {
				t.Errorf("SET in a script = %s, want OOM", reply)
			}
			writeLarge(c, 1, fmt.Sprint("job", round), 1, "")
			c.Client(1).Expect(fmt.Sprint("#", 201+round), "DBSIZE")
		}
		if said := fmt.Sprint(c.Nodes[2].Ready()); !strings.Contains(said, "maxmemory of at least") {
			t.Errorf("Ready on h2 = %s, want a request for more maxmemory", said)
		}
		c.Nodes[2].SetMaxMemory(8000 << 10)
		c.AwaitReady(2)
		expectEqualReplicas(c, 202, 202)

		for _, pause := range []time.Duration{time.Second, time.Minute} { // delay before the primary's limit is lowered too
			limit := c.Nodes[1].Memory().Data
			c.Nodes[2].SetMaxMemory(limit)
			time.Sleep(pause)
			c.Nodes[1].SetMaxMemory(limit)
			time.Sleep(time.Minute)
			c.AwaitReady(2)
			c.Client(2).Run("SET k v")
			expectEqualReplicas(c, 20, 180)
		}
	})
}

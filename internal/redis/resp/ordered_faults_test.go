// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/lab"
)

const moment = 30 * time.Millisecond

func TestOrderedWritesHaveOneOrder(t *testing.T) {
	forClusterSizes(t, func(c *cluster.Cluster, n int) {
		r := newRace(c, cluster.UpTo(n)...)
		time.Sleep(moment)
		roundTrips := min(n-1, 2)
		r.end(time.Duration(roundTrips) * 2 * cluster.Hop)
	})
}

func TestOrderedPrimariesCrashInTurn(t *testing.T) {
	for offset := range lab.Count(2, 4) {
		t.Run(fmt.Sprint("offset ", offset), func(t *testing.T) {
			t.Parallel()
			forClusterSizes(t, func(c *cluster.Cluster, n int) {
				r := newRace(c, cluster.UpTo(n)...)
				for range 2 {
					primary := c.AwaitPrimary()
					time.Sleep(moment + time.Duration(offset)*cluster.Hop/2)
					r.excuse(primary)
					c.Kill(primary)
					r.awaitProgress()
					c.Boot(primary)
					r.join(primary)
				}
				r.end(time.Second)
			})
		})
	}
}

// Failover loses no acknowledged write when the primary's last changes reached only one replica.
//
//ci:race
func TestOrderedSuccessorCollectsWrites(t *testing.T) {
	for _, behind := range []int{2, 3} {
		clustertest.InOrderedCluster(t, 3, func(c *cluster.Cluster) {
			r := newRace(c, 1, 2, 3)
			time.Sleep(moment)
			c.Block(1, behind)
			time.Sleep(moment)
			r.excuse(1)
			c.Kill(1)
			c.Net.Cut(cluster.Addr(1), cluster.Addr(behind))
			c.Heal()
			r.awaitProgress()
			r.end(time.Second)
		})
	}
}

// A replica that has fallen out of sync because of a slow link must not serve incomplete data after a failover.
//
//ci:race
func TestOrderedLaggardCatchesUpFirst(t *testing.T) {
	clustertest.InOrderedCluster(t, 3, func(c *cluster.Cluster) {
		const keys = 20
		writer, reader := c.Client(1), c.Client(2)
		c.Delay(1, 2, 600*time.Millisecond)
		for i := range keys {
			writer.Expect("OK", "SET", fmt.Sprint("k", i), strings.Repeat("x", 50_000))
		}
		c.Net.SetRate(cluster.Addr(3), cluster.Addr(2), 100_000)
		c.Kill(1)
		time.Sleep(moment)
		got := "-LOADING"
		for i := 0; i < 300 && strings.HasPrefix(got, "-LOADING"); i++ {
			got = reader.Do("DBSIZE")
			time.Sleep(100 * time.Millisecond)
		}
		if got != fmt.Sprint("#", keys) {
			t.Errorf("DBSIZE on the slow host = %q, want %d", got, keys)
		}
	})
}

// The crash of host 4 makes the remaining hosts reconcile their data. This must not deliver writes to host 3 ahead of
// its delayed replication stream, or its clients could see partial transactions.
func TestOrderedSyncDoesNotPassTheLog(t *testing.T) {
	clustertest.InOrderedCluster(t, 4, func(c *cluster.Cluster) {
		c.Delay(1, 3, 100*time.Millisecond)
		r := newRace(c, 1, 2, 3)
		time.Sleep(moment)
		c.Kill(4)
		time.Sleep(300 * time.Millisecond)
		r.end(time.Second)
	})
}

// A replica shows a transaction atomically, even if it arrives in several frames over a slow link.
func TestOrderedTransactionArrivesInParts(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		const keys = 20
		c.Net.SetRate(cluster.Addr(1), cluster.Addr(2), 10<<20)
		requests := []string{"MULTI"}
		for i := range keys {
			requests = append(requests, fmt.Sprint("SET k", i, " ", strings.Repeat("x", 50_000)))
		}
		writer, reader := c.Client(1), c.Client(2)
		go writer.Try(append(requests, "EXEC")...)
		size := "#0"
		for i := 0; i < 1000 && size == "#0"; i++ {
			time.Sleep(time.Millisecond)
			size = reader.Do("DBSIZE")
		}
		if size != fmt.Sprint("#", keys) {
			t.Errorf("DBSIZE on the replica = %s, want %d", size, keys)
		}
	})
}

//ci:race
func TestOrderedReplicaCrashes(t *testing.T) {
	forClusterSizes(t, func(c *cluster.Cluster, n int) {
		r := newRace(c, cluster.UpTo(n)...)
		time.Sleep(moment)
		r.excuse(2)
		c.Kill(2)
		r.awaitProgress()
		r.end(time.Second)
	})
}

//ci:race
func TestOrderedRollingRestart(t *testing.T) {
	for _, n := range []int{2, 3} {
		clustertest.InOrderedCluster(t, n, func(c *cluster.Cluster) {
			r := newRace(c, cluster.UpTo(n)...)
			for host := 1; host <= n; host++ {
				time.Sleep(moment)
				r.excuse(host)
				c.Stop(host)
				c.Start(host)
				c.AwaitReady(host)
				r.join(host)
			}
			time.Sleep(moment)
			r.end(80 * cluster.Hop) // enough for an election and the new primary's leases, but not for a timeout
		})
	}
}

func TestOrderedHostStopsResponding(t *testing.T) {
	for _, silent := range []int{1, 2} {
		t.Run(fmt.Sprint("h", silent), func(t *testing.T) {
			t.Parallel()
			forClusterSizes(t, func(c *cluster.Cluster, n int) {
				r := newRace(c, cluster.UpTo(n)...)
				time.Sleep(moment)
				r.excuse(silent)
				c.Isolate(silent)
				c.Kill(silent)
				limit := 3 * time.Second
				if n == 2 && silent == 1 {
					time.Sleep(limit)
					clustertest.TakeOver(c, 2)
					limit += time.Second
				}
				r.awaitProgress()
				r.end(limit)
			})
		})
	}
}

func TestOrderedLinksBreak(t *testing.T) {
	for _, n := range []int{2, 3, 5} {
		clustertest.InOrderedCluster(t, n, func(c *cluster.Cluster) {
			r := newRace(c, cluster.UpTo(n)...)

			for host := 2; host <= n; host++ {
				time.Sleep(moment + time.Duration(host)*cluster.Hop/2)
				c.Net.Cut(cluster.Addr(1), cluster.Addr(host))
				r.awaitProgress()
			}
			r.end(time.Second)
			if r.unknown > 0 {
				c.T.Errorf("%d writes failed, want 0", r.unknown)
			}
		})
	}
}

// A connection reset on a high-latency link must not make the replica take over, even though the two round trips
// needed to reconnect exceed the time allowed for answering a dial.
func TestOrderedSlowLinkBreaks(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		c.Delay(1, 2, 170*time.Millisecond)
		c.Delay(2, 1, 170*time.Millisecond)
		c.Net.Cut(cluster.Addr(1), cluster.Addr(2))
		for range 60 {
			time.Sleep(moment)
			if c.Nodes[2].Status().Order.IsPrimary {
				t.Fatal("both hosts are the primary")
			}
		}
	})
}

func TestOrderedSlowMemberReadsNothingOld(t *testing.T) {
	for _, n := range []int{2, 3} {
		clustertest.InOrderedCluster(t, n, func(c *cluster.Cluster) {
			r := newRace(c, cluster.UpTo(n)...)
			time.Sleep(moment)
			r.excuse(2)
			c.Delay(1, 2, 600*time.Millisecond)
			time.Sleep(3 * time.Second)
			during, _ := r.state()
			time.Sleep(moment)
			if after, _ := r.state(); after < during+5 {
				c.T.Errorf("%d writes in %v with a slow replica, want at least 5", after-during, moment)
			}
			c.Delay(1, 2, cluster.Hop)
			r.end(3 * time.Second)
		})
	}
}

// During a partition, the clients of a host without a primary wait. Only writes in flight on a deposed primary may
// have an unknown outcome.
func TestOrderedPartition(t *testing.T) {
	for _, isolated := range []int{1, 2} {
		forClusterSizes(t, func(c *cluster.Cluster, n int) {
			r := newRace(c, cluster.UpTo(n)...)
			time.Sleep(moment)
			if isolated == 1 && n > 2 {
				r.excuse(1)
			}
			c.Isolate(isolated)
			r.awaitProgress()
			waiting := max(isolated, 4-n)
			time.Sleep(1500 * time.Millisecond) // A host stays ready through a silence that closes no link.
			if c.Nodes[waiting].Ready() == nil {
				c.T.Errorf("h%d reports that it is ready, although it has no primary", waiting)
			}
			c.Heal()
			c.AwaitPrimary()
			r.end(5 * time.Second)
			if r.unknown > 2 {
				c.T.Errorf("%d writes failed, want at most 2", r.unknown)
			}
		})
	}
}

// A restarted host resumes from its log position. The link is so slow that a full sync would take 20 seconds.
func TestOrderedHostResumesByPosition(t *testing.T) {
	for name, end := range map[string]func(*cluster.Cluster, int){"stop": (*cluster.Cluster).Stop, "kill": (*cluster.Cluster).Kill} {
		t.Run(name, func(t *testing.T) {
			cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
				c.Client(2).Expect("OK", "SET", "large", strings.Repeat("x", 4<<20))
				c.Net.SetRate(cluster.Addr(1), cluster.Addr(2), 200_000)
				c.Net.SetRate(cluster.Addr(2), cluster.Addr(1), 200_000)
				for round, host := range []int{2, 1, 2} {
					other := c.Client(3 - host)
					other.Expect("#1", "HSET", "h", fmt.Sprint("before", round), "x")
					other.Expect("#1", "EXPIRE", "h", "3")
					time.Sleep(time.Second)
					end(c, host)
					other.Expect("#1", "PERSIST", "h")
					other.Expect("#1", "HSET", "h", fmt.Sprint("after", round), "x")
					time.Sleep(5 * time.Second)
					began := time.Now()
					c.Boot(host)
					if took := time.Since(began); took > 3*time.Second {
						t.Errorf("h%d took %v to catch up, want at most 3s", host, took)
					}
					c.Client(host).Expect(fmt.Sprint("#", 2*round+2), "HLEN", "h")
				}
			})
		})
	}
}

// A new replica ends up with the primary's data, even if keys of every type are changed, expired, deleted and
// recreated during its full sync.
func TestOrderedFullSyncDuringWrites(t *testing.T) {
	lab.Slow(t)
	writes := []string{"RPUSH l%d %d", "LPUSH l%d %d", "LPOP l%d 1%d", "LSET l%d 0 %d", "DEL l%d s%d", "SADD s%d %d", "SREM s%d %d", "HINCRBY h%d %d 1", "HDEL h%d %d",
		"ZINCRBY z%d 1 %d", "ZREM z%d %d", "APPEND t%d %d", "SETBIT t%d 9%d 1", "PEXPIRE h%d 1%d0", "EXPIRE z%d 100%d", "RENAME s%d s%d", "XADD x%d MAXLEN 2 * f %d"}
	reads := []string{"LRANGE l%d 0 -1", "SORT_RO s%d", "HMGET h%d 0 1 2 3", "ZRANGE z%d 0 -1 WITHSCORES", "GET t%d", "XRANGE x%d - +"}
	for seed := range uint64(lab.Count(2, 40)) {
		cluster.Run(t, cluster.Options{Hosts: 1}, func(c *cluster.Cluster) {
			const keys = 100
			one, r := c.Client(1), rand.New(rand.NewPCG(seed, 0))
			write := func() { one.Try(fmt.Sprintf(writes[r.IntN(len(writes))], r.IntN(keys), r.IntN(4))) }
			for i := range 3000 {
				write()
				one.Do("SET", fmt.Sprint("filler", i%500), strings.Repeat("x", 4000))
			}
			c.Net.SetRate(cluster.Addr(1), cluster.Addr(2), 2<<20)
			c.Start(2)
			for i := 0; i < 20_000 && c.Nodes[2].Ready() != nil; i++ {
				write()
				time.Sleep(300 * time.Microsecond)
			}
			time.Sleep(time.Second)
			two := c.Client(c.Replicas()[0])
			for i := range keys * len(reads) {
				read := strings.Fields(fmt.Sprintf(reads[i/keys], i%keys))
				two.Expect(one.Do(read...), read...)
			}
		})
	}
}

// A replica stays in sync through a burst of writes several times the size of the replication log.
func TestOrderedBurstKeepsReplicaInSync(t *testing.T) {
	lab.Slow(t)
	small := func(_ int, config *lateral.Config) { config.MaxMemory = 128 << 20 }
	cluster.Run(t, cluster.Options{ConfigureNode: small}, func(c *cluster.Cluster) {
		before := c.Nodes[1].Status().Order.View
		c.Net.SetRate(cluster.Addr(1), cluster.Addr(2), 100<<20)
		var writers sync.WaitGroup
		for i := range 20 {
			client := c.Client(1)
			writers.Go(func() { client.Expect("OK", "SET", fmt.Sprint(i), strings.Repeat("x", 1<<20)) })
			time.Sleep(time.Millisecond)
		}
		writers.Wait()
		if c.Nodes[1].Status().Order.View != before {
			t.Error("the view changed during the burst, want the replica to stay in sync")
		}
	})
}

func TestHostWithoutAnOrderedRegionIsNotReady(t *testing.T) {
	clustertest.InOrderedCluster(t, 1, func(c *cluster.Cluster) {
		clustertest.InDatabase(c, 1, "1").Expect("OK", "SET", "k", "v")
		c.File = cluster.Same(strings.Replace(clustertest.OrderedFile, "B.cacheattributes.Mode=ordered", "B.cacheattributes.Mode=local", 1))
		c.Start(2)
		time.Sleep(5 * time.Second)
		if why := fmt.Sprint(c.Nodes[2].Ready()); !strings.Contains(why, "region B is ordered in the cluster") {
			t.Errorf("Ready = %s, want an error about the mode of region B", why)
		}
	})
}

func TestCommandOfAClientThatHasGoneDoesNotRun(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3, Light: 3}, func(c *cluster.Cluster) {
		patient := c.Client(2)
		patient.Run("RPUSH waiting a")
		c.Isolate(1)
		c.Kill(1)
		patient.Send("RPUSH", "jobs", "once")
		for _, request := range []string{"RPUSH jobs x", "LPOP waiting", "BLPOP waiting 0", "MULTI\r\nLPOP waiting\r\nEXEC",
			"MULTI\r\nCLIENT ID\r\nLPOP waiting\r\nEXEC", "LPOP waiting\r\nSELECT 0\r\nRPUSH jobs x"} {
			for _, host := range c.Running() {
				impatient := c.Client(host)
				fmt.Fprint(impatient, request, "\r\n")
				time.AfterFunc(5*time.Second, func() { impatient.Close() })
			}
		}
		time.Sleep(10 * time.Second)
		clustertest.TakeOver(c, 2)
		if reply := patient.Receive(); reply != "#1" {
			t.Errorf("RPUSH of the client that stayed connected = %s, want #1", reply)
		}
		patient.Expect("[once]", "LRANGE", "jobs", "0", "-1")
		patient.Expect("[a]", "LRANGE", "waiting", "0", "-1")
	})
}

// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/respconn"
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
	for offset := range 4 {
		t.Run(fmt.Sprint("offset ", offset), func(t *testing.T) {
			t.Parallel()
			forClusterSizes(t, func(c *cluster.Cluster, n int) {
				r := newRace(c, cluster.UpTo(n)...)
				for range n - 1 {
					primary := c.AwaitPrimary()
					time.Sleep(moment + time.Duration(offset)*cluster.Hop/2)
					r.excuse(primary)
					c.Kill(primary)
					r.awaitProgress()
				}
				r.end(time.Second)
			})
		})
	}
}

// The primary's last changes reach the third host only.
func TestOrderedSuccessorCollectsWrites(t *testing.T) {
	for _, behind := range []int{2, 3} {
		inOrderedCluster(t, 3, func(c *cluster.Cluster) {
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

// The primary has gone on without a slow host, so the third one has kept nothing to relay. The comparison
// takes longer than the slow host obeys an exclusion by a node that has ended.
func TestOrderedLaggardComparesFirst(t *testing.T) {
	inOrderedCluster(t, 3, func(c *cluster.Cluster) {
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
			t.Errorf("the slow host answers %q for %d keys", got, keys)
		}
	})
}

// The end of a fourth host makes the others compare their regions, one after the other, while the log is on
// its way to the third.
func TestOrderedSyncDoesNotPassTheLog(t *testing.T) {
	inOrderedCluster(t, 4, func(c *cluster.Cluster) {
		c.Delay(1, 3, 100*time.Millisecond)
		r := newRace(c, 1, 2, 3)
		time.Sleep(moment)
		c.Kill(4)
		time.Sleep(300 * time.Millisecond)
		r.end(time.Second)
	})
}

// The transaction fills several frames, between which time passes on a narrow link.
func TestOrderedTransactionArrivesInParts(t *testing.T) {
	inOrderedCluster(t, 2, func(c *cluster.Cluster) {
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
			t.Errorf("the other host has %s of %d keys", size, keys)
		}
	})
}

func TestOrderedFollowerCrashes(t *testing.T) {
	forClusterSizes(t, func(c *cluster.Cluster, n int) {
		r := newRace(c, cluster.UpTo(n)...)
		time.Sleep(moment)
		r.excuse(2)
		c.Kill(2)
		r.awaitProgress()
		r.end(time.Second)
	})
}

func TestOrderedRollingRestart(t *testing.T) {
	for _, n := range []int{2, 3} {
		inOrderedCluster(t, n, func(c *cluster.Cluster) {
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
			r.end(moment)
		})
	}
}

func TestOrderedHostFallsSilent(t *testing.T) {
	for _, silent := range []int{1, 2} {
		t.Run(fmt.Sprint("h", silent), func(t *testing.T) {
			t.Parallel()
			forClusterSizes(t, func(c *cluster.Cluster, n int) {
				r := newRace(c, cluster.UpTo(n)...)
				time.Sleep(moment)
				r.excuse(silent)
				c.Isolate(silent)
				c.Kill(silent)
				r.awaitProgress()
				r.end(3 * time.Second)
			})
		})
	}
}

func TestOrderedLinksBreak(t *testing.T) {
	for _, n := range []int{2, 3, 5} {
		inOrderedCluster(t, n, func(c *cluster.Cluster) {
			r := newRace(c, cluster.UpTo(n)...)
			r.excuse(1) // either end may hold its clients back until the other has caught up
			for host := 2; host <= n; host++ {
				time.Sleep(moment + time.Duration(host)*cluster.Hop/2)
				r.excuse(host)
				c.Net.Cut(cluster.Addr(1), cluster.Addr(host))
				r.awaitProgress()
			}
			r.end(time.Second)
			if r.unknown > 0 {
				c.T.Errorf("%d writes have failed", r.unknown)
			}
		})
	}
}

// The next link takes two round trips, which is longer than a host may take to answer a dial.
func TestOrderedSlowLinkBreaks(t *testing.T) {
	inOrderedCluster(t, 2, func(c *cluster.Cluster) {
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
		inOrderedCluster(t, n, func(c *cluster.Cluster) {
			r := newRace(c, cluster.UpTo(n)...)
			time.Sleep(moment)
			r.excuse(2)
			c.Delay(1, 2, 600*time.Millisecond)
			time.Sleep(1200 * time.Millisecond)
			during, _ := r.state()
			time.Sleep(moment)
			if after, _ := r.state(); after < during+5 {
				c.T.Errorf("%d writes in %v beside a slow host", after-during, moment)
			}
			c.Delay(1, 2, cluster.Hop)
			r.end(time.Second)
		})
	}
}

func TestOrderedPartition(t *testing.T) {
	for _, n := range []int{2, 3} {
		withTwoDatabases(t, n, func(c *cluster.Cluster) {
			one, two := c.Client(1), c.Client(2)
			one.Expect("OK", "MSET", "old1", "x", "old2", "x")
			c.Isolate(1)
			began := time.Now()
			for i, side := range []*respconn.Conn{one, two} {
				side.Expect("OK", "SET", fmt.Sprint("new", i+1), "y")
				side.Expect("#1", "DEL", fmt.Sprint("old", i+1))
				side.Expect("OK", "SET", "lock", fmt.Sprint(i+1), "NX")
			}
			time.Sleep(5 * time.Second)
			apart := time.Since(began)
			c.Heal()
			time.Sleep(5 * time.Second)
			c.AwaitPrimary()
			for host, h := range c.Nodes {
				c.Client(host).Expect("[nil nil y y 2]", "MGET", "old1", "old2", "new1", "new2", "lock")
				list := h.Status().Order.Partitions
				if len(list) != 1 || (list[0].Ended.Sub(list[0].Began)-apart).Abs() > 3*time.Second {
					c.T.Errorf("h%d reports %+v after a partition of %v", host, list, apart)
				}
			}
			r := newRace(c, cluster.UpTo(n)...)
			time.Sleep(moment)
			r.end(moment)
		})
	}
}

// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

const moment = 30 * time.Millisecond

func TestOrderedWritesHaveOneOrder(t *testing.T) {
	forClusterSizes(t, func(c *orderedCluster, n int) {
		r := c.race(hostsUpTo(n)...)
		time.Sleep(moment)
		roundTrips := min(n-1, 2)
		r.end(time.Duration(roundTrips) * 2 * hop)
	})
}

func TestOrderedPrimariesCrashInTurn(t *testing.T) {
	for offset := range 4 {
		t.Run(fmt.Sprint("offset ", offset), func(t *testing.T) {
			t.Parallel()
			forClusterSizes(t, func(c *orderedCluster, n int) {
				r := c.race(hostsUpTo(n)...)
				for range n - 1 {
					primary := c.awaitOnePrimary()
					time.Sleep(moment + time.Duration(offset)*hop/2)
					r.excuse(primary)
					c.crash(primary)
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
		inOrderedCluster(t, 3, func(c *orderedCluster) {
			r := c.race(1, 2, 3)
			time.Sleep(moment)
			c.net.Block(orderedAddr(1), orderedAddr(behind))
			time.Sleep(moment)
			r.excuse(1)
			c.crash(1)
			c.net.Cut(orderedAddr(1), orderedAddr(behind))
			c.net.HealAll()
			r.awaitProgress()
			r.end(time.Second)
		})
	}
}

// The primary has gone on without a slow host, so the third one has kept nothing to relay. The comparison
// takes longer than the slow host obeys an exclusion by a node that has ended.
func TestOrderedLaggardComparesFirst(t *testing.T) {
	inOrderedCluster(t, 3, func(c *orderedCluster) {
		const keys = 20
		writer, reader := c.client(1), c.client(2)
		c.delay(1, 2, 600*time.Millisecond)
		for i := range keys {
			writer.expect("OK", "SET", fmt.Sprint("k", i), strings.Repeat("x", 50_000))
		}
		c.net.SetRate(orderedAddr(3), orderedAddr(2), 100_000)
		c.crash(1)
		time.Sleep(moment)
		got := "-LOADING"
		for i := 0; i < 300 && strings.HasPrefix(got, "-LOADING"); i++ {
			got = reader.do("DBSIZE")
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
	inOrderedCluster(t, 4, func(c *orderedCluster) {
		c.delay(1, 3, 100*time.Millisecond)
		r := c.race(1, 2, 3)
		time.Sleep(moment)
		c.crash(4)
		time.Sleep(300 * time.Millisecond)
		r.end(time.Second)
	})
}

// The transaction fills several frames, between which time passes on a narrow link.
func TestOrderedTransactionArrivesInParts(t *testing.T) {
	inOrderedCluster(t, 2, func(c *orderedCluster) {
		const keys = 20
		c.net.SetRate(orderedAddr(1), orderedAddr(2), 10<<20)
		requests := []string{"MULTI"}
		for i := range keys {
			requests = append(requests, fmt.Sprint("SET k", i, " ", strings.Repeat("x", 50_000)))
		}
		writer, reader := c.client(1), c.client(2)
		go try(writer, append(requests, "EXEC")...)
		size := "#0"
		for i := 0; i < 1000 && size == "#0"; i++ {
			time.Sleep(time.Millisecond)
			size = reader.do("DBSIZE")
		}
		if size != fmt.Sprint("#", keys) {
			t.Errorf("the other host has %s of %d keys", size, keys)
		}
	})
}

func TestOrderedFollowerCrashes(t *testing.T) {
	forClusterSizes(t, func(c *orderedCluster, n int) {
		r := c.race(hostsUpTo(n)...)
		time.Sleep(moment)
		r.excuse(2)
		c.crash(2)
		r.awaitProgress()
		r.end(time.Second)
	})
}

func TestOrderedRollingRestart(t *testing.T) {
	for _, n := range []int{2, 3} {
		inOrderedCluster(t, n, func(c *orderedCluster) {
			r := c.race(hostsUpTo(n)...)
			for host := 1; host <= n; host++ {
				time.Sleep(moment)
				r.excuse(host)
				c.stop(host)
				c.start(host)
				c.awaitReady(host)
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
			forClusterSizes(t, func(c *orderedCluster, n int) {
				r := c.race(hostsUpTo(n)...)
				time.Sleep(moment)
				r.excuse(silent)
				c.isolate(silent)
				c.crash(silent)
				r.awaitProgress()
				r.end(3 * time.Second)
			})
		})
	}
}

func TestOrderedLinksBreak(t *testing.T) {
	forClusterSizes(t, func(c *orderedCluster, n int) {
		r := c.race(hostsUpTo(n)...)
		r.excuse(1) // either end may hold its clients back until the other has caught up
		for host := 2; host <= n; host++ {
			time.Sleep(moment + time.Duration(host)*hop/2)
			r.excuse(host)
			c.net.Cut(orderedAddr(1), orderedAddr(host))
			r.awaitProgress()
		}
		r.end(time.Second)
		if r.unknown > 0 {
			c.t.Errorf("%d writes have failed", r.unknown)
		}
	})
}

// The next link takes two round trips, which is longer than a host may take to answer a dial.
func TestOrderedSlowLinkBreaks(t *testing.T) {
	inOrderedCluster(t, 2, func(c *orderedCluster) {
		c.delay(1, 2, 170*time.Millisecond)
		c.delay(2, 1, 170*time.Millisecond)
		c.net.Cut(orderedAddr(1), orderedAddr(2))
		for range 60 {
			time.Sleep(moment)
			if c.hosts[2].node.Status().Order.IsPrimary {
				t.Fatal("both hosts are the primary")
			}
		}
	})
}

func TestOrderedSlowMemberReadsNothingOld(t *testing.T) {
	for _, n := range []int{2, 3} {
		inOrderedCluster(t, n, func(c *orderedCluster) {
			r := c.race(hostsUpTo(n)...)
			time.Sleep(moment)
			r.excuse(2)
			c.delay(1, 2, 600*time.Millisecond)
			time.Sleep(1200 * time.Millisecond)
			during, _ := r.state()
			time.Sleep(moment)
			if after, _ := r.state(); after < during+5 {
				c.t.Errorf("%d writes in %v beside a slow host", after-during, moment)
			}
			c.delay(1, 2, hop)
			r.end(time.Second)
		})
	}
}

func TestOrderedPartition(t *testing.T) {
	for _, n := range []int{2, 3} {
		inOrderedCluster(t, n, func(c *orderedCluster) {
			one, two := c.client(1), c.client(2)
			one.expect("OK", "MSET", "old1", "x", "old2", "x")
			c.isolate(1)
			began := time.Now()
			for i, side := range []*conn{one, two} {
				side.expect("OK", "SET", fmt.Sprint("new", i+1), "y")
				side.expect("#1", "DEL", fmt.Sprint("old", i+1))
				side.expect("OK", "SET", "lock", fmt.Sprint(i+1), "NX")
			}
			time.Sleep(5 * time.Second)
			apart := time.Since(began)
			c.net.HealAll()
			time.Sleep(5 * time.Second)
			c.awaitOnePrimary()
			for host, h := range c.hosts {
				c.client(host).expect("[nil nil y y 2]", "MGET", "old1", "old2", "new1", "new2", "lock")
				list := h.node.Status().Order.Partitions
				if len(list) != 1 || (list[0].Ended.Sub(list[0].Began)-apart).Abs() > 3*time.Second {
					c.t.Errorf("h%d reports %+v after a partition of %v", host, list, apart)
				}
			}
			r := c.race(hostsUpTo(n)...)
			time.Sleep(moment)
			r.end(moment)
		})
	}
}

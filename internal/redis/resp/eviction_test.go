// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"lateral"
	"lateral/internal/base/cache"
	"lateral/internal/cluster/invitation"
	"lateral/internal/storage/eviction"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
)

var tenKilobytes = strings.Repeat("v", 10_000)

// fillKeys writes n keys of 10 kB, and returns how many writes failed with OOM.
func fillKeys(conn *respconn.Conn, prefix string, n int, options ...string) (refused int) {
	for i := range n {
		if reply := conn.Do(append([]string{"SET", fmt.Sprint(prefix, i), tenKilobytes}, options...)...); strings.HasPrefix(reply, "-OOM") {
			refused++
		}
	}
	return refused
}

func countKeys(conn *respconn.Conn, command, prefix string, n int) int {
	request := []string{command}
	for i := range n {
		request = append(request, fmt.Sprint(prefix, i))
	}
	found, _ := strconv.Atoi(strings.TrimPrefix(conn.Do(request...), "#"))
	return found
}

func withTwoMegabytes(_ int, c *lateral.Config) { c.MaxMemory = 2 << 20 }

func TestPoliciesAtEachLimit(t *testing.T) {
	lab.Slow(t)
	for name, o := range map[string]cluster.Options{
		"maxmemory":     {ConfigureNode: withTwoMegabytes},
		"maxmemory-db0": {ConfigureNode: withFlag(1, "maxmemory-db0", "1200000")},
		"MaxObjects":    {File: cluster.Same(invitation.Regions + "MaxObjects=120")},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "maxmemory" {
				lab.Long(t)
			}
			cluster.Run(t, o, func(c *cluster.Cluster) {
				for _, p := range eviction.Policies {
					if name != "MaxObjects" || !p.IsVolatileLRU() { // under volatile-lru, MaxObjects does not refuse keys without a TTL
						checkPolicy(c, p)
					}
				}
			})
		})
	}
}

func checkPolicy(c *cluster.Cluster, p eviction.Policy) {
	conn := c.Client(2)
	conn.Run("FLUSHALL", "CONFIG SET maxmemory-policy "+p.String())
	time.Sleep(2 * time.Second)
	fillKeys(conn, "permanent", 10)
	fillKeys(conn, "read", 10, "EX", "1000")
	fillKeys(conn, "long", 10, "EX", "9000")
	refused := 0
	for round := range 10 {
		countKeys(conn, "TOUCH", "read", 10)
		countKeys(conn, "EXISTS", "long", 10)
		time.Sleep(100 * time.Millisecond)
		refused += fillKeys(conn, fmt.Sprint(round, "flood"), 30, "EX", "2000")
	}
	never := p.Order == eviction.Never
	for prefix, stays := range map[string]bool{
		"permanent": !p.AllKeys,
		"read":      never || p.Order == eviction.LRU || p.Order == eviction.LFU,
		"long":      never || p.Order == eviction.TTL,
	} {
		if left := countKeys(conn, "EXISTS", prefix, 10); (left == 10) != stays {
			c.T.Errorf("%s: %d of 10 %s keys are left; want all kept = %v", p, left, prefix, stays)
		}
	}
	if (refused > 0) != never {
		c.T.Errorf("%s: %d writes were refused; want refusals = %v", p, refused, never)
	}
	conn.Expect(c.Client(1).Do("DBSIZE"), "DBSIZE")
}

// By default, a growing cache evicts neither sessions nor locks. The reply to the refused write gives the
// command that makes its database a cache, after which the cache evicts only its own keys.
func TestNothingIsEvictedByDefault(t *testing.T) {
	cluster.Run(t, cluster.Options{ConfigureNode: withTwoMegabytes}, func(c *cluster.Cluster) {
		sessions, pages := c.Client(2), c.Client(2)
		pages.Run("SELECT 1")
		fillKeys(sessions, "session", 50, "EX", "1000")
		refused := fillKeys(pages, "page", 200, "EX", "1000")
		if left := countKeys(pages, "EXISTS", "page", 200); refused == 0 || left != 200-refused {
			t.Errorf("%d pages left, %d refused; want some refusals and no eviction", left, refused)
		}
		if reply := pages.Do("SET", "k", tenKilobytes); !strings.Contains(reply, "lateral config set maxmemory-policy-dbN volatile-lru") {
			t.Errorf("SET on a full host = %q, want the command that makes a cache", reply)
		}
		pages.Run("CONFIG SET maxmemory-policy-db1 volatile-lru")
		time.Sleep(2 * time.Second)
		refused = fillKeys(pages, "more", 200, "EX", "1000")
		if left := countKeys(sessions, "EXISTS", "session", 50); left != 50 || refused > 0 {
			t.Errorf("with a cache, %d sessions left, %d writes refused; want 50, 0", left, refused)
		}
	})
}

func TestCacheAndQueueHaveSeparatePolicies(t *testing.T) {
	cluster.Run(t, cluster.Options{ConfigureNode: withTwoMegabytes}, func(c *cluster.Cluster) {
		queue, pages := c.Client(2), c.Client(2)
		pages.Run("CONFIG SET maxmemory-policy noeviction maxmemory-policy-db1 allkeys-lru maxmemory-db1 500k", "SELECT 1")
		refused := fillKeys(queue, "lock", 10, "EX", "100") + fillKeys(pages, "page", 100)
		if left := countKeys(pages, "EXISTS", "page", 100); left != 49 || refused > 0 {
			t.Errorf("%d pages left, %d writes refused; want 49, 0", left, refused)
		}
		refused = fillKeys(queue, "job", 220)
		if left := countKeys(queue, "EXISTS", "lock", 10); left != 10 || refused == 0 {
			t.Errorf("%d locks left, %d jobs refused; want 10 locks and some refusals", left, refused)
		}
		pages.Expect("#0", "DBSIZE")
	})
}

func TestObjectCountsReadsOfAllHosts(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		here, there := c.Client(2), c.Client(1)
		here.Run("SET old v")
		time.Sleep(3 * time.Second)
		here.Run("GET old", "CONFIG SET maxmemory-policy allkeys-lru")
		here.Expect("#0", "OBJECT", "IDLETIME", "old")
		here.Run("GET old")
		time.Sleep(2500 * time.Millisecond)
		there.Expect("#2", "OBJECT", "IDLETIME", "old")

		here.Run("CONFIG SET maxmemory-policy allkeys-lfu lfu-log-factor 0", "SET k v", "TYPE k", "TTL k", "OBJECT FREQ k")
		here.Expect("#5", "OBJECT", "FREQ", "k")
		here.Run("GET k", "GET k", "GET k")
		time.Sleep(time.Second)
		there.Expect("#8", "OBJECT", "FREQ", "k")
		time.Sleep(2 * time.Minute)
		there.Expect("#6", "OBJECT", "FREQ", "k")
	})
}

func withFlag(on int, name, value string) func(int, *lateral.Config) {
	return func(host int, c *lateral.Config) {
		if host == on {
			c.CCF.Directives = map[string]cache.Setting{name: {Value: value, Where: "--" + name}}
		}
	}
}

func TestFlagOfOneHostCountsForAll(t *testing.T) {
	cluster.Run(t, cluster.Options{ConfigureNode: withFlag(1, "maxmemory-policy", "allkeys-lru")}, func(c *cluster.Cluster) {
		expect := func(want string) {
			t.Helper()
			time.Sleep(time.Second)
			for _, host := range c.Running() {
				if got := c.Client(host).Words("CONFIG GET maxmemory-policy"); !strings.Contains(got, want) {
					t.Errorf("host %d has %s, want %s", host, got, want)
				}
			}
		}
		expect("allkeys-lru")
		c.Stop(1)
		expect("allkeys-lru")
		c.ConfigureNode = withFlag(1, "maxmemory-policy", "allkeys-lfu")
		c.Boot(1)
		expect("allkeys-lfu")
		c.ConfigureNode = withFlag(3, "maxmemory-policy", "volatile-ttl")
		c.Stop(1)
		c.Boot(1)
		expect("noeviction") // a server without a limit reports the default as noeviction
		c.Client(1).Run("CONFIG SET maxmemory-policy allkeys-random")
		c.Boot(3)
		expect("allkeys-random")
	})
}

func TestFlagOfAnEphemeralHostChangesNothing(t *testing.T) {
	file := func(host int) string {
		return invitation.Regions + fmt.Sprintln(invitation.Endpoint+"Ephemeral =", host == 3)
	}
	cluster.Run(t, cluster.Options{File: file, ConfigureNode: withFlag(3, "lfu-log-factor", "3")}, func(c *cluster.Cluster) {
		c.Boot(3)
		time.Sleep(time.Second)
		for _, host := range c.Running() {
			c.Client(host).Expect("[lfu-log-factor 10]", "CONFIG", "GET", "lfu-log-factor")
		}
	})
}

func TestFlagOfAnEphemeralPrimaryLeavesWithIt(t *testing.T) {
	file := cluster.Same(invitation.Regions + invitation.Endpoint + "Ephemeral=true\n")
	cluster.Run(t, cluster.Options{File: file, ConfigureNode: withFlag(1, "lfu-log-factor", "3")}, func(c *cluster.Cluster) {
		time.Sleep(time.Second)
		c.Client(2).Expect("[lfu-log-factor 3]", "CONFIG", "GET", "lfu-log-factor")
		c.Stop(1)
		time.Sleep(5 * time.Second)
		c.Client(2).Expect("[lfu-log-factor 10]", "CONFIG", "GET", "lfu-log-factor")
	})
}

// A key that alone outgrows the MaxBytes of its database is evicted, and the replica must drop it too.
func TestOversizedKeyIsEvictedOnAllHosts(t *testing.T) {
	o := cluster.Options{File: cluster.Same(invitation.Regions + "MaxBytes=15000")}
	cluster.Run(t, o, func(c *cluster.Cluster) {
		conn := c.Client(2)
		conn.Run("CONFIG SET maxmemory-policy allkeys-lru", "SET small v")
		time.Sleep(2 * time.Second)
		for _, command := range []string{"APPEND", "RPUSH"} {
			conn.Do(command, "growing", tenKilobytes)
			conn.Do(command, "growing", tenKilobytes)
			for host := 1; host <= 2; host++ {
				c.Client(host).Expect("#0", "EXISTS", "growing")
				c.Client(host).Expect("#1", "EXISTS", "small")
			}
		}
	})
}

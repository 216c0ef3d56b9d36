// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
)

// These tests cover a host that is not in sync yet, and forwards its commands to the primary.

// slowLoad is how long a host takes to load its files in these tests.
const slowLoad = 20 * time.Second

func startSlowly(c *cluster.Cluster, host int) {
	c.Disks[host].SetLoadDelay(slowLoad)
	c.Start(host)
}

// withoutCopy runs a test while host 2 has no usable data yet, and forwards commands to the primary, host 1. There
// are three subtests: after a restart, after a crash, and after a reinstallation.
func withoutCopy(t *testing.T, test func(c *cluster.Cluster, one, two *respconn.Conn)) {
	slowFullSync := func(c *cluster.Cluster) {
		for i := range 200 {
			c.Client(1).Expect("OK", "EVAL", "redis.call('select', 1) return redis.call('set', KEYS[1], string.rep('x', 65536))", "1", fmt.Sprint("ballast", i))
		}
		c.Net.SetRate(cluster.Addr(1), cluster.Addr(2), 1<<20)
	}
	for name, lose := range map[string]func(c *cluster.Cluster){
		"restarted": func(c *cluster.Cluster) { c.Stop(2); startSlowly(c, 2) },
		"killed":    func(c *cluster.Cluster) { c.Kill(2); startSlowly(c, 2) },
		"new":       func(c *cluster.Cluster) { c.Stop(2); c.Reinstall(2); slowFullSync(c); c.Start(2) },
	} {
		t.Run(name, func(t *testing.T) {
			cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
				c.Client(1).Run("SET k old", "HSET h f 1", "XADD s 1 f v")
				lose(c)
				began, two := time.Now(), c.Client(2)
				two.Expect("old", "GET", "k")
				if took := time.Since(began); took > time.Second {
					t.Errorf("the first reply took %v, want at most 1s", took)
				}
				test(c, c.Client(1), two)
			})
		})
	}
}

func expectRelays(c *cluster.Cluster, host int) {
	c.T.Helper()
	st := c.Nodes[host].Status()
	if reasons := health.Reasons(&st); len(reasons) == 0 || !health.Serves(&st, reasons) {
		c.T.Errorf("h%d: reasons %v, status %+v; want it to serve without being ready", host, reasons, st.Order)
	}
}

func TestLoadingHostServes(t *testing.T) {
	withoutCopy(t, func(c *cluster.Cluster, one, two *respconn.Conn) {
		one.Run("SET k new")
		clustertest.Dialogue(two, "GET k -> new", "INCR n -> #1", "HGETALL h -> [f 1]", "DBSIZE -> #4", "SCAN 0 MATCH k COUNT 100000 -> [0 [k]]", "PING -> PONG",
			"RPUSH l a -> #1", "BLPOP l 0 -> [l a]", "CONFIG SET maxmemory-policy noeviction -> OK", "WAIT 0 0 -> #0")
		two.Expect("new", "EVAL_RO", "return redis.call('get', KEYS[1])", "1", "k")
		clustertest.ExpectLast(two, "[OK new]", "MULTI", "CLIENT SETNAME a", "GET k", "EXEC")
		expectRelays(c, 2)
		hosts := c.Nodes[1].Status().Order.Hosts
		if !slices.ContainsFunc(hosts, func(h cache.HostStatus) bool { return !h.Self && h.State == cache.HostBehind }) {
			t.Errorf("hosts on the primary = %+v, want a replica that is behind", hosts)
		}
		c.AwaitReady(2)
		clustertest.Dialogue(two, "GET k -> new", "INCR n -> #2")
	})
}

func TestWatchOnLoadingHost(t *testing.T) {
	withoutCopy(t, func(c *cluster.Cluster, one, two *respconn.Conn) {
		clustertest.ExpectLast(two, "[#1]", "WATCH k absent", "MULTI", "INCR n", "EXEC")
		for _, change := range []string{"SET k changed", "PEXPIRE k 900000", "DEL k", "SET k new"} {
			two.Run("WATCH k")
			one.Run(change)
			clustertest.ExpectLast(two, "nil", "WATCH k", "MULTI", "GET n", "EXEC")
		}
		kept, spoiled := c.Client(2), c.Client(2)
		kept.Run("WATCH k h")
		spoiled.Run("WATCH n")
		one.Run("INCR n")
		expectRelays(c, 2)
		c.AwaitReady(2)
		clustertest.ExpectLast(kept, "[new]", "MULTI", "GET k", "EXEC")
		clustertest.ExpectLast(spoiled, "nil", "MULTI", "GET k", "EXEC")
	})
}

//ci:race
func TestBlockedReadOnLoadingHost(t *testing.T) {
	withoutCopy(t, func(c *cluster.Cluster, one, two *respconn.Conn) {
		two.Expect("nil", "XREAD", "BLOCK", "100", "STREAMS", "s", "$")
		two.Send("XREAD", "BLOCK", "0", "STREAMS", "s", "$")
		time.Sleep(time.Second)
		one.Run("XADD s 2 f v")
		clustertest.ExpectReplies(two, "[[s [[2-0 [f v]]]]]")
		two.Send("XREAD", "BLOCK", "0", "STREAMS", "s", "$")
		time.Sleep(time.Second)
		expectRelays(c, 2)
		c.AwaitReady(2)
		c.Stop(1)
		c.Client(2).Run("XADD s 3 f v")
		clustertest.ExpectReplies(two, "[[s [[3-0 [f v]]]]]")
	})
}

func TestRelayedReadKeepsItsPlaceInAStream(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		c.Client(1).Run("XADD s 1 f v")
		c.Stop(2)
		startSlowly(c, 2)
		reader := c.Client(2)
		reader.Send("XREAD", "BLOCK", "0", "STREAMS", "s", "$")
		time.Sleep(time.Second)
		c.Partition(2, 3)
		c.Stop(1)
		c.Boot(1)
		c.Client(3).Run("XADD s 2 f v")
		c.Heal()
		clustertest.ExpectReplies(reader, "[[s [[2-0 [f v]]]]]")
	})
}

//ci:race
func TestTrackingOnLoadingHost(t *testing.T) {
	withoutCopy(t, func(c *cluster.Cluster, one, two *respconn.Conn) {
		time.Sleep(time.Second) // let the full sync start first, because it invalidates all client-side caches
		two.Run("HELLO 3", "CLIENT TRACKING ON")
		two.Expect("old", "GET", "k")
		clustertest.ExpectReplies(two, ">invalidate [k]<")
		two.Expect("#1", "INCR", "n")
		clustertest.ExpectLast(two, "[old]", "MULTI", "GET k", "EXEC")
		clustertest.ExpectReplies(two, ">invalidate nil<")
		expectRelays(c, 2)
	})
}

func TestNotificationsOnLoadingHost(t *testing.T) {
	withoutCopy(t, func(c *cluster.Cluster, one, two *respconn.Conn) {
		one.Run("CONFIG SET notify-keyspace-events KA")
		time.Sleep(time.Second)
		for _, key := range []string{"k", "h", "s"} {
			two.Words("SUBSCRIBE __keyspace@0__:" + key)
		}
		one.Run("HSET h f 2", "DEL s", "PEXPIRE k 10")
		time.Sleep(time.Second)
		one.Run("GET k")
		expectRelays(c, 2)
		clustertest.ExpectReplies(two, "[message __keyspace@0__:h hset]", "[message __keyspace@0__:s del]", "[message __keyspace@0__:k expire]",
			"[message __keyspace@0__:k expired]")
		c.AwaitReady(2)
		one.Run("SET k new")
		clustertest.ExpectReplies(two, "[message __keyspace@0__:k set]")
	})
}

// A subscriber on a host that starts a full sync gets every notification or is disconnected. The second
// subscription comes after the host's data is cleared, but before the primary has chosen the starting log
// position.
//
//ci:race
func TestSubscriberMissesNothingBeforeAFullSync(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		one := c.Client(1)
		one.Run("CONFIG SET notify-keyspace-events EA", "SET k v")
		c.Stop(2)
		c.Reinstall(2)
		c.Delay(2, 1, 50*time.Millisecond)
		c.Start(2)
		var sent atomic.Int64
		var done atomic.Bool
		var writing sync.WaitGroup
		defer writing.Wait()
		defer done.Store(true)
		writing.Go(func() {
			for !done.Load() {
				time.Sleep(10 * time.Millisecond)
				one.Run(fmt.Sprint("SET ", sent.Add(1), " v PX 300"))
			}
		})
		subscriptions := 0
		for sinceReady := 0; sinceReady < 3; subscriptions++ {
			two := c.Client(2)
			two.Send("SUBSCRIBE", "__keyevent@0__:set")
			reply, err := two.TryReceive()
			last := sent.Load()
			for ; err == nil && sinceReady < 3; reply, err = two.TryReceive() {
				var key int64
				fmt.Sscanf(reply, "[message __keyevent@0__:set %d]", &key)
				if key > last+1 {
					t.Fatalf("received %s after key %d, want no gap", reply, last)
				}
				last = max(last, key)
				if c.Nodes[2].Ready() == nil {
					sinceReady++
				}
			}
		}
		if subscriptions < 3 {
			t.Errorf("subscribed %d times, want at least 3 because of two disconnects", subscriptions)
		}
	})
}

func TestLongReplyOnLoadingHost(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Client(1).Run("SETRANGE large 1048575 x")
		c.Stop(2)
		startSlowly(c, 2)
		if reply := c.Client(2).Words("MGET" + strings.Repeat(" large", 9)); len(reply) < 9<<20 {
			t.Errorf("forwarded MGET = %.100q, want 9 MiB of values", reply)
		}
		expectRelays(c, 2)
	})
}

func TestFormerPrimaryServesWhileItLoads(t *testing.T) {
	for name, end := range map[string]func(c *cluster.Cluster){
		"stop":  func(c *cluster.Cluster) { c.Stop(1) },
		"crash": func(c *cluster.Cluster) { c.Kill(1) },
		"power": func(c *cluster.Cluster) { c.Isolate(1); c.PowerFail(1); time.Sleep(time.Minute); c.Heal() },
	} {
		t.Run(name, func(t *testing.T) {
			cluster.Run(t, clustertest.WithSettings(3, map[int]string{3: "Witness=true"}), func(c *cluster.Cluster) {
				c.Client(1).Expect("#1", "INCR", "n")
				time.Sleep(2 * time.Second)
				end(c)
				startSlowly(c, 1)
				began := time.Now()
				c.Client(1).Expect("#2", "INCR", "n")
				if took := time.Since(began); took > time.Second {
					t.Errorf("the first reply took %v, want at most 1s", took)
				}
				clustertest.ExpectPrimary(c, 2)
				c.Client(1).Expect("2", "GET", "n")
			})
		})
	}
}

func TestClientsWaitWhileAllHostsLoad(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Client(1).Expect("#1", "INCR", "n")
		c.Kill(1)
		c.Kill(2)
		startSlowly(c, 1)
		startSlowly(c, 2)
		c.Client(2).Expect("#2", "INCR", "n")
	})
}

// After a forced takeover by an outdated host, the newest writes exist only on the host that is still loading its
// files. The loading host must not forward commands, because it is going to keep those writes and serve nothing.
func TestLoadingHostDoesNotRelayToAPrimaryThatLacksItsWrites(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Stop(2)
		c.Client(1).Expect("#1", "INCR", "n")
		c.Stop(1)
		c.Start(2)
		time.Sleep(time.Minute)
		if _, err := c.Nodes[2].Takeover(c.T.Context(), true); err != nil {
			t.Fatal(err)
		}
		startSlowly(c, 1)
		time.Sleep(slowLoad / 2)
		if c.Nodes[1].Status().Order.Relays {
			t.Error("the loading host forwards to a primary that lacks its writes")
		}
		time.Sleep(slowLoad)
		clustertest.ExpectObstacle(c, 1, cache.ObstacleDiverged, "join --again")
		c.Client(2).Expect("#1", "INCR", "n")
	})
}

func TestLoadingHostHasTheClustersUsers(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Stop(2)
		c.Client(1).Run("SET k v", "CONFIG SET requirepass secret")
		startSlowly(c, 2)
		if reply := c.Client(2).Try("GET k"); reply == "v" {
			t.Error("a client has read a key without the password")
		}
		clustertest.ExpectLast(c.Client(2), "v", "AUTH secret", "GET k")
		expectRelays(c, 2)
	})
}

func TestRemovedHostDoesNotRelay(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Stop(2)
		c.Client(1).Run("SET k v")
		if _, err := c.Nodes[1].RemoveHost(c.T.Context(), "h2"); err != nil {
			t.Fatal(err)
		}
		startSlowly(c, 2)
		if reply := c.Client(2).Try("GET k"); !strings.HasPrefix(reply, "-LOADING") {
			t.Errorf("GET on a removed host = %s, want LOADING", reply)
		}
	})
}

func TestOutcomesReachAHostThatLoads(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Stop(2)
		c.Disks[2].SetLoadDelay(5 * time.Minute)
		c.Start(2)
		two := c.Client(2)
		two.Expect("#1", "INCR", "n")
		c.Block(1, 2)
		two.Send("INCR", "n")
		time.Sleep(10 * time.Second)
		c.Heal()
		clustertest.ExpectReplies(two, "#2")
		two.Expect("#3", "INCR", "n")
		expectRelays(c, 2)
	})
}

func TestHostKeepsServingIfWritesFailWhileItLoads(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Client(2).Expect("#1", "INCR", "n")
		c.Stop(2)
		startSlowly(c, 2)
		c.Client(2).Expect("#2", "INCR", "n")
		c.Disks[2].SetFailure(syscall.EIO)
		c.Disks[2].SetLoadDelay(0)
		select {
		case <-c.Nodes[2].Done():
			t.Fatalf("the host exited with %v, want it to keep serving", c.Nodes[2].Close())
		case <-time.After(3 * time.Minute):
		}
		c.Client(2).Expect("#3", "INCR", "n")
		c.Disks[2].Repair()
		time.Sleep(time.Minute)
		c.Stop(1)
		c.Stop(2)
		c.Disks[2].Reboot()
		c.Boot(2)
		c.Client(2).Expect("3", "GET", "n")
	})
}

// A host exits if its file system becomes read-only during startup, even though it is already forwarding commands.
func TestHostExitsIfItsFilesFailWhileItRelays(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Client(2).Expect("#1", "INCR", "n")
		c.Stop(2)
		startSlowly(c, 2)
		c.Client(2).Expect("#2", "INCR", "n")
		c.Disks[2].SetFailure(syscall.EROFS)
		<-c.Nodes[2].Done()
		if err := c.Nodes[2].Close(); !errors.Is(err, syscall.EROFS) {
			t.Errorf("Close = %v, want EROFS", err)
		}
		c.Kill(2)
		c.Disks[2].Repair()
		c.Boot(2)
		c.Client(2).Expect("2", "GET", "n")
	})
}

// A loading host must list every database in INFO, because migration tools copy only the listed databases.
func TestHostThatLoadsListsEveryDatabase(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Stop(2)
		c.Client(1).Run("SELECT 3", "SET k v")
		startSlowly(c, 2)
		two := c.Client(2)
		two.Run("SELECT 3")
		two.Expect("#1", "DBSIZE")
		if got := two.Do("INFO", "keyspace"); !strings.Contains(got, "db3:") {
			t.Errorf("database 3 is missing: %s", got)
		}
	})
}

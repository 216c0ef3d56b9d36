// SPDX-License-Identifier: Apache-2.0

//go:build ci

package takeovers

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/internal/ops/health"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
)

func TestNoCommandWaitsLongForADeadHost(t *testing.T) {
	commands := []string{"INCR n", "GET n", "PUBLISH c hello", "SUBSCRIBE other", "CLIENT LIST", "SCRIPT LOAD return", `EVAL "redis.call('publish','c','x')" 0`}
	for name, options := range map[string]cluster.Options{"witness": clustertest.PairWithWitness(), "three hosts": {Hosts: 3}} {
		for dead := 1; dead <= 2; dead++ {
			for _, command := range commands {
				t.Run(fmt.Sprintf("%s/h%d/%s", name, dead, command), func(t *testing.T) {
					cluster.Run(t, options, func(c *cluster.Cluster) {
						clustertest.AfterStartup()
						clustertest.SubscriberAt(c, dead)
						survivor := c.Client(3 - dead)
						c.Isolate(dead)
						for range 2 {
							if reply, took := clustertest.Timed(survivor, command); took > clustertest.MaxPause || strings.HasPrefix(reply, "-") {
								t.Errorf("%s = %.60q after %v, want success within %v", command, reply, took, clustertest.MaxPause)
							}
						}
					})
				})
			}
		}
	}
}

func TestDownAfterDelaysTheFailover(t *testing.T) {
	cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
		two := c.Client(2)
		two.Expect("OK", "CONFIG", "SET", "down-after", "4s")
		clustertest.AfterStartup()
		c.Isolate(1)
		if _, took := clustertest.Timed(two, "INCR n"); took < 3500*time.Millisecond || took > 4*time.Second+clustertest.MaxPause {
			t.Errorf("the write waited for %v, want about 4s", took)
		}
		for _, bad := range []string{"100ms", "21s", "500", "never"} {
			if reply := two.Try("CONFIG SET down-after " + bad); !strings.Contains(reply, "from 500ms to 20s") {
				t.Errorf("CONFIG SET down-after %s = %q, want the valid range", bad, reply)
			}
		}
	})
}

// A LinkTimeout in a file sets the lease to two fifths of its value, even if the value is the default.
func TestLinkTimeoutOfAFileKeepsItsMeaning(t *testing.T) {
	for timeout, want := range map[string]time.Duration{"5s": 2 * time.Second, "10s": 4 * time.Second} {
		line := "LinkTimeout=" + timeout + "\n"
		cluster.Run(t, clustertest.WithSettings(2, map[int]string{1: line, 2: line}), func(c *cluster.Cluster) {
			if got := c.Nodes[2].Status().Order.DownAfter; got != want {
				t.Errorf("DownAfter with LinkTimeout=%s is %v, want %v", timeout, got, want)
			}
		})
	}
}

func TestFalseSuspicionKeepsSubscribers(t *testing.T) {
	for silent := 1; silent <= 2; silent++ {
		cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
			clustertest.AfterStartup()
			other := 3 - silent
			far, near, publisher := clustertest.SubscriberAt(c, silent), clustertest.SubscriberAt(c, other), c.Client(other)
			late := c.Client(other)
			clustertest.Silence(c, silent, func() {
				late.Run("SUBSCRIBE c")
				publisher.Run("PUBLISH c during")
			})
			c.Client(silent).Run("PUBLISH c after")
			for _, text := range []string{"during", "after"} {
				clustertest.ExpectMessage(far, text)
				clustertest.ExpectMessage(near, text)
				clustertest.ExpectMessage(late, text)
			}
		})
	}
}

// A light host publishes through the primary, also while another host is suspected.
func TestFalseSuspicionKeepsTheSubscribersOfALightHostsMessages(t *testing.T) {
	for _, silent := range []int{2, 4} {
		clustertest.WithLights(t, 2, func(c *cluster.Cluster) {
			clustertest.AfterStartup()
			subscribers, publisher := []*respconn.Conn{clustertest.SubscriberAt(c, 1), clustertest.SubscriberAt(c, 2), clustertest.SubscriberAt(c, 4)}, c.Client(3)
			clustertest.Silence(c, silent, func() {
				if _, took := clustertest.Timed(publisher, "PUBLISH c first", "PUBLISH c second"); took > clustertest.MaxPause {
					t.Errorf("PUBLISH waited for %v, want at most %v", took, clustertest.MaxPause)
				}
			})
			publisher.Run("PUBLISH c last")
			for _, s := range subscribers {
				clustertest.ExpectMessage(s, "first")
				clustertest.ExpectMessage(s, "second")
				clustertest.ExpectMessage(s, "last")
			}
		})
	}
}

// The message of a script that is undone and repeated arrives once.
func TestUndoneMessageIsPublishedOnce(t *testing.T) {
	for _, script := range []string{"redis.call('INCR','n') redis.call('PUBLISH','c','once')", "redis.call('PUBLISH','c','once')"} {
		cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
			clustertest.AfterStartup()
			subscribers, publisher := []*respconn.Conn{clustertest.SubscriberAt(c, 1), clustertest.SubscriberAt(c, 2)}, c.Client(1)
			clustertest.Silence(c, 1, func() {
				publisher.Send("EVAL", script, "1", "n")
				c.Client(2).Run("SET k v")
			})
			clustertest.ExpectReplies(publisher, "nil")
			publisher.Run("PUBLISH c last")
			for _, s := range subscribers {
				clustertest.ExpectMessage(s, "once")
				clustertest.ExpectMessage(s, "last")
			}
		})
	}
}

// A subscription is confirmed without a suspected host. If that host publishes before it learns of the subscription, the
// subscriber has missed a message, and must be disconnected.
func TestSubscriberThatASuspectedHostOverlookedIsDisconnected(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		clustertest.AfterStartup()
		c.Partition(2, 3)
		subscriber := clustertest.SubscriberAt(c, 2)
		c.Client(3).Run("PUBLISH c missed")
		c.Heal()
		time.Sleep(time.Second)
		if reply := subscriber.Try("PING"); strings.Contains(reply, "pong") {
			t.Errorf("PING = %q, want the subscriber disconnected", reply)
		}
	})
}

func TestFalseSuspicionKeepsALightHostsCache(t *testing.T) {
	clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
		one, light := c.Client(1), c.Client(3)
		one.Run("MSET kept 1 changed 1")
		clustertest.ExpectLocal(c, light, "1", "GET kept")
		clustertest.ExpectLocal(c, light, "1", "GET changed")
		clustertest.Silence(c, 3, func() {
			if _, took := clustertest.Timed(one, "SET changed 2"); took > clustertest.MaxPause {
				t.Errorf("the write waited for %v, want at most %v", took, clustertest.MaxPause)
			}
		})
		if reply, took := clustertest.Timed(light, "GET kept"); reply != "1" || took > 0 {
			t.Errorf("GET kept = %q after %v, want 1 from the cache", reply, took)
		}
		clustertest.ExpectLocal(c, light, "2", "GET changed")
	})
}

// A load balancer must not drop the replica because the primary pauses.
func TestReplicaStaysReadyWhileThePrimaryIsBrieflySilent(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Isolate(1)
		time.Sleep(time.Second)
		if err := c.Nodes[2].Ready(); err != nil {
			t.Errorf("Ready after 1s = %v, want nil", err)
		}
		time.Sleep(time.Second)
		if c.Nodes[2].Ready() == nil {
			t.Error("Ready after 2s = nil, want an error")
		}
	})
}

func TestStatusReportsRepeatedFalseSuspicions(t *testing.T) {
	for name, options := range map[string]cluster.Options{"pair": {}, "witness": clustertest.PairWithWitness()} {
		cluster.Run(t, options, func(c *cluster.Cluster) {
			remedy := func() string {
				st := c.Nodes[1].Status()
				for _, p := range health.Evaluate(&st, health.ReportOf(&st, nil)).Warnings {
					if p.Code == "false-suspicions" {
						return p.Remedy
					}
				}
				return ""
			}
			clustertest.AfterStartup()
			for i := range 3 {
				if got := remedy(); got != "" {
					t.Errorf("%s: status reports %q after %d false suspicions", name, got, i)
				}
				clustertest.Silence(c, 2, func() {})
			}
			if blamed := c.Nodes[2].Status().Order.FalseSuspicions; len(blamed) > 0 {
				t.Errorf("%s: the host that was cut off reports %+v, want no false suspicions", name, blamed)
			}
			_, command, found := strings.Cut(remedy(), "lateral ")
			if !found {
				t.Fatalf("%s: remedy = %q, want a command", name, remedy())
			}
			c.Client(2).Run(command)
			view := c.Nodes[1].Status().Order.View
			clustertest.Silence(c, 2, func() {})
			if got, now := remedy(), c.Nodes[1].Status().Order.View; got != "" || now != view {
				t.Errorf("%s: after %q, status reports %q, and the view went from %d to %d", name, command, got, view, now)
			}
		})
	}
}

// Workers on a host that was only silent keep waiting, and get the jobs when their host is back.
func TestSuspectedHostsWorkersKeepWaiting(t *testing.T) {
	cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
		worker := c.Client(2)
		worker.Send("BRPOP", "q", "0")
		clustertest.Settle()
		clustertest.Silence(c, 2, func() { c.Client(1).Expect("#1", "LPUSH", "q", "job") })
		clustertest.ExpectReplies(worker, "[q job]")
	})
}

// A primary that was only silent returns with writes that its successor lacks. It takes them back without a full sync,
// and its clients notice nothing but the pause.
func TestFalselySuspectedPrimaryRewinds(t *testing.T) {
	writes := map[string]string{"INCR n": "#12", "RPUSH list old": "#3", "DEL gone": "#1", "RENAME from to": "OK", "HSET new f v": "#1"}
	cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
		clustertest.AfterStartup()
		one, two, tracking := c.Client(1), c.Client(2), c.Client(1)
		two.Run("CONFIG SET notify-keyspace-events Kl", "MSET n 1 gone 1 from 1 untouched 1 spared 1", "RPUSH list first")
		events := c.Client(1)
		events.Run("SUBSCRIBE __keyspace@0__:other")
		tracking.Run("HELLO 3", "CLIENT TRACKING ON", "GET untouched")
		pending := map[string]*respconn.Conn{}
		for write := range writes {
			pending[write] = c.Client(1)
		}
		pipeline, script := c.Client(1), c.Client(1)
		clustertest.Silence(c, 1, func() {
			fmt.Fprint(pipeline, "SADD s a\r\nSADD s b\r\nECHO between\r\nMULTI\r\nINCR m\r\nEXEC\r\nSCARD s\r\n")
			for write, conn := range pending {
				conn.Send(strings.Fields(write)...)
			}
			// The script deletes a key on the deposed primary, but not when it is repeated.
			script.Send("EVAL", "return redis.call('EXISTS',KEYS[1]) == 0 and redis.call('DEL',KEYS[2])", "2", "other", "spared")
			two.Run("INCRBY n 10", "RPUSH list new", "RPUSH other item")
		})
		clustertest.ExpectPrimary(c, 2)
		for write, want := range writes {
			if got := pending[write].Receive(); got != want {
				t.Errorf("%s on the deposed primary = %s, want %s", write, got, want)
			}
		}
		clustertest.ExpectReplies(pipeline, "#1", "#1", "between", "OK", "QUEUED", "[#1]", "#2")
		clustertest.ExpectReplies(script, "nil")
		if !clustertest.OrderOf(c.Nodes[1]).Reads.HasLease() {
			t.Fatal("the deposed primary has no lease, want it back in sync")
		}
		for _, conn := range []*respconn.Conn{one, two} {
			conn.Expect("[12 nil nil 1 1 1]", "MGET", "n", "gone", "from", "to", "untouched", "spared")
			conn.Expect("[first new old]", "LRANGE", "list", "0", "-1")
		}
		// A full sync would have cleared the client's cache, and disconnected the subscriber.
		clustertest.ExpectWakings(tracking, 0, "the rewind")
		clustertest.ExpectReplies(events, "[message __keyspace@0__:other rpush]")
	})
}

// A replica that dies while nobody writes has acknowledged the whole log. The primary must not take that for a replica that
// has caught up, and wait for it again.
func TestWriteAfterAQuietFailoverDoesNotWait(t *testing.T) {
	for name, options := range map[string]cluster.Options{"pair": {}, "witness": clustertest.PairWithWitness()} {
		cluster.Run(t, options, func(c *cluster.Cluster) {
			clustertest.AfterStartup()
			one := c.Client(1)
			c.Isolate(2)
			time.Sleep(clustertest.MaxPause)
			if _, took := clustertest.Timed(one, "INCR n"); took > 100*time.Millisecond {
				t.Errorf("%s: the write waited for %v, want no wait for the dead replica", name, took)
			}
		})
	}
}

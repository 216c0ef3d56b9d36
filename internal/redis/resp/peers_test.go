// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/db/replication"
	"lateral/internal/redis/command"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
)

// onTwoHosts runs a test with one client on the primary, host 1, and another on the replica, host 2.
func onTwoHosts(t *testing.T, test func(c *cluster.Cluster, one, two *respconn.Conn)) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		clustertest.ExpectPrimary(c, 1)
		test(c, c.Client(1), c.Client(2))
	})
}

func expectDisconnected(conn *respconn.Conn) {
	conn.T.Helper()
	if reply := conn.Try("PING"); reply != "" {
		conn.T.Errorf("the client is still connected: %.100s", reply)
	}
}

func TestBurstOfMessagesArrivesInOrder(t *testing.T) {
	onTwoHosts(t, func(c *cluster.Cluster, _, two *respconn.Conn) {
		subscriber, large := clustertest.SubscriberAt(c, 1), strings.Repeat("x", lab.Count(2<<20, 20_000_000))
		var burst []string
		for i := range lab.Count(2000, 100_000) {
			burst = append(burst, fmt.Sprint("PUBLISH c ", i))
		}
		for _, around := range [][]string{{"PING"}, {"MULTI", "EXEC"}, {"MULTI", "INCR n", "EXEC"}} {
			last := len(around) - 1
			two.Try(slices.Concat(around[:last], burst, around[last:])...)
			for i := range burst {
				clustertest.ExpectMessage(subscriber, i)
			}
		}
		two.Expect("#1", "PUBLISH", "c", large)
		clustertest.ExpectMessage(subscriber, large)
	})
}

func TestMessagesFollowTheirWrites(t *testing.T) {
	const script, rounds = "return redis.call('publish', 'c', redis.call('incr', KEYS[1]))", 20
	onTwoHosts(t, func(c *cluster.Cluster, one, two *respconn.Conn) {
		c.Delay(1, 2, 3*time.Millisecond)
		near, far := clustertest.SubscriberAt(c, 1), clustertest.SubscriberAt(c, 2)
		var writers sync.WaitGroup
		for _, conn := range []*respconn.Conn{c.Client(1), c.Client(2)} {
			writers.Go(func() {
				for range rounds {
					conn.Expect("#2", "EVAL", script, "1", "n")
				}
			})
		}
		for i := 1; i <= 2*rounds; i++ {
			clustertest.ExpectMessage(near, i)
			if stored, _ := strconv.Atoi(two.Do("GET", "n")); stored < i {
				c.T.Errorf("message %d has come before its write", i)
			}
			clustertest.ExpectMessage(far, i)
		}
		writers.Wait()
		for _, conn := range []*respconn.Conn{one, two} {
			conn.Try("PUBLISH c 0", "MULTI", "INCR n", "PUBLISH c 1", "EXEC", "PUBLISH c 2")
			for i := range 3 {
				clustertest.ExpectMessage(near, i)
				clustertest.ExpectMessage(far, i)
			}
		}
	})
}

//ci:race
func TestSubscriberThatMayHaveMissedAMessageIsDisconnected(t *testing.T) {
	onTwoHosts(t, func(c *cluster.Cluster, one, _ *respconn.Conn) {
		subscriber := clustertest.SubscriberAt(c, 1)
		c.Restart(2)
		c.Kill(2)
		time.Sleep(5 * time.Second)
		c.Boot(2)
		c.Client(2).Expect("#1", "PUBLISH", "c", "nothing was missed")
		clustertest.ExpectMessage(subscriber, "nothing was missed")

		before := clustertest.SubscriberAt(c, 2)
		one.Run("PUBLISH c first")
		clustertest.ExpectMessage(before, "first")
		c.Partition(1, 2)
		time.Sleep(10 * time.Second)
		expectDisconnected(before)
		during := clustertest.SubscriberAt(c, 2)
		one.Expect("#0", "PUBLISH", "c", "lost")
		c.Heal()
		time.Sleep(20 * time.Second)
		expectDisconnected(during)

		last := clustertest.SubscriberAt(c, 2)
		one.Try("MULTI", "INCR n", "PUBLISH c held", "EXEC")
		clustertest.ExpectMessage(last, "held")
		c.Kill(1)
		time.Sleep(5 * time.Second)
		expectDisconnected(last)
	})
}

// A client that subscribes while a partition heals gets its confirmation, even if it is then disconnected. Without
// the confirmation, the Sentinel client of node-redis never moves that subscriber to another host again.
//
//ci:race
func TestSubscriptionIsConfirmedBeforeADisconnection(t *testing.T) {
	cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
		clustertest.ExpectPrimary(c, 1)
		c.Partition(1, 2)
		time.Sleep(10 * time.Second)
		c.Delay(1, 2, 100*time.Millisecond)
		c.Delay(2, 1, 100*time.Millisecond)
		c.Heal()
		var subscribers []*respconn.Conn
		for range 200 {
			subscriber := c.Client(1)
			subscriber.Send("SUBSCRIBE", "c")
			subscribers = append(subscribers, subscriber)
			time.Sleep(40 * time.Millisecond)
		}
		for i, subscriber := range subscribers {
			if got, err := subscriber.TryReceive(); got != "[subscribe c #1]" {
				t.Fatalf("SUBSCRIBE of client %d = %q, %v; want its confirmation", i, got, err)
			}
		}
		expectDisconnected(subscribers[0])
		c.Client(2).Run("PUBLISH c later")
		clustertest.ExpectMessage(subscribers[len(subscribers)-1], "later")
	})
}

// A client that subscribes during a network fault gets every message or is disconnected. A publisher's host that
// has not heard of the subscription sends nothing, so no sequence gap reveals the loss.
//
//ci:race
func TestSubscriberDuringAFaultMissesNothingSilently(t *testing.T) {
	expectMessageOrEnd := func(c *cluster.Cluster, subscriber *respconn.Conn) {
		c.Client(1).Run("PUBLISH c later")
		got, err := subscriber.TryReceive()
		if err == nil && got != "[message c first]" {
			c.T.Errorf("subscriber received %s, want the first message or a disconnect", got)
		}
	}
	t.Run("slow link", func(t *testing.T) {
		onTwoHosts(t, func(c *cluster.Cluster, one, _ *respconn.Conn) {
			c.Delay(2, 1, 1500*time.Millisecond)
			subscriber := clustertest.SubscriberAt(c, 2)
			one.Expect("#1", "PUBLISH", "c", "first")
			clustertest.ExpectMessage(subscriber, "first")
		})
	})
	t.Run("cut that the publisher has not noticed", func(t *testing.T) {
		cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
			clustertest.ExpectPrimary(c, 1)
			c.Partition(2, 3)
			subscriber := clustertest.SubscriberAt(c, 3)
			c.Client(2).Run("PUBLISH c first")
			c.Heal()
			time.Sleep(10 * time.Second)
			expectMessageOrEnd(c, subscriber)
		})
	})
	t.Run("restart behind a cut", func(t *testing.T) {
		cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
			clustertest.ExpectPrimary(c, 1)
			c.Partition(2, 3)
			time.Sleep(20 * time.Second)
			subscriber := clustertest.SubscriberAt(c, 3)
			c.Client(2).Run("PUBLISH c first")
			c.Restart(2)
			c.Heal()
			time.Sleep(20 * time.Second)
			expectMessageOrEnd(c, subscriber)
		})
	})
}

// Subscribers are disconnected when a partitioned host may have lost a message, even if that host never published
// before and never reconnects.
func TestPartitionedHostLosesNoMessageSilently(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		subscriber, publisher := clustertest.SubscriberAt(c, 1), c.Client(3)
		c.Isolate(3)
		publisher.Run("PUBLISH c lost")
		time.Sleep(5 * time.Second)
		expectDisconnected(subscriber)
		for _, requests := range [][]string{{"PUBLISH c late"}, {"SPUBLISH c late"}, {"MULTI", "PUBLISH c late", "EXEC"}} {
			if reply := c.Client(3).Try(requests...); !strings.Contains(reply, "LOADING") {
				t.Errorf("%q on the isolated host = %s, want LOADING", requests, reply)
			}
		}
	})
}

func TestSilentHostHoldsUpOnlyItsOwnMessages(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		subscriber := clustertest.SubscriberAt(c, 2)
		c.Client(3).Run("SUBSCRIBE other")
		c.Isolate(3)
		c.Client(1).Send("PUBLISH", "other", "waits")
		time.Sleep(10 * time.Millisecond)
		began := time.Now()
		c.Client(1).Expect("#1", "PUBLISH", "c", "passes")
		if waited := time.Since(began); waited > 100*time.Millisecond {
			c.T.Errorf("PUBLISH took %v, want at most 100ms", waited)
		}
		clustertest.ExpectMessage(subscriber, "passes")
	})
}

// PUBLISH on a replica waits only about two seconds for a subscriber's unresponsive host, even though neither of the
// two hosts is the primary.
func TestSilentHostHoldsUpAReplicasMessagesBriefly(t *testing.T) {
	for name, options := range map[string]cluster.Options{"follower": {Hosts: 3}, "light": {Hosts: 3, Light: 3}} {
		t.Run(name, func(t *testing.T) {
			cluster.Run(t, options, func(c *cluster.Cluster) {
				clustertest.AwaitLeases(c)
				clustertest.SubscriberAt(c, 3)
				c.Isolate(3)
				if _, took := clustertest.Timed(c.Client(2), "PUBLISH c waits"); took < replication.DefaultDownAfter || took > clustertest.LightLease {
					c.T.Errorf("PUBLISH took %v, want %v to %v", took, replication.DefaultDownAfter, clustertest.LightLease)
				}
			})
		})
	}
}

func TestHostThatDiesBehindACutLosesNoMessageSilently(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		subscriber := clustertest.SubscriberAt(c, 3)
		c.Partition(2, 3)
		c.Client(2).Run("PUBLISH c lost")
		c.Kill(2)
		c.Heal()
		time.Sleep(10 * time.Second)
		expectDisconnected(subscriber)
	})
}

//ci:race
func TestLightHostThatFallsBehindClosesSubscribersOfNotifications(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3, Light: 3}, func(c *cluster.Cluster) {
		clustertest.AwaitLeases(c)
		one, subscriber := c.Client(1), c.Client(3)
		one.Run("CONFIG SET notify-keyspace-events E$")
		subscriber.Run("SUBSCRIBE __keyevent@0__:set")
		c.Delay(3, 1, 500*time.Millisecond)
		const writes = 40_000
		one.Expect("nil", "EVAL", "for i = 1, ARGV[1] do redis.call('set', i, 1) end", "0", strconv.Itoa(writes))
		time.Sleep(5 * time.Second)
		received := 0
		_, err := subscriber.TryReceive()
		for ; err == nil && received < writes-1; received++ {
			_, err = subscriber.TryReceive()
		}
		if err != io.EOF {
			t.Errorf("error after %d of %d notifications = %v, want EOF", received, writes, err)
		}
	})
}

func TestMessagesOutlastAResetOfTheLink(t *testing.T) {
	onTwoHosts(t, func(c *cluster.Cluster, one, _ *respconn.Conn) {
		subscriber := clustertest.SubscriberAt(c, 2)
		c.Delay(2, 1, 10*time.Millisecond)
		one.Send("PUBLISH", "c", "unacknowledged")
		clustertest.ExpectMessage(subscriber, "unacknowledged")
		c.Net.Cut(cluster.Addr(1), cluster.Addr(2))
		one.Receive()
		one.Run("PUBLISH c next")
		clustertest.ExpectMessage(subscriber, "next")
		time.Sleep(5 * time.Second)
		one.Expect("#1", "PUBLISH", "c", "last")
		clustertest.ExpectMessage(subscriber, "last")
	})
}

func TestOutputBufferLimit(t *testing.T) {
	onTwoHosts(t, func(c *cluster.Cluster, one, _ *respconn.Conn) {
		one.Expect("OK", "CONFIG", "SET", "client-output-buffer-limit", "pubsub 6mb 1k 5")
		clustertest.SubscriberAt(c, 1)
		one.Expect("#1", "PUBLISH", "c", strings.Repeat("x", 5<<20))
		time.Sleep(4 * time.Second)
		one.Expect("[c #1]", "PUBSUB", "NUMSUB", "c")
		time.Sleep(4 * time.Second)
		one.Expect("[c #0]", "PUBSUB", "NUMSUB", "c")

		one.Expect("OK", "CONFIG", "SET", "client-output-buffer-limit", "pubsub 1k 0 0")
		subscriber := clustertest.SubscriberAt(c, 1)
		one.Expect("#1", "PUBLISH", "c", strings.Repeat("x", 1000))
		expectDisconnected(subscriber)

		one.Expect("OK", "CONFIG", "SET", "client-output-buffer-limit", "slave 1 2 3")
		c.Restart(2)
		c.Client(2).Expect("[client-output-buffer-limit normal 0 0 0 slave 1 2 3 pubsub 1000 0 0]", "CONFIG", "GET", "client-output-buffer-limit")
	})
}

func TestScriptsHoldOnAllHosts(t *testing.T) {
	onTwoHosts(t, func(c *cluster.Cluster, one, two *respconn.Conn) {
		sum := two.Do("SCRIPT", "LOAD", "return 42")
		one.Expect("#42", "EVALSHA", sum, "0")
		var loads []string
		for i := range 1100 {
			loads = append(loads, fmt.Sprintf("SCRIPT LOAD return(%d)", i))
		}
		one.Try(loads...)
		c.Restart(2)
		two = c.Client(2)
		two.Expect("#42", "EVALSHA", sum, "0")
		if info := two.Do("INFO", "everything"); !strings.Contains(info, "number_of_cached_scripts:1101") {
			c.T.Error("loaded scripts were dropped")
		}
		for _, call := range []string{"'info'", "'pubsub', 'numpat'", "'lastsave'", "'command', 'count'", "'memory', 'stats'", "'slowlog', 'len'"} {
			two.Expect("#1", "EVAL", "return redis.call("+call+") and 1", "0")
		}
		for _, row := range resp.Rows() { // a forwarded script has no client connection, so these commands must not need one
			if row.Has(command.Connection) {
				two.Expect("#1", "EVAL", "redis.pcall(ARGV[1]) redis.pcall(ARGV[1], 'x') return 1", "0", row.Name)
			}
		}
		two.Run("SCRIPT FLUSH")
		one.Expect("[#0]", "SCRIPT", "EXISTS", sum)
	})
}

func TestScriptFlags(t *testing.T) {
	onTwoHosts(t, func(c *cluster.Cluster, one, two *respconn.Conn) {
		expectPrefix(t, two.Do("EVAL_RO", "#!lua\nreturn 1", "0"), "-ERR Can not execute")
		one.Run("CLIENT PAUSE 100000000 WRITE")
		two.Expect("#1", "EVAL", "#!lua flags=no-writes\nreturn 1", "0")
		one.Run("CLIENT UNPAUSE", "SETRANGE long 200000 x")
		c.Nodes[1].SetMaxMemory(100 << 10)
		expectPrefix(t, two.Do("EVAL", "#!lua\nreturn 1", "0"), "-OOM")
		expectPrefix(t, two.Do("EVAL", "return redis.call('set', 'k', 1)", "0"), "-OOM")
		two.Expect("OK", "EVAL", "#!lua flags=allow-oom\nreturn redis.call('set', 'k', 1)", "0")
	})
}

// scanAll runs a scan to its end, and returns the sorted, distinct results. Each call uses the connection that next
// returns. In request, C is the placeholder for the cursor.
func scanAll(next func() *respconn.Conn, request string) (found []string) {
	for i, cursor := 0, "0"; i == 0 || (cursor != "0" && i < 10_000); i++ {
		reply := next().Words(strings.Replace(request, " C ", " "+cursor+" ", 1))
		words := strings.FieldsFunc(reply, func(r rune) bool { return strings.ContainsRune("[] ", r) })
		cursor, found = words[0], append(found, words[1:]...)
	}
	slices.Sort(found)
	return slices.Compact(found)
}

func TestCursorsHoldOnAllHosts(t *testing.T) {
	onTwoHosts(t, func(c *cluster.Cluster, one, two *respconn.Conn) {
		const count = 600
		var writes []string
		for i := range count {
			writes = append(writes, fmt.Sprintf("SET k%d v", i), fmt.Sprint("SADD set m", i))
		}
		one.Try(writes...)
		inTurn := func() *respconn.Conn {
			one, two = two, one
			return one
		}
		for _, request := range []string{"SCAN C MATCH k*", "SSCAN set C COUNT 10"} {
			if found := scanAll(inTurn, request); len(found) != count {
				c.T.Errorf("%s found %d items, want %d", request, len(found), count)
			}
		}
	})
}

func TestClientReachesAllHosts(t *testing.T) {
	onTwoHosts(t, func(c *cluster.Cluster, one, two *respconn.Conn) {
		one.Run("CLIENT SETNAME worker")
		id := one.Words("CLIENT ID")[1:]
		for _, list := range []string{two.Try("CLIENT LIST ID " + id), two.Try("MULTI", "CLIENT LIST ID "+id, "EXEC")} {
			if strings.Count(list, "id=") != 1 || !strings.Contains(list, "name=worker") {
				c.T.Errorf("CLIENT LIST ID = %s, want only the worker", list)
			}
		}
		one.Send("BLPOP", "queue", "0")
		two.Until("#1", "CLIENT", "UNBLOCK", id, "ERROR")
		expectPrefix(t, one.Receive(), "-UNBLOCKED")

		paused := time.Now()
		two.Run("CLIENT PAUSE 3000")
		one.Run("GET k")
		if waited := time.Since(paused); waited < 3*time.Second {
			c.T.Errorf("the pause lasted %v, want at least 3s", waited)
		}
		began := time.Now()
		two.Run("CLIENT PAUSE 30000")
		c.Boot(3)
		c.Client(3).Run("GET k")
		if waited := time.Since(began); waited < 29*time.Second {
			c.T.Errorf("the pause on the new host lasted %v, want about 30s", waited)
		}
		two.Expect("#1", "CLIENT", "KILL", "ID", id)
		expectDisconnected(one)
	})
}

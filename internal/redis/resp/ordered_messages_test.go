// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
)

// followNumbers reads numbered messages until message 0 or a disconnect. The numbers must increase, and a gap is
// allowed only if the subscriber is then disconnected.
func followNumbers(c *cluster.Cluster, host int, subscriber *respconn.Conn) {
	for previous, gap := 0, ""; ; {
		var n int
		reply, err := subscriber.TryReceive()
		fmt.Sscanf(reply, "[message c %d]", &n)
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded):
			c.T.Errorf("a subscriber on h%d has stayed connected, and got nothing after %d", host, previous)
			return
		case err != nil:
			return
		case n == 0 && gap != "":
			c.T.Errorf("a subscriber on h%d has stayed connected, and got %s", host, gap)
			return
		case n == 0:
			return
		case n <= previous:
			c.T.Errorf("a subscriber on h%d got %d after %d", host, n, previous)
		case n > previous+1 && previous > 0:
			gap = fmt.Sprint(n, " after ", previous)
		}
		previous = n
	}
}

// publishNumbers publishes increasing numbers until stop is set, and then 0. It alternates between a plain
// PUBLISH, a transaction, a pipeline and a script.
func publishNumbers(conn *respconn.Conn, stop *atomic.Bool) {
	for n := 1; !stop.Load(); n++ {
		publish := fmt.Sprint("PUBLISH c ", n)
		ways := [][]string{{publish}, {"MULTI", "INCR n", publish, "EXEC"}, {"INCR n", publish},
			{fmt.Sprintf(`EVAL "return redis.call('publish', 'c', %d)" 0`, n)}}
		reply := conn.Try(ways[n%len(ways)]...)
		if reply == "" {
			conn.T.Errorf("the publisher of message %d is disconnected", n)
			return
		}
		if n > 20 {
			time.Sleep(200 * time.Millisecond)
		}
	}
	conn.Try("PUBLISH c 0")
}

// Messages published on a replica stay in order during a network fault. Each run starts the fault slightly later, to
// hit a different stage of delivery.
func TestMessagesOfAPublisherStayInOrder(t *testing.T) {
	faults := map[string]func(c *cluster.Cluster){
		"the primary is cut off": func(c *cluster.Cluster) { c.Isolate(1) },
		"the primary is deaf":    func(c *cluster.Cluster) { deafen(c, 1) },
		"a follower is cut off":  func(c *cluster.Cluster) { c.Isolate(2) },
		"its host is cut off":    func(c *cluster.Cluster) { c.Isolate(3) },
		"the followers lose their link": func(c *cluster.Cluster) {
			time.Sleep(2 * time.Second)
			c.Net.Cut(cluster.Addr(2), cluster.Addr(3))
			c.Partition(2, 3)
		},
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for step := 0; step < 24; step += lab.Count(3, 1) {
				cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
					var clients sync.WaitGroup
					var stop atomic.Bool
					for _, host := range c.Running() {
						subscriber := clustertest.SubscriberAt(c, host)
						clients.Go(func() { followNumbers(c, host, subscriber) })
					}
					publisher := c.Client(3)
					clients.Go(func() { publishNumbers(publisher, &stop) })
					healing := time.After(3 * time.Second)
					time.Sleep(time.Duration(step)*cluster.Hop + cluster.Hop/2)
					fault(c)
					<-healing
					c.Heal()
					time.Sleep(5 * time.Second)
					stop.Store(true)
					clients.Wait()
				})
			}
		})
	}
}

// A former primary must not deliver an old pub/sub message after newer messages. Here it is partitioned while message
// 1 waits for its transaction to commit, and reconnects after message 2 was published.
//
//ci:race
func TestLateMessageOfADeposedPrimaryReachesNoNewSubscriber(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		publisher, earlier := c.Client(3), clustertest.SubscriberAt(c, 2)
		publisher.Run("INCR n", "MULTI", "INCR n", "PUBLISH c 1")
		c.Block(2, 1)
		publisher.Send("EXEC")
		time.Sleep(moment)
		c.Isolate(1)
		clustertest.ExpectReplies(publisher, "[#2 #1]")
		expectDisconnected(earlier)

		time.Sleep(5 * time.Second)
		var subscribers sync.WaitGroup
		for _, host := range c.Running() {
			subscriber := clustertest.SubscriberAt(c, host)
			subscribers.Go(func() { followNumbers(c, host, subscriber) })
		}
		publisher.Run("PUBLISH c 2")
		c.Heal()
		time.Sleep(5 * time.Second)
		publisher.Run("PUBLISH c 0")
		subscribers.Wait()

		last := clustertest.SubscriberAt(c, 2)
		c.Client(1).Run("PUBLISH c again")
		clustertest.ExpectMessage(last, "again")
	})
}

//ci:race
func TestSubscribersOutlastAHandover(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		subscriber, publisher := clustertest.SubscriberAt(c, 2), c.Client(3)
		var stop atomic.Bool
		var publishing sync.WaitGroup
		publishing.Go(func() { publishNumbers(publisher, &stop) })
		c.Restart(1)
		stop.Store(true)
		publishing.Wait()
		for n := 1; ; n++ {
			got := subscriber.Receive()
			if got == "[message c 0]" {
				return
			}
			if got != fmt.Sprintf("[message c %d]", n) {
				t.Fatalf("received %s, want message %d", got, n)
			}
		}
	})
}

// A host exits while messages that were published during a link reset are still on their way. The
// subscriber on the other host must get all of them, or be disconnected.
func TestExitHidesNoLostMessage(t *testing.T) {
	const messages = 90
	exits := map[string]func(*cluster.Cluster, int){"stop": (*cluster.Cluster).Stop, "crash": (*cluster.Cluster).Kill}
	for name, exit := range exits {
		for _, rate := range []int{100_000, 250_000, 500_000} {
			t.Run(fmt.Sprint(name, "/", rate), func(t *testing.T) {
				cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
					subscriber, publisher := clustertest.SubscriberAt(c, 2), c.Client(1)
					a, b := cluster.Addr(1), cluster.Addr(2)
					c.Net.Cut(a, b)
					c.Partition(1, 2)
					for range messages {
						publisher.Do("PUBLISH", "c", strings.Repeat("x", 10_000))
					}
					c.Heal()
					c.Net.SetRate(a, b, rate)
					subscriber.Receive()
					exit(c, 1)
					for got := 1; got < messages; got++ {
						_, err := subscriber.TryReceive()
						if errors.Is(err, os.ErrDeadlineExceeded) {
							t.Fatalf("the subscriber is still connected with %d messages, want %d or a disconnect", got, messages)
						}
						// At 250 kB/s or more, a graceful shutdown has enough time to send all pending messages.
						if err != nil && name == "stop" && rate >= 250_000 {
							t.Errorf("the subscriber was disconnected after %d messages, want all %d", got, messages)
						}
						if err != nil {
							return
						}
					}
				})
			})
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
)

// A subscriber on a deposed primary is notified of the writes that have survived, and of the second run of
// the others. It stays connected, and sees nothing of the first run.
func TestUndoneWritesSendNoNotifications(t *testing.T) {
	cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
		clustertest.AfterStartup()
		subscriber, kept, undone := c.Client(1), c.Client(1), c.Client(1)
		kept.Run("CONFIG SET notify-keyspace-events EA")
		subscriber.Run("PSUBSCRIBE __keyevent@0__:*")
		deafen(c, 1)
		kept.Send("SET", "kept", "1")
		time.Sleep(10 * time.Millisecond)
		clustertest.Silence(c, 1, func() {
			fmt.Fprint(undone, "SET lock mine NX\r\nINCR n\r\n")
			c.Client(2).Run("RPUSH lock other")
		})
		clustertest.ExpectReplies(kept, "OK")
		clustertest.ExpectReplies(undone, "nil", "#1")
		undone.Run("DEL n")
		for _, event := range []string{"set kept", "rpush lock", "incrby n", "del n"} {
			clustertest.ExpectReplies(subscriber, "[pmessage __keyevent@0__:* __keyevent@0__:"+event+"]")
		}
	})
}

// A message that is pipelined behind an undone write is published once, after the write's second run.
func TestMessageBehindAnUndoneWrite(t *testing.T) {
	cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
		clustertest.AfterStartup()
		subscribers, publisher := []*respconn.Conn{clustertest.SubscriberAt(c, 1), clustertest.SubscriberAt(c, 2)}, c.Client(1)
		clustertest.Silence(c, 1, func() {
			fmt.Fprint(publisher, "INCR n\r\nPUBLISH c once\r\nINCR n\r\n")
			c.Client(2).Run("SET k v")
		})
		clustertest.ExpectReplies(publisher, "#1", "#2", "#2")
		publisher.Run("PUBLISH c last")
		for _, s := range subscribers {
			clustertest.ExpectMessage(s, "once")
			clustertest.ExpectMessage(s, "last")
		}
	})
}

// A deposed primary holds a message whose write has survived, while the publisher continues on the new primary.
// The deposed primary's subscriber must not get that message after a later one.
func TestHeldMessageDoesNotFollowALaterOne(t *testing.T) {
	cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
		clustertest.AfterStartup()
		subscriber, publisher, local := clustertest.SubscriberAt(c, 1), c.Client(2), c.Client(1)
		publish := func(text string) { fmt.Fprintf(publisher, "MULTI\r\nINCR n\r\nPUBLISH c %s\r\nEXEC\r\n", text) }
		// The request reaches the primary, and its write reaches the replica, but the acknowledgement is lost.
		publish("first")
		time.Sleep(cluster.Hop * 3 / 2)
		deafen(c, 1)
		time.Sleep(10 * time.Millisecond)
		clustertest.Silence(c, 1, func() {
			local.Send("INCR", "undone")
			publish("second")
		})
		publisher.Send("PUBLISH", "c", "third")
		var got []string
		for len(got) < 3 {
			m, err := subscriber.TryReceive()
			if err != nil {
				break
			}
			got = append(got, m)
		}
		want := []string{"[message c first]", "[message c second]", "[message c third]"}
		if (len(got) == 3 && got[0] != want[0]) || (len(got) > 1 && got[1] == want[0]) {
			t.Errorf("messages = %q, want %q or a disconnect", got, want)
		}
	})
}

// A client on another machine may have hung up without this host noticing, so its old requests are refused.
func TestOldRequestOfARemoteClientIsRefused(t *testing.T) {
	cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
		clustertest.AfterStartup()
		remote := c.ClientFrom(2, 1, cluster.RedisPort)
		remote.Run("PING")
		c.Partition(1, 3)
		c.Block(1, 2)
		remote.Send("SET", "k", "old")
		time.Sleep(10 * time.Millisecond)
		c.Isolate(1)
		c.Client(2).Run("SET k new")
		time.Sleep(7 * time.Second)
		c.Heal()
		clustertest.ExpectReplies(remote, loadingReply)
		c.Client(2).Expect("new", "GET", "k")
	})
}

// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"testing"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/storage/store"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
)

// expectNoEventsBuilt waits for the hosts to notice that no subscriber is left, and checks that they generate no
// keyspace events.
func expectNoEventsBuilt(c *cluster.Cluster) {
	c.T.Helper()
	time.Sleep(2 * time.Second)
	for _, host := range c.Running() {
		db, err := c.Nodes[host].Store("RespDB0")
		if err != nil {
			c.T.Fatal(err)
		}
		watched := clustertest.LightOf(c, host) == nil && node.OfStore(db).Keys.Table.Watchers().Want(store.Losses)
		if watched || clustertest.OrderOf(c.Nodes[host]).Notes.NotesWanted() {
			c.T.Errorf("h%d builds events without a subscriber", host)
		}
	}
}

func subscribeToList(c *cluster.Cluster, host int) *respconn.Conn {
	subscriber := c.Client(host)
	subscriber.Run("SUBSCRIBE __keyspace@0__:list")
	return subscriber
}

func TestFirstNotificationArrivesOnEveryKindOfHost(t *testing.T) {
	clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
		c.Client(2).Run("CONFIG SET notify-keyspace-events KEA")
		for _, host := range c.Running() {
			for _, writer := range c.Running() {
				expectNoEventsBuilt(c)
				subscriber := subscribeToList(c, host)
				c.Client(writer).Run("RPUSH list item")
				expectNext(subscriber, "[message __keyspace@0__:list rpush]")
				time.Sleep(3 * time.Second)
				c.Client(writer).Run("LPOP list")
				expectNext(subscriber, "[message __keyspace@0__:list lpop]")
				subscriber.Close()
			}
		}
	})
}

func TestLightHostThatJoinsLaterIsNotified(t *testing.T) {
	cluster.Run(t, cluster.Options{Light: 3}, func(c *cluster.Cluster) {
		c.Client(2).Run("CONFIG SET notify-keyspace-events Ex")
		expectNoEventsBuilt(c)
		c.Boot(3)
		clustertest.AwaitLeases(c)
		expectNoEventsBuilt(c)
		// The second round follows a failover, and checks that the new primary also sends notifications.
		for round := range 2 {
			subscriber := c.Client(3)
			subscriber.Run("PSUBSCRIBE *:expired")
			c.Client(2).Run(fmt.Sprint("SET brief", round, " v PX 10"))
			expectNext(subscriber, fmt.Sprint("[pmessage *:expired __keyevent@0__:expired brief", round, "]"))
			if round == 0 {
				time.Sleep(time.Second) // The replica removes the key with the primary's next heartbeat.
				c.Kill(1)
				clustertest.AwaitLeases(c)
			}
		}
	})
}

// While there are no subscribers, writes are replicated without their keyspace event names. If such a write reaches a
// replica after SUBSCRIBE, it must not cause a notification.
//
//ci:race
func TestSubscriberGetsNoEventWithoutItsName(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		primary := c.Client(1)
		primary.Run("CONFIG SET notify-keyspace-events KEA")
		c.Delay(1, 2, slowHop)
		primary.Send("RPUSH", "list", "item")
		clustertest.Settle()
		subscriber := subscribeToList(c, 2)
		primary.Receive()
		primary.Run("LPUSH list item")
		expectNext(subscriber, "[message __keyspace@0__:list lpush]")
	})
}

//ci:race
func TestSubscriberGetsNoExpiryFromLongBefore(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		client := c.Client(2)
		client.Run("CONFIG SET notify-keyspace-events Ex", "MSET a 1 b 2 c 3 d 4", "SET old v PX 10")
		time.Sleep(3 * time.Second)
		subscriber := c.Client(2)
		subscriber.Run("SUBSCRIBE __keyevent@0__:expired")
		client.Run("SET new v PX 3000")
		expectNext(subscriber, "[message __keyevent@0__:expired new]")
	})
}

func TestSubscriptionDuringAFailover(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		c.Client(1).Run("CONFIG SET notify-keyspace-events KEA")
		c.Kill(1)
		subscribers := []*respconn.Conn{subscribeToList(c, 2), subscribeToList(c, 3)}
		c.Client(2).Run("RPUSH list item")
		for _, subscriber := range subscribers {
			expectNext(subscriber, "[message __keyspace@0__:list rpush]")
		}
	})
}

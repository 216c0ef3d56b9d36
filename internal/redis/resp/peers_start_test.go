// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"io"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/respconn"
)

// startApart runs a test after restarting host 3 behind a partition, which lasts until c.Heal.
func startApart(t *testing.T, test func(c *cluster.Cluster)) {
	cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		c.Stop(3)
		time.Sleep(5 * time.Second)
		c.Isolate(3)
		c.Start(3)
		test(c)
	})
}

func expectClosed(t *testing.T, subscriber *respconn.Conn) {
	t.Helper()
	if got, err := subscriber.TryReceive(); err != io.EOF {
		t.Errorf("a subscriber that missed a message got %q, %v; want EOF", got, err)
	}
}

//ci:race
func TestSubscriberBeforeTheFirstLink(t *testing.T) {
	startApart(t, func(c *cluster.Cluster) {
		subscriber := c.Client(3)
		subscriber.Run("SUBSCRIBE news")
		c.Client(1).Run("PUBLISH news missed")
		c.Heal()
		c.AwaitPrimary()
		c.Client(1).Run("PUBLISH news later")
		expectClosed(t, subscriber)
	})
}

func TestPublisherBeforeTheFirstLink(t *testing.T) {
	for name, apart := range map[string]time.Duration{"briefly": 0, "for long": 5 * time.Second} {
		t.Run(name, func(t *testing.T) {
			startApart(t, func(c *cluster.Cluster) {
				c.Net.Heal(cluster.Addr(1), cluster.Addr(3)) // PUBLISH on host 3 requires a connection to the primary
				c.AwaitReady(3)
				subscriber := c.Client(2)
				subscriber.Run("SUBSCRIBE news")
				c.Client(3).Run("PUBLISH news early")
				time.Sleep(apart)
				c.Heal()
				c.AwaitPrimary()
				c.Client(3).Run("PUBLISH news later")
				if apart > 0 {
					expectClosed(t, subscriber)
					return
				}
				for _, want := range []string{"[message news early]", "[message news later]"} {
					if got := subscriber.Receive(); got != want {
						t.Errorf("got %s, want %s", got, want)
					}
				}
			})
		})
	}
}

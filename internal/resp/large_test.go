// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"strings"
	"testing"

	"lateral"
	"lateral/internal/resp"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/lab"
)

// smallHosts have a memory limit, of which clients have share.
func smallHosts() cluster.Options {
	return cluster.Options{
		ConfigureNode:   func(_ int, c *lateral.Config) { c.MaxMemory = 10 * share },
		ConfigureServer: func(_ int, c *resp.Config) { limited(c) },
	}
}

func expectNoLine(c *cluster.Cluster, text string) {
	c.T.Helper()
	for host, n := range c.Nodes {
		if strings.Contains(n.Log(), text) {
			c.T.Errorf("h%d has logged %q", host, text)
		}
	}
}

func TestLargeValuesBorrowUnusedMemory(t *testing.T) {
	cluster.Run(t, smallHosts(), func(c *cluster.Cluster) {
		client := c.Client(c.Followers()[0])
		value := strings.Repeat("v", share+1)
		client.Expect("OK", "SET", "k", value)
		client.Expect("#5242880", "SETRANGE", "k", "5242879", "v")
		if got := client.Do("MGET", "k", "k"); len(got) < 10<<20 {
			t.Errorf("MGET: %.100q", got)
		}
		client.Run("MULTI", "INCR n", "GET k")
		if got := client.Do("EXEC"); len(got) < 5<<20 {
			t.Errorf("a forwarded reply: %.100q", got)
		}

		for _, n := range c.Nodes {
			n.SetMaxMemory(8 << 20)
		}
		expectError(client, "that maxmemory allows", "SET", "other", value)
		expectError(client, "ask for less", "MGET", "k")
		client.Send("GET", "k")
		client.Send("GET", "n")
		if got := client.Receive() + client.Receive(); !strings.HasPrefix(got, value) || !strings.HasSuffix(got, "\x00v1") {
			t.Errorf("GET without room: %.100q", got)
		}
		expectNoLine(c, "without a host")
	})
}

func TestHostStaysCurrentThroughLongWrite(t *testing.T) {
	lab.Heavy(t)
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		primary, follower := c.AwaitPrimary(), c.Followers()[0]
		c.Net.SetRate(cluster.Addr(primary), cluster.Addr(follower), 20<<20)
		c.Net.SetRate(cluster.Addr(follower), cluster.Addr(primary), 20<<20)
		client, value := c.Client(follower), strings.Repeat("v", 60<<20)
		client.Expect("OK", "SET", "k", value)
		if got := client.Do("GETDEL", "k"); got != value {
			t.Errorf("GETDEL: %.100q", got)
		}
		expectNoLine(c, "without a host")
	})
}

func TestAbsentHostResumesAfterRestartOfBoth(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		primary, follower := c.AwaitPrimary(), c.Followers()[0]
		sent := func() uint64 { return c.Net.Traffic(cluster.Addr(primary), cluster.Addr(follower)).Bytes }
		const size = 200_000
		c.Client(primary).Expect("#1", "RPUSH", "q", strings.Repeat("v", size))
		c.Stop(follower)
		c.Client(primary).Expect("#2", "RPUSH", "q", "missed")
		c.Restart(primary)
		before := sent()
		c.Boot(follower)
		c.AwaitPrimary()
		c.Stop(primary)
		c.Client(follower).Expect("missed", "LINDEX", "q", "1")
		if got := sent() - before; got > size/2 {
			t.Errorf("%d bytes for one command", got)
		}
	})
}

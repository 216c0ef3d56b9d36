// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"sync"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
)

// writeBusily runs ten writing clients on each of the given hosts for the given duration.
func writeBusily(c *cluster.Cluster, lasts time.Duration, hosts ...int) {
	var all sync.WaitGroup
	end := time.Now().Add(lasts)
	for i := range 10 * len(hosts) {
		client := c.Client(hosts[i%len(hosts)])
		all.Go(func() {
			for time.Sleep(time.Duration(i) * 3 * time.Millisecond); time.Now().Before(end); time.Sleep(60 * time.Millisecond) {
				client.Expect("OK", "SET", "k", "v")
			}
		})
	}
	all.Wait()
}

func TestPrimaryThatLosesPacketsHandsOver(t *testing.T) {
	// A higher loss rate would also delay heartbeats, which would cause a failover for a different reason.
	const loss = 0.06
	for _, direction := range []string{"in", "out", "both"} {
		t.Run(direction, func(t *testing.T) {
			cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
				for _, other := range []int{2, 3} {
					if direction != "out" {
						c.Net.SetPacketLoss(cluster.Addr(other), cluster.Addr(1), loss)
					}
					if direction != "in" {
						c.Net.SetPacketLoss(cluster.Addr(1), cluster.Addr(other), loss)
					}
				}
				writeBusily(c, 15*time.Second, 2, 3)
				if c.Nodes[1].Status().Order.IsPrimary {
					t.Error("h1 is still the primary after 15 s of packet loss")
				}
			})
		})
	}
}

// A single lossy link does not show which host is at fault, so it must not cause a failover.
func TestPrimaryWithOneLossyLinkKeepsItsRole(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		c.Net.SetPacketLoss(cluster.Addr(1), cluster.Addr(2), 0.12)
		c.Net.SetPacketLoss(cluster.Addr(2), cluster.Addr(1), 0.12)
		writeBusily(c, 15*time.Second, 1, 3)
		if !c.Nodes[1].Status().Order.IsPrimary {
			t.Error("h1 has lost its role")
		}
	})
}

func TestFailoverAvoidsAReplicaThatHasJustDied(t *testing.T) {
	for dead, alive := range map[int]int{2: 3, 3: 2} {
		for _, operator := range []int{1, alive} {
			for _, since := range []time.Duration{0, 200 * time.Millisecond, time.Second} {
				cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
					c.Isolate(dead)
					time.Sleep(since)
					reply := c.Client(operator).Do("FAILOVER")
					if reply != "OK" || !c.Nodes[alive].Status().Order.IsPrimary {
						t.Errorf("FAILOVER on h%d, %v after h%d died: %s; want h%d as the primary", operator, since, dead, reply, alive)
					}
				})
			}
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/invitation"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/lab"
)

// expectWaiting lets all timeouts expire, then checks that a host refuses commands and reports the
// given obstacle and problem.
func expectWaiting(c *cluster.Cluster, host int, obstacle, problem string) {
	c.T.Helper()
	time.Sleep(lab.Count(70*time.Second, 2*time.Minute))
	n := c.Nodes[host]
	if st := n.Status().Order; n.Ready() == nil || st.Obstacle != obstacle || !strings.Contains(st.Problem, problem) {
		c.T.Fatalf("h%d: ready: %v, obstacle %q, problem %q", host, n.Ready(), st.Obstacle, st.Problem)
	}
	if got := c.Client(host).Do("SET", "lock", "mine"); !strings.Contains(got, "LOADING") {
		c.T.Fatalf("h%d answers %q, want LOADING", host, got)
	}
}

// expectOneCounter checks that all running hosts increment the same counter, whose current value is
// from.
func expectOneCounter(c *cluster.Cluster, from int) {
	c.T.Helper()
	c.AwaitPrimary()
	for i, host := range c.Running() {
		c.Client(host).Expect(fmt.Sprint("#", from+i+1), "INCR", "n")
	}
}

func TestOneInvitationInAnyOrderOfBoots(t *testing.T) {
	for _, order := range [][]int{{1, 2, 3, 4}, {3, 2, 1, 4}, {2, 4, 3, 1}, {4, 1, 3, 2}} {
		t.Run(fmt.Sprint(order), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := cluster.New(t, cluster.Options{Named: 3})
				for _, host := range order {
					c.Start(host)
					time.Sleep(10 * time.Second)
				}
				expectOneCounter(c, 0)
			})
		})
	}
}

func TestFoundersWaitForAllNamedHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := cluster.New(t, cluster.Options{Named: 3})
		c.Start(1)
		c.Start(2)
		c.Start(4)
		expectWaiting(c, 1, cache.ObstacleFounding, "waiting for 198.51.100.3:7462, which")
		expectWaiting(c, 4, cache.ObstacleUnadmitted, "has not reached its cluster")
		for _, host := range []int{1, 2} { // a restart must not keep these hosts from forming the cluster
			c.Stop(host)
			c.Start(host)
		}
		c.Start(3)
		c.Kill(3)
		c.Start(3)
		expectOneCounter(c, 0)
	})
}

func TestInvitationOutlastsTheFirstHost(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3, Named: 3, Together: true}, func(c *cluster.Cluster) {
		c.Client(1).Expect("#1", "INCR", "n")
		c.PowerFail(1)
		c.Boot(4)
		expectOneCounter(c, 1)
	})
}

func TestEmptyFirstHostWaitsForItsCluster(t *testing.T) {
	for name, k := range map[string]struct {
		named             int
		empty             func(c *cluster.Cluster)
		obstacle, problem string
	}{
		"the inviter loses its disk":  {0, func(c *cluster.Cluster) { delete(c.Disks, 1) }, cache.ObstacleNoState, "lost its state directory"},
		"a named host loses its disk": {3, func(c *cluster.Cluster) { delete(c.Disks, 1) }, cache.ObstacleNoState, "lost its state directory"},
		"a named host is reinstalled": {3, func(c *cluster.Cluster) { c.Reinstall(1) }, cache.ObstacleFounding, "198.51.100.2:7462, 198.51.100.3:7462"},
	} {
		t.Run(name, func(t *testing.T) {
			cluster.Run(t, cluster.Options{Hosts: 3, Named: k.named, Together: true}, func(c *cluster.Cluster) {
				c.Client(1).Expect("#1", "INCR", "n")
				c.Kill(1)
				c.Kill(2)
				c.Kill(3)
				k.empty(c)
				c.Start(1)
				expectWaiting(c, 1, k.obstacle, k.problem)
				c.Boot(2, 3)
				expectOneCounter(c, 1)
			})
		})
	}
}

func TestTakeoverFoundsAfterAllDisksAreLost(t *testing.T) {
	cluster.Run(t, cluster.Options{Named: 2, Together: true}, func(c *cluster.Cluster) {
		c.Kill(1)
		c.Kill(2)
		clear(c.Disks)
		c.Start(1)
		c.Start(2)
		expectWaiting(c, 2, cache.ObstacleNoState, "lost its state directory")
		if _, err := c.Nodes[2].Takeover(c.T.Context(), true); err != nil {
			c.T.Fatal(err)
		}
		expectOneCounter(c, 0)
	})
}

// With FoundingHosts=3, hosts that have no invitation form a cluster only after three of them are running.
func TestFoundingHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := cluster.New(t, cluster.Options{Uninvited: true, File: cluster.Same(invitation.Regions + "jcs.default=LTCP\n" + invitation.Endpoint + "FoundingHosts=3\n")})
		c.Start(1)
		c.Start(2)
		expectWaiting(c, 1, cache.ObstacleFounding, "waiting for 1 of the 3 hosts")
		c.Start(3)
		expectOneCounter(c, 0)
	})
}

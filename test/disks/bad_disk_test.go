// SPDX-License-Identifier: Apache-2.0

//go:build ci

package disks

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"lateral/internal/cluster/invitation"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
)

func TestFullDisksStillVote(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		for _, disk := range c.Disks {
			disk.SetCapacity(disk.Used())
		}
		c.Kill(1)
		time.Sleep(3 * time.Second)
		clustertest.Dialogue(c.Client(2), "GET n -> nil")
		if why := c.Nodes[3].Status().Order.Unsaved; why != "" {
			t.Errorf("the vote is not on disk: %s", why)
		}
	})
}

func TestVoteThatIsNotStoredDoesNotCount(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		before := c.Nodes[2].Status().Order.View
		c.Disks[3].SetFailure(syscall.EIO)
		c.Kill(1)
		time.Sleep(5 * time.Second)
		if now := c.Nodes[2].Status().Order.View; now != before {
			t.Errorf("view %d was decided with a vote that a restart forgets", now)
		}
		c.Disks[3].SetFailure(nil)
		time.Sleep(6 * time.Second)
		clustertest.Dialogue(c.Client(2), "INCR n -> #1")
	})
}

func TestRestartWhilePeerDiskFails(t *testing.T) {
	file := func(host int) string {
		return fmt.Sprint(invitation.Regions, invitation.Endpoint, "Witness=", host == 3, "\n")
	}
	for failing, stopped := range map[int]int{1: 2, 2: 1} {
		cluster.Run(t, cluster.Options{Hosts: 3, File: file}, func(c *cluster.Cluster) {
			c.Disks[failing].SetFailure(syscall.EIO)
			c.Stop(stopped)
			c.Start(stopped)
			time.Sleep(6 * time.Second)
			clustertest.Dialogue(c.Client(stopped), "INCR n -> #1")
			c.Disks[failing].SetFailure(nil)
		})
	}
}

// SPDX-License-Identifier: Apache-2.0

//go:build ci

package takeovers

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/lab"
)

// takeOverInPartition takes over on host 2 of two hosts, while host 1 keeps serving behind a partition.
func takeOverInPartition(c *cluster.Cluster) {
	c.T.Helper()
	c.Client(1).Expect("OK", "SET", "shared", "1")
	c.Partition(1, 2)
	time.Sleep(5 * time.Second)
	clustertest.TakeOver(c, 2)
}

// joinAgain restarts a host without its data, as lateral join --again does.
func joinAgain(c *cluster.Cluster, host int) {
	c.T.Helper()
	c.Stop(host)
	c.Reinstall(host)
	c.Boot(host)
}

func expectHostCount(c *cluster.Cluster, host, want int) {
	c.T.Helper()
	if hosts := c.Nodes[host].Status().Order.Hosts; len(hosts) != want {
		c.T.Errorf("hosts of h%d = %+v, want %d", host, hosts, want)
	}
}

func TestReplicaWaitsOutALongPartition(t *testing.T) {
	for name, line := range map[string]string{"with disks": "", "ephemeral": "Ephemeral=true"} {
		t.Run(name, func(t *testing.T) {
			cluster.Run(t, clustertest.WithSettings(2, map[int]string{1: line, 2: line}), func(c *cluster.Cluster) {
				c.Partition(1, 2)
				time.Sleep(2 * time.Minute)
				c.Client(1).Expect("OK", "SET", "lock", "h1", "NX")
				clustertest.Dialogue(c.Client(2), "SET lock h2 NX -> -LOADING")
				clustertest.ExpectObstacle(c, 2, cache.ObstacleNoMajority, "run lateral takeover on this host")
				c.Heal()
				c.AwaitReady(2)
				c.Client(2).Expect("h1", "GET", "lock")
			})
		})
	}
}

// A host that has no writes of its own rejoins after a takeover, and gets the settings that it has missed.
func TestHostWithoutExtraWritesRejoinsAfterATakeover(t *testing.T) {
	for name, meanwhile := range map[string]func(*cluster.Cluster){
		"partitioned": func(*cluster.Cluster) {},
		"restarted":   func(c *cluster.Cluster) { c.Kill(1); c.Boot(1) },
	} {
		t.Run(name, func(t *testing.T) {
			cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
				takeOverInPartition(c)
				expectHostCount(c, 2, 1)
				clustertest.Dialogue(c.Client(2), "SET order 1 -> OK", "CONFIG SET timeout 900 -> OK")
				meanwhile(c)
				time.Sleep(5 * time.Minute) // beyond MemberTimeout
				c.Heal()
				time.Sleep(5 * time.Second)
				expectHostCount(c, 2, 2)
				c.Kill(2)
				clustertest.Dialogue(c.Client(1), "MGET shared order -> [1 1]", "CONFIG GET timeout -> [timeout 900]")
			})
		})
	}
}

func TestHostWithExtraWritesKeepsThemAfterATakeover(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		takeOverInPartition(c)
		c.Client(1).Run(slices.Repeat([]string{"INCR extra"}, 200)...)
		c.Client(2).Expect("OK", "SET", "order", "1")
		c.Heal()
		for range 2 {
			time.Sleep(5 * time.Second)
			clustertest.ExpectObstacle(c, 1, cache.ObstacleDiverged, "join --again")
			clustertest.ExpectLoadingHint(c, 1, "lateral join --again")
			clustertest.Dialogue(c.Client(2), "MGET order extra -> [1 nil]")
			if o := c.Nodes[2].Status().Order; fmt.Sprint(o.DivergedHosts, o.RemovedHosts) != "[h1/lateral] []" {
				t.Errorf("diverged hosts = %v, removed hosts = %v; want only h1 as diverged", o.DivergedHosts, o.RemovedHosts)
			}
			c.Kill(1)
			c.Start(1)
		}
		time.Sleep(5 * time.Second)
		if writes := clustertest.OrderOf(c.Nodes[1]).Views.Hosts()[1].Position.Writes; writes != 201 {
			t.Errorf("h1 has loaded %d writes from its files, want 201", writes)
		}
		joinAgain(c, 1)
		clustertest.Dialogue(c.Client(1), "MGET order extra -> [1 nil]")
	})
}

// The operator confirms a takeover just as the missing primary returns. Only that host becomes the primary.
func TestTakeoverLapsesWhenTheMissingHostReturns(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Client(1).Expect("OK", "SET", "shared", "1")
		c.Partition(1, 2)
		time.Sleep(5 * time.Second)
		c.Kill(1)
		c.Heal()
		time.Sleep(5 * time.Second)
		c.Start(1)
		lab.Eventually(t, lab.MaxWait, func() error {
			if h := clustertest.OrderOf(c.Nodes[2]).Views.Hosts()[0]; !h.Linked || h.Silent {
				return fmt.Errorf("h2 does not hear h1 yet: %+v", h)
			}
			return nil
		})
		if _, err := c.Nodes[2].Takeover(c.T.Context(), true); !strings.Contains(fmt.Sprint(err), "the hosts have just elected a primary") {
			t.Errorf("takeover = %v, want a refusal because of the election", err)
		}
		time.Sleep(10 * time.Second)
		if primary := c.Nodes[2].Status().Order.Primary; !strings.HasPrefix(primary, "h1/") {
			t.Errorf("primary = %q, want h1", primary)
		}
		expectHostCount(c, 2, 2)
		clustertest.Dialogue(c.Client(2), "INCR shared -> #2")
	})
}

// A host that has lost its disk learns the list of hosts from the witness. The operator must be told that it has no keys.
func TestTakeoverOnAnEmptyHostAnnouncesTheLossOfAllKeys(t *testing.T) {
	cluster.Run(t, clustertest.WithSettings(3, map[int]string{3: "Witness=true"}), func(c *cluster.Cluster) {
		c.Client(1).Expect("OK", "SET", "k", "v")
		c.Stop(1)
		c.Reinstall(1)
		clustertest.Crash(c, 2)
		c.Start(1)
		time.Sleep(10 * time.Second)
		risk, err := c.Nodes[1].Takeover(c.T.Context(), false)
		if err != nil || !strings.Contains(risk, "this host has no data, so all keys of") || !strings.Contains(risk, "the former h1") {
			t.Errorf("preview = %q, %v; want it to announce the loss of all keys, and to distinguish the former h1", risk, err)
		}
	})
}

// Scripts that remove the missing host after a takeover keep working, and that removal is permanent.
func TestRemovalAfterATakeover(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		clustertest.Crash(c, 1)
		time.Sleep(5 * time.Second)
		if risk, err := c.Nodes[2].Takeover(c.T.Context(), false); err != nil || !strings.Contains(risk, "h1 is removed") {
			t.Errorf("preview = %q, %v; want it to announce the removal of h1", risk, err)
		}
		clustertest.TakeOver(c, 2)
		if _, err := c.Nodes[2].RemoveHost(c.T.Context(), "h1"); err != nil {
			t.Fatal(err)
		}
		c.Heal()
		c.Start(1)
		time.Sleep(10 * time.Second)
		clustertest.ExpectObstacle(c, 1, cache.ObstacleRemoved, "join --again")
		clustertest.ExpectLoadingHint(c, 1, "lateral join --again")
	})
}

func TestSidesThatHaveBothTakenOverStayApart(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Kill(1)
		c.Kill(2)
		c.Partition(1, 2)
		for host := 1; host <= 2; host++ {
			c.Start(host)
			time.Sleep(5 * time.Second)
			clustertest.TakeOver(c, host)
			c.Client(host).Expect("OK", "SET", "side", fmt.Sprint(host))
		}
		c.Heal()
		time.Sleep(time.Minute)
		for host := 1; host <= 2; host++ {
			c.Client(host).Expect(fmt.Sprint(host), "GET", "side")
			if got, want := fmt.Sprint(c.Nodes[host].Status().Order.RivalHosts), fmt.Sprintf("[h%d/lateral]", 3-host); got != want {
				t.Errorf("rival hosts of h%d = %s, want %s", host, got, want)
			}
		}
		joinAgain(c, 1)
		c.Client(1).Expect("2", "GET", "side")
	})
}

// A majority that was set back to old images cannot know what it lacks. The host with the missing writes
// saves them to a file before its full sync.
func TestWritesThatThePrimaryLacksAreSaved(t *testing.T) {
	cluster.Run(t, clustertest.WithSettings(3, map[int]string{3: "Witness=true"}), func(c *cluster.Cluster) {
		c.Client(1).Expect("OK", "SET", "old", "1")
		time.Sleep(2 * time.Second)
		image := c.Disks[2].Clone()
		c.Client(1).Expect("OK", "SET", "newer", "1")
		time.Sleep(2 * time.Second)
		clustertest.Crash(c, 1, 2, 3)
		c.Heal()
		c.Disks[2] = image
		c.Start(2)
		c.Start(3)
		time.Sleep(time.Minute)
		clustertest.Dialogue(c.Client(2), "SET old 2 -> OK", "GET newer -> nil")
		c.Boot(1)
		time.Sleep(5 * time.Second)
		clustertest.RestoreOn(c, 1, "partition")
		clustertest.Dialogue(c.Client(2), "MGET old newer -> [2 1]")
	})
}

// SPDX-License-Identifier: Apache-2.0

//go:build ci

package takeovers

import (
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lateral"
	"lateral/internal/base/cache"
	"lateral/internal/cluster/invitation"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/cluster/secret"
	"lateral/internal/storage/vfs"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/lab"
)

func TestMajorityOutlastsAFailingPrimary(t *testing.T) {
	faults := map[string]func(c *cluster.Cluster){
		"links fail in turn": func(c *cluster.Cluster) {
			c.Partition(1, 2)
			time.Sleep(3 * time.Second)
		},
		"links stall in turn": func(c *cluster.Cluster) {
			c.Partition(1, 2)
			time.Sleep(2500 * time.Millisecond)
			c.Partition(1, 3)
			c.Net.Heal(cluster.Addr(1), cluster.Addr(2))
			time.Sleep(4 * time.Second)
		},
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			cluster.Run(t, clustertest.WithSettings(3, map[int]string{2: "Witness=true"}), func(c *cluster.Cluster) {
				c.Client(1).Expect("#1", "INCR", "n")
				fault(c)
				c.Heal()
				c.Isolate(1)
				c.Client(3).Expect("#2", "INCR", "n")
			})
		})
	}
}

func TestRebootKeepsTheVote(t *testing.T) {
	cluster.Run(t, clustertest.WithSettings(3, map[int]string{3: "Witness=true"}), func(c *cluster.Cluster) {
		c.Client(1).Expect("#1", "INCR", "n")
		c.Stop(3)
		clustertest.Crash(c, 1)
		c.Start(3)
		c.Client(2).Expect("#2", "INCR", "n")
	})
}

func TestLastOfThree(t *testing.T) {
	cluster.Run(t, clustertest.WithSettings(3, nil), func(c *cluster.Cluster) {
		c.Stop(1)
		c.Stop(2)
		c.Restart(3)
		c.Client(3).Expect("#1", "INCR", "n")

		c.Boot(1, 2)
		c.Kill(1)
		time.Sleep(5 * time.Second)
		c.Kill(2)
		time.Sleep(time.Minute)
		clustertest.ExpectObstacle(c, 3, cache.ObstacleNoMajority, "waiting for h1")
		clustertest.TakeOver(c, 3)
		c.Client(3).Expect("#2", "INCR", "n")
	})
}

func TestStartingHostWaitsForItsPartner(t *testing.T) {
	cluster.Run(t, clustertest.WithSettings(2, nil), func(c *cluster.Cluster) {
		c.Kill(2)
		c.Client(1).Expect("#1", "INCR", "orders")
		c.Stop(1)
		c.Start(2)
		time.Sleep(lab.Count(4*time.Minute, 10*time.Minute)) // beyond MemberTimeout
		clustertest.ExpectObstacle(c, 2, cache.ObstacleNoMajority, "waiting for h1")
		c.Boot(1)
		time.Sleep(5 * time.Second)
		c.Client(2).Expect("1", "GET", "orders")
	})
}

func TestHostWithAFullDiskReplacesNoCopy(t *testing.T) {
	for _, first := range []int{1, 2} {
		cluster.Run(t, clustertest.WithSettings(2, nil), func(c *cluster.Cluster) {
			c.Client(1).Run("CONFIG SET appendfsync everysec")
			c.Disks[1].SetCapacity(c.Disks[1].Used())
			c.Client(1).Run(slices.Repeat([]string{"INCR orders"}, 1000)...)
			time.Sleep(2 * time.Second)
			c.Stop(2)
			c.Kill(1)
			c.Disks[1].SetCapacity(0)
			c.Start(first)
			time.Sleep(lab.Count(4*time.Minute, 10*time.Minute)) // beyond MemberTimeout
			clustertest.ExpectObstacle(c, first, []string{1: cache.ObstacleLacksWrites, 2: cache.ObstacleOutdated}[first], fmt.Sprint("h", 3-first))
			c.Boot(3 - first)
			c.Client(1).Expect("1000", "GET", "orders")
		})
	}
}

func TestDiskFreedBeforeStopDoesNotBlockRestart(t *testing.T) {
	cluster.Run(t, clustertest.WithSettings(2, nil), func(c *cluster.Cluster) {
		c.Client(1).Run("CONFIG SET appendfsync everysec")
		c.Disks[1].SetCapacity(c.Disks[1].Used())
		c.Client(1).Run(slices.Repeat([]string{"INCR n"}, 1000)...)
		c.Stop(2)
		time.Sleep(time.Minute)
		c.Disks[1].SetCapacity(0)
		c.Disks[1].SetDelay(time.Second) // so that the disk catches up only during shutdown
		c.Stop(1)
		c.Disks[1].SetDelay(0)
		c.Boot(1)
		c.Client(1).Expect("1000", "GET", "n")
	})
}

// A primary restarts from outdated data files without noticing, because its membership file
// (view.json) is current. If it has accepted no write since, its peer's newer data must win.
func TestOutdatedPrimaryWithoutWritesStepsDown(t *testing.T) {
	cluster.Run(t, clustertest.WithSettings(2, nil), func(c *cluster.Cluster) {
		c.Client(1).Run("SET orders 6")
		time.Sleep(time.Second)
		old, service := c.Disks[1].Clone(), c.Nodes[1].Status().Service
		c.Client(1).Run(slices.Repeat([]string{"INCR orders"}, 994)...)
		c.Stop(2)
		c.Stop(1)
		list := filepath.Join(nodeenv.DataDir("/state", service), "view.json")
		text, err := vfs.ReadFile(c.Disks[1].Mount(), list)
		err = errors.Join(err, vfs.ReplaceFile(old.Mount(), list, text))
		if err != nil {
			t.Fatal(err)
		}
		c.Disks[1] = old
		c.Boot(1)
		c.Client(1).Expect("6", "GET", "orders")
		c.Start(2)
		time.Sleep(10 * time.Second)
		c.Client(1).Expect("1000", "GET", "orders")
	})
}

func TestHangingDiskCastsNoVote(t *testing.T) {
	cluster.Run(t, clustertest.WithSettings(3, nil), func(c *cluster.Cluster) {
		c.Disks[2].Hang()
		defer c.Disks[2].Repair()
		before := c.Nodes[1].Status().Order.View
		clustertest.Crash(c, 3)
		time.Sleep(10 * time.Second)
		st := c.Nodes[1].Status().Order
		if st.View != before || st.Obstacle != cache.ObstacleNoMajority {
			t.Errorf("status = %+v, want the old view and no quorum, since h2 cannot persist its vote", st)
		}
		clustertest.TakeOver(c, 1)
		c.Client(2).Expect("#1", "INCR", "n")
	})
}

func TestSlowDisksStillElect(t *testing.T) {
	const ms = time.Millisecond
	for _, delays := range [][2]time.Duration{{150 * ms, 150 * ms}, {400 * ms, 400 * ms}, {0, 600 * ms}, {600 * ms, 0}} {
		t.Run(fmt.Sprint(delays), func(t *testing.T) {
			cluster.Run(t, clustertest.WithSettings(3, nil), func(c *cluster.Cluster) {
				c.Disks[2].SetDelay(delays[0])
				c.Disks[3].SetDelay(delays[1])
				c.Kill(1)
				c.Client(2).Expect("#1", "INCR", "n")
			})
		})
	}
}

func TestPrimaryWithAnotherSecretIsNotDead(t *testing.T) {
	v := invitation.New("shop", []string{cluster.Addr(1).String() + ":7462"})
	secrets := map[int]secret.Secret{1: v.Secret, 2: v.Secret}
	file := func(host int) string {
		own := v
		own.Secret = secrets[host]
		return invitedFile(own, "")
	}
	cluster.Run(t, cluster.Options{Uninvited: true, File: file}, func(c *cluster.Cluster) {
		c.Client(2).Expect("#1", "INCR", "orders")
		clustertest.Crash(c, 1)
		time.Sleep(5 * time.Second)
		secrets[1] = secret.New()
		c.Heal()
		c.Start(1)
		time.Sleep(lab.Count(70*time.Second, 5*time.Minute)) // kept short, because each virtual second costs several handshakes
		clustertest.ExpectObstacle(c, 2, cache.ObstacleNoMajority, "refuses this host")
	})
}

// invitedFile returns the cache.ccf of a host that joins with invitation v and has multicast
// discovery disabled. The lines in more are appended.
func invitedFile(v invitation.Invitation, more string) string {
	text := invitation.Regions + invitation.Endpoint + "UdpDiscoveryEnabled=false\n"
	for key, value := range v.Overrides() {
		text += key + "=" + value + "\n"
	}
	return text + more
}

// runPods runs a test on three hosts that discover each other through DNS, as in Kubernetes. The
// test calls publish to set the DNS records. Hosts n and n+10 share a pod name, to simulate a pod
// that changes its address.
func runPods(t *testing.T, lines string, test func(c *cluster.Cluster, publish func(hosts ...int))) {
	v := invitation.New("shop", []string{"peers:7462"})
	o := cluster.Options{Uninvited: true, File: cluster.Same(invitedFile(v, lines))}
	o.ConfigureNode = func(host int, config *lateral.Config) { config.Host = fmt.Sprint("pod", host%10) }
	synctest.Test(t, func(t *testing.T) {
		c := cluster.New(t, o)
		publish := func(hosts ...int) {
			var addrs []netip.Addr
			for _, host := range hosts {
				addrs = append(addrs, cluster.Addr(host))
			}
			c.Net.Name("peers", addrs...)
		}
		publish(1, 2, 3)
		c.Boot(1, 2, 3)
		c.Client(1).Expect("#1", "INCR", "n")
		time.Sleep(2 * time.Second)
		test(c, publish)
		c.Heal()
	})
}

func TestPodsWithNewAddressesAreNoClones(t *testing.T) {
	for _, originalsListed := range []bool{false, true} {
		runPods(t, "", func(c *cluster.Cluster, publish func(...int)) {
			clustertest.Crash(c, 1, 2, 3)
			c.Disks[11], c.Disks[12] = c.Disks[1], c.Disks[2]
			publish(11, 12)
			if originalsListed {
				publish(1, 2, 11, 12)
			}
			c.Start(11)
			c.Start(12)
			time.Sleep(35 * time.Second)
			if originalsListed {
				clustertest.ExpectObstacle(c, 11, cache.ObstacleNoMajority, "waiting for pod3")
			} else {
				c.Client(11).Expect("#2", "INCR", "n")
			}
		})
	}
}

// A platform drops partitioned pods from DNS although they keep serving, so the pod on the other side must wait.
func TestAbsenceFromDNSAllowsNoTakeover(t *testing.T) {
	runPods(t, "jcs.default.cacheattributes.Persist=false\n", func(c *cluster.Cluster, publish func(...int)) {
		primary, alone := c.AwaitPrimary(), c.Replicas()[0]
		time.Sleep(time.Minute)
		c.Isolate(alone)
		publish(alone)
		time.Sleep(3 * time.Minute)
		clustertest.ExpectObstacle(c, alone, cache.ObstacleNoMajority, "waiting for pod")
		c.Client(primary).Expect("#2", "INCR", "n")
	})
}

func TestSidecarsNeedATakeoverAfterLosingMostPods(t *testing.T) {
	runPods(t, "jcs.default.cacheattributes.Persist=false\n", func(c *cluster.Cluster, publish func(...int)) {
		survivor := c.AwaitPrimary()
		clustertest.Crash(c, c.Replicas()...)
		publish(survivor, 4, 5)
		c.Start(4)
		c.Start(5)
		time.Sleep(2 * time.Minute)
		clustertest.ExpectObstacle(c, survivor, cache.ObstacleNoMajority, "waiting for pod")
		clustertest.TakeOver(c, survivor)
		c.AwaitReady(4)
		c.Client(4).Expect("#2", "INCR", "n")
	})
}

func TestUnrelatedHistoryReplacesNothing(t *testing.T) {
	cluster.Run(t, cluster.Options{Uninvited: true}, func(c *cluster.Cluster) {
		c.Client(1).Expect("OK", "SET", "order", "1")
		c.Partition(1, 3)
		c.Partition(2, 3)
		c.Boot(3)
		c.Client(3).Run(slices.Repeat([]string{"INCR cache"}, 200)...)
		c.Heal()
		time.Sleep(time.Minute)
		clustertest.ExpectObstacle(c, 3, cache.ObstacleUnrelated, "join --again")
		clustertest.Dialogue(c.Client(3), "GET cache -> -LOADING")
		clustertest.Dialogue(c.Client(2), "GET order -> 1", "GET cache -> nil")
		if hosts := c.Nodes[1].Status().Order.Hosts; len(hosts) != 2 {
			t.Errorf("hosts = %+v, want only the original two", hosts)
		}
	})
}

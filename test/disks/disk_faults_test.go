// SPDX-License-Identifier: Apache-2.0

//go:build ci

package disks

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/base/cache"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
)

// The cluster continues without a host whose disk is bad. That host is no longer in sync, so it cannot
// replace the other hosts with its outdated files after a power failure.
func TestOneBadDiskDoesNotStopWrites(t *testing.T) {
	clusters := map[string]cluster.Options{"pair": {}, "witness": clustertest.WithSettings(3, map[int]string{3: "Witness=true"}), "three": {Hosts: 3}}
	for faultName, fault := range clustertest.DiskFaults {
		for clusterName, options := range clusters {
			for _, hosts := range [][2]int{{1, 1}, {1, 2}, {2, 1}, {2, 2}} {
				bad, writer := hosts[0], hosts[1]
				t.Run(fmt.Sprintf("%s: disk %d %s, write on %d", clusterName, bad, faultName, writer), func(t *testing.T) {
					cluster.Run(t, options, func(c *cluster.Cluster) {
						client, all := c.Client(writer), c.Running()
						time.Sleep(3 * time.Second)
						fault(c.Disks[bad])
						began := time.Now()
						clustertest.Dialogue(client, "INCR n -> #1", "INCR n -> #2")
						c.Client(3-writer).Expect("#3", "INCR", "n")
						if took := time.Since(began); took > 800*time.Millisecond {
							t.Errorf("the writes took %v, want at most 800ms", took)
						}

						c.PowerFail(all...)
						c.Disks[bad].Repair()
						for _, host := range append([]int{bad}, all[2:]...) {
							c.Start(host)
						}
						time.Sleep(time.Minute)
						if c.Nodes[bad].Ready() != nil {
							c.Boot(3 - bad)
						}
						c.Client(bad).Expect("3", "GET", "n")
					})
				})
			}
		}
	}
}

// A primary whose disk hangs cannot record that its replica has returned. It must not hand over to that
// replica, because it would serve alone after a restart, without the replica's writes.
func TestUnrecordedReplicaDoesNotBecomeThePrimary(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Stop(2)
		time.Sleep(time.Second)
		c.Disks[1].Hang()
		c.Start(2)
		time.Sleep(5 * time.Second)
		acknowledged := c.Client(2).Try("SET k v") == "OK"
		c.PowerFail(1, 2)
		c.Disks[1].Repair()
		c.Start(1)
		time.Sleep(5 * time.Second)
		if acknowledged && c.Nodes[1].Ready() == nil {
			c.Client(1).Expect("v", "GET", "k")
		}
	})
}

// Disks that are equally slow change no role, and the status reports them.
func TestEquallySlowDisksAreWaitedFor(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		client, view := c.Client(2), c.Nodes[1].Status().Order.View
		for _, delay := range []time.Duration{2 * time.Millisecond, 600 * time.Millisecond} {
			c.Disks[1].SetDelay(delay)
			c.Disks[2].SetDelay(delay)
			for range 10 {
				client.Run("INCR n")
				time.Sleep(500 * time.Millisecond)
			}
			if got, want := clustertest.ReportsCode(c, 2, "slow-disk"), delay > syncTime; got != want {
				t.Errorf("syncs take %v: slow-disk is reported: %v, want %v", delay, got, want)
			}
		}
		if got := c.Nodes[1].Status().Order.View; got != view {
			t.Errorf("view = %d, want it to stay %d", got, view)
		}
		time.Sleep(2 * time.Minute)
		if clustertest.ReportsCode(c, 2, "slow-disk") {
			t.Error("slow-disk is still reported two minutes after the last write")
		}
	})
}

func TestWritesAreRefusedWhileAllDisksAreFull(t *testing.T) {
	for _, appendfsync := range []string{"always", "everysec"} {
		for _, hosts := range []int{1, 2} {
			cluster.Run(t, cluster.Options{Hosts: hosts}, func(c *cluster.Cluster) {
				c.Client(1).Run("CONFIG SET appendfsync "+appendfsync, "SET k v")
				time.Sleep(time.Second)
				for _, disk := range c.Disks {
					clustertest.FillDisk(disk)
				}
				synctest.Sleep(time.Second) // the hosts check their free space at this very instant
				for host := range c.Nodes {
					client := c.Client(host)
					for _, write := range []string{"SET k w", "DEL k", "BLPOP q 1", "FLUSHALL", "CONFIG SET timeout 9", "ACL SETUSER app", "EVAL return(redis.call('DEL',KEYS[1])) 1 k"} {
						if got := client.Words(write); !strings.HasPrefix(got, "-MISCONF ") {
							t.Errorf("%s, host %d of %d: %s = %s, want MISCONF", appendfsync, host, hosts, write, got)
						}
					}
					clustertest.Dialogue(client, "GET k -> v", "DBSIZE -> #1", "EVAL return(redis.call('GET',KEYS[1])) 1 k -> v")
					region, _ := node.OfNode(c.Nodes[host].Node).Region("RespDB0")
					if _, err := region.Execute(context.Background(), cache.Command{Op: cache.Remove, Key: "k"}, true); !errors.Is(err, cache.ErrDiskFault) {
						t.Errorf("%s, host %d of %d: a Go program's removal = %v, want ErrDiskFault", appendfsync, host, hosts, err)
					}
				}
				if !slices.ContainsFunc(c.Running(), func(host int) bool { return clustertest.ReportsCode(c, host, "writes-unstorable") }) {
					t.Errorf("%s, %d hosts: the status does not report the refused writes", appendfsync, hosts)
				}

				// One working disk is enough.
				c.Disks[hosts].Repair()
				synctest.Sleep(time.Second)
				c.Client(1).Run("SET k w")
			})
		}
	}
}

// A write that is under way when the last disk fails cannot be refused any more. It waits for a disk,
// while later writes are refused, and other keys can be read.
func TestWriteUnderWayWaitsForADisk(t *testing.T) {
	for name, fault := range clustertest.DiskFaults {
		for _, writer := range []int{1, 2} {
			cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
				client := c.Client(writer)
				client.Run("SET k v")
				fault(c.Disks[1])
				fault(c.Disks[2])
				began := time.Now()
				var writing sync.WaitGroup
				writing.Go(func() {
					// The value is too long for the space that the log has taken in advance.
					client.Expect("#1", "HSET", "n", "field", strings.Repeat("x", 32<<10))
					if took := time.Since(began); took < 20*time.Second {
						t.Errorf("each disk %s: host %d acknowledged a write after %v, want it to wait 20s for a disk", name, writer, took)
					}
				})
				time.Sleep(15 * time.Second)
				for host := range c.Nodes {
					clustertest.ExpectError(c.Client(host), "MISCONF", "SET", "k", "w")
					clustertest.ExpectError(c.Client(host), "MISCONF", "EVAL", "return 1", "0")
					c.Client(host).Expect("v", "GET", "k")
				}
				time.Sleep(5 * time.Second)
				c.Disks[1].Repair()
				writing.Wait()
				c.Disks[2].Repair()
			})
		}
	}
}

func TestReadsContinueAfterARestartOnAFullDisk(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 1}, func(c *cluster.Cluster) {
		c.Client(1).Run("SET k v")
		c.Stop(1)
		clustertest.FillDisk(c.Disks[1])
		c.Boot(1)
		time.Sleep(time.Second)
		clustertest.ExpectError(c.Client(1), "MISCONF", "SET", "k", "w")
		clustertest.Dialogue(c.Client(1), "GET k -> v", "DBSIZE -> #1")
	})
}

// Under a weaker setting, a service does not exit with acknowledged writes that no disk has.
func TestStopWaitsUntilWritesAreSaved(t *testing.T) {
	for _, test := range []struct {
		hosts, fullDisks int
		wantWait         bool
	}{{1, 1, true}, {2, 2, true}, {2, 1, false}} {
		runWithEverysec(t, cluster.Options{Hosts: test.hosts}, func(c *cluster.Cluster) {
			for host := 1; host <= test.fullDisks; host++ {
				clustertest.FillDisk(c.Disks[host])
			}
			c.Client(1).Run("SET k " + strings.Repeat("x", 32<<10)) // too long for the log's padding
			time.Sleep(time.Second)
			began, repair := time.Now(), time.AfterFunc(time.Minute, c.Disks[1].Repair)
			node.OfNode(c.Nodes[1].Node).InsistOnSaving()
			err := c.Nodes[1].Close()
			repair.Stop()
			if waited := time.Since(began) >= time.Minute; waited != test.wantWait || (waited && err != nil) {
				t.Errorf("%+v: Close = %v after %v", test, err, time.Since(began))
			}
		})
	}
}

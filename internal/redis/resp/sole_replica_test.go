// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"lateral/internal/ops/health"
	"lateral/internal/testutil/cluster"
)

// syncTime is the simulated duration of an fsync. A write that does not wait for one is far faster.
const syncTime = 40 * time.Millisecond

// writeWaitsForSync reports whether a write on host 1 waits for that host's disk.
func writeWaitsForSync(c *cluster.Cluster) bool {
	c.Disks[1].SetDelay(syncTime)
	defer c.Disks[1].SetDelay(0)
	client, began := c.Client(1), time.Now()
	client.Run("INCR probe")
	return time.Since(began) >= syncTime
}

// restartAlone simulates a power failure of one host and restarts only that host.
func restartAlone(c *cluster.Cluster, host int) {
	c.PowerFail(host)
	c.Boot(host)
}

func TestSoleCopySurvivesAPowerCut(t *testing.T) {
	for name, options := range map[string]cluster.Options{"pair": {}, "witness": withSettings(3, map[int]string{3: "Witness=true"})} {
		t.Run(name, func(t *testing.T) {
			cluster.Run(t, options, func(c *cluster.Cluster) {
				slowDisks(c)
				c.Stop(2)
				for round := 1; round <= 10; round++ {
					c.Client(1).Expect(fmt.Sprint("#", round), "INCR", "n")
					restartAlone(c, 1)
				}
				c.Boot(2)
				c.Client(2).Expect("10", "GET", "n")
			})
		})
	}
}

// A host that loses its peer must sync earlier writes, which were acknowledged without an fsync because both hosts
// had them.
func TestEarlierWritesAreSyncedBeforeTheReplicaIsDropped(t *testing.T) {
	for _, killed := range []int{1, 2} {
		survivor := 3 - killed
		for delay := time.Millisecond; delay < 300*time.Millisecond; delay *= 2 {
			cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
				slowDisks(c)
				c.Client(2).Run("SET k v")
				c.Kill(killed)
				time.Sleep(delay)
				c.PowerFail(survivor)

				// The survivor may wait for the killed host, but must not serve without the write.
				c.Start(survivor)
				time.Sleep(5 * time.Second)
				if c.Nodes[survivor].Ready() != nil {
					c.Boot(killed)
				}
				if got := c.Client(survivor).Do("GET", "k"); got != "v" {
					t.Errorf("h%d lost power %v after h%d was killed: GET returns %s, want v", survivor, delay, killed, got)
				}
			})
		}
	}
}

func TestOnlyASoleCopyWaitsForItsDisk(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 1}, func(c *cluster.Cluster) {
		expect := func(situation string, want bool) {
			t.Helper()
			time.Sleep(3 * time.Second)
			if got := writeWaitsForSync(c); got != want {
				t.Errorf("%s: a write waits for a sync: %v, want %v", situation, got, want)
			}
		}
		expect("single host", false)
		c.Boot(2)
		expect("two hosts", false)
		c.Stop(2)
		expect("replica stopped", true)
		c.Client(1).Run("CONFIG SET last-copy-max-delay 50")
		expect("speed chosen", false)
		c.Client(1).Run("CONFIG SET last-copy-max-delay 1000")
		expect("default restored", true)
		c.Boot(2)
		expect("replica back", false)
	})
}

func TestSoleCopySharesSyncs(t *testing.T) {
	const clients, writes = 50, 20
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		slowDisks(c)
		c.Stop(2)
		before := c.Disks[1].Syncs()
		var all sync.WaitGroup
		for range clients {
			client := c.Client(1)
			all.Go(func() {
				for range writes {
					client.Do("INCR", "n")
				}
			})
		}
		all.Wait()
		c.Client(1).Expect(strconv.Itoa(clients*writes), "GET", "n")
		if syncs := c.Disks[1].Syncs() - before; syncs < writes || syncs > 4*writes {
			t.Errorf("%d syncs for %d writes of each of %d clients, want %d to %d", syncs, writes, clients, writes, 4*writes)
		}
	})
}

func TestSoleCopyServesWithAFailedDisk(t *testing.T) {
	for name, fail := range map[string]func(c *cluster.Cluster){
		"hangs": func(c *cluster.Cluster) { c.Disks[1].Hang() },
		"fails": func(c *cluster.Cluster) { c.Disks[1].SetFailure(syscall.EIO) },
		"full":  func(c *cluster.Cluster) { c.Disks[1].SetCapacity(1) },
	} {
		t.Run(name, func(t *testing.T) {
			cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
				c.Stop(2)
				fail(c)
				client, began := c.Client(1), time.Now()
				for range 100 {
					client.Run("INCR n")
				}
				if took := time.Since(began); took > 1500*time.Millisecond {
					t.Errorf("100 writes took %v, want at most one wait of about a second", took)
				}
				st := c.Nodes[1].Status()
				verdict := fmt.Sprintf("%+v", health.Evaluate(&st, health.ReportOf(&st, health.Reasons(&st))))
				if !strings.Contains(verdict, "in memory only") {
					t.Errorf("status does not report the disk: %s", verdict)
				}

				c.Disks[1].Repair()
				time.Sleep(10 * time.Second)
				client.Expect("#101", "INCR", "n")
				restartAlone(c, 1)
				c.Client(1).Expect("101", "GET", "n")
			})
		})
	}
}

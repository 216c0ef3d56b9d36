// SPDX-License-Identifier: Apache-2.0

//go:build ci

package disks

import (
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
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

// runWithEverysec runs a test in a cluster that has chosen appendfsync everysec.
func runWithEverysec(t *testing.T, o cluster.Options, test func(c *cluster.Cluster)) {
	t.Helper()
	cluster.Run(t, o, func(c *cluster.Cluster) {
		c.Client(1).Run("CONFIG SET appendfsync everysec")
		test(c)
	})
}

// restartAlone simulates a power failure of one host and restarts only that host.
func restartAlone(c *cluster.Cluster, host int) {
	c.PowerFail(host)
	c.Boot(host)
}

func TestSoleCopySurvivesAPowerCut(t *testing.T) {
	for name, options := range map[string]cluster.Options{"pair": {}, "witness": clustertest.WithSettings(3, map[int]string{3: "Witness=true"})} {
		t.Run(name, func(t *testing.T) {
			runWithEverysec(t, options, func(c *cluster.Cluster) {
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
			runWithEverysec(t, cluster.Options{}, func(c *cluster.Cluster) {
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
	runWithEverysec(t, cluster.Options{Hosts: 1}, func(c *cluster.Cluster) {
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
	runWithEverysec(t, cluster.Options{}, func(c *cluster.Cluster) {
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

func TestSoleCopyWaitsForASlowSync(t *testing.T) {
	runWithEverysec(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Stop(2)
		c.Disks[1].SetDelay(3 * time.Second)
		clustertest.Dialogue(c.Client(1), "INCR n -> #1", "INCR n -> #2")
		c.PowerFail(1)
		c.Disks[1].SetDelay(0)
		c.Boot(1, 2)
		c.Client(1).Expect("2", "GET", "n")
	})
}

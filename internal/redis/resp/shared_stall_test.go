// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"testing"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
)

func TestReadsContinueWhileAllDisksStall(t *testing.T) {
	clusters := map[string]cluster.Options{"pair": {}, "witness": clustertest.PairWithWitness(), "three": {Hosts: 3}}
	for name, options := range clusters {
		for _, order := range [][]int{{1, 2, 3}, {3, 2, 1}, {2, 1}} {
			if name == "three" && len(order) == 2 {
				continue // a healthy disk would remain
			}
			for _, seconds := range []int{3, 15} {
				for spared := range 3 {
					t.Run(fmt.Sprintf("%s: disks %v for %d s, write stored on %d", name, order, seconds, spared), func(t *testing.T) {
						cluster.Run(t, options, func(c *cluster.Cluster) { stallAllDisks(c, order, seconds, spared) })
					})
				}
			}
		}
	}
}

// Reads of other keys continue, whatever time passes between the stalls of the disks. The cluster may have begun
// to replace the primary or to drop the replica by then, and cannot store that decision.
func TestReadsContinueWhenDisksStallOneAfterAnother(t *testing.T) {
	var gaps []time.Duration
	for gap := 250 * time.Millisecond; gap < 600*time.Millisecond; gap += 25 * time.Millisecond {
		gaps = append(gaps, gap)
	}
	// The last disk of each order stalls a gap after the others.
	for _, order := range [][]int{{3, 2, 1}, {1, 2}, {2, 1}, {3, 1, 2}} {
		for _, gap := range append(gaps, time.Second, 2*time.Second) {
			t.Run(fmt.Sprintf("disks %v, gap %v", order, gap), func(t *testing.T) {
				cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) { stallDisksApart(c, order, gap) })
			})
		}
	}
}

func stallDisksApart(c *cluster.Cluster, order []int, gap time.Duration) {
	c.Client(1).Run("SET old value")
	for host := 1; host <= 3; host++ {
		c.Disks[host].SetDelay(3 * time.Millisecond) // so that a disk can stall in the middle of an election
	}
	time.Sleep(5 * time.Second)
	last, writers := len(order)-1, []*respconn.Conn{c.Client(1), c.Client(2), c.Client(2)}
	for _, host := range order[:last] {
		c.Disks[host].Hang()
	}
	writers[0].Send("INCR", "a")
	writers[1].Send("INCR", "b")
	time.Sleep(gap)
	c.Disks[order[last]].Hang()
	writers[2].Send("INCR", "c")
	for range 20 {
		time.Sleep(500 * time.Millisecond)
		for host := 1; host <= 2; host++ {
			began := time.Now()
			got := c.Client(host).Words("GET old")
			if took := time.Since(began); got != "value" || took > 2*time.Second {
				c.T.Fatalf("GET on host %d = %s after %v, want value within 2 s", host, got, took)
			}
		}
	}
	for _, host := range order {
		c.Disks[host].Repair()
	}
	for _, writer := range writers {
		if got := writer.Receive(); got != "#1" {
			c.T.Errorf("a waiting INCR = %s, want #1", got)
		}
	}
	for host := 1; host <= 2; host++ {
		clustertest.Dialogue(c.Client(host), "MGET a b c -> [1 1 1]")
	}
}

// stallAllDisks lets the disks hang under a write, and later resume one shortly after the other. The disk
// of the host spared, unless that is 0, stores the write just before it hangs, and so has nothing to wait for.
func stallAllDisks(c *cluster.Cluster, order []int, seconds, spared int) {
	c.Client(1).Run("SET old value")
	time.Sleep(5 * time.Second)
	view, writer := c.Nodes[1].Status().Order.View, c.Client(2)
	for _, host := range order {
		if disk := c.Disks[host]; disk != nil && host != spared {
			disk.Hang()
		}
	}
	writer.Send("INCR", "n")
	if spared != 0 {
		time.Sleep(100 * time.Millisecond)
		c.Disks[spared].Hang()
	}
	for range seconds {
		time.Sleep(time.Second)
		for host := 1; host <= 2; host++ {
			if !node.OfNode(c.Nodes[host].Node).Replicator().Reads.HasLease() {
				c.T.Fatalf("host %d has lost its lease", host)
			}
			clustertest.Dialogue(c.Client(host), "GET old -> value")
		}
	}
	for host := 1; host <= 2; host++ {
		if clustertest.ReportsCode(c, host, "host-slow") {
			c.T.Errorf("host %d reports a slow host, although all disks stall alike", host)
		}
	}
	for _, host := range order {
		if disk := c.Disks[host]; disk != nil {
			disk.Repair()
			disk.SetDelay(time.Duration(4-host) * time.Millisecond) // the replica is the first to acknowledge
			time.Sleep(150 * time.Millisecond)
		}
	}
	if got := writer.Receive(); got != "#1" {
		c.T.Errorf("the waiting INCR = %s, want #1", got)
	}
	for range 100 {
		writer.Run("INCR n")
		time.Sleep(50 * time.Millisecond)
	}
	if now := c.Nodes[1].Status().Order.View; now != view {
		c.T.Errorf("the view has changed from %v to %v", view, now)
	}
}

// A host whose disk hangs in the middle of storing a setting still replaces a broken link, and forwards commands over it.
func TestHangingDiskDoesNotKeepALinkDown(t *testing.T) {
	cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
		primary := c.AwaitPrimary()
		replica := 3 - primary
		c.Disks[replica].Hang()
		defer c.Disks[replica].Repair()
		c.Client(primary).Run("CONFIG SET slowlog-max-len 7", "SET k v")
		c.Isolate(replica)
		time.Sleep(5 * time.Second)
		c.Heal()
		time.Sleep(10 * time.Second)
		c.Client(replica).Expect("v", "GET", "k")
	})
}

// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
	"lateral/internal/storage/vfs"
	"lateral/internal/testutil/cluster"
	"lateral/internal/transfer/importer"
)

// takeoverTime is long enough for the replica of a two-host cluster to take over from an unresponsive primary.
const takeoverTime = 35 * time.Second

// splitInTwo partitions two hosts until both accept writes. It then sends many writes to winner, so
// that winner's data is kept when the partition heals.
func splitInTwo(c *cluster.Cluster, winner int) {
	c.Partition(1, 2)
	time.Sleep(takeoverTime)
	c.Client(winner).Run(slices.Repeat([]string{"INCR busy"}, 200)...)
}

func reunite(c *cluster.Cluster) {
	c.Heal()
	time.Sleep(20 * time.Second)
	c.AwaitPrimary()
}

func expectPartitionAlerts(c *cluster.Cluster, want int) {
	c.T.Helper()
	for host, n := range c.Nodes {
		alerts := health.Of(n.Status()).Select(func(c *health.Condition) bool { return c.Code == health.Partition })
		if len(alerts) != want {
			c.T.Fatalf("h%d has the alerts %+v, want %d", host, alerts, want)
		}
	}
}

func TestLosingHistoryIsSetAside(t *testing.T) {
	for winner := 1; winner <= 2; winner++ {
		cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
			loser := 3 - winner
			c.Client(2).Run("SET out 1 EX 9000", "SET renewed 1 EX 9000", "SET rewritten 1 EX 9000", "SET untouched 1 EX 9000", "SET permanent 1")
			splitInTwo(c, winner)
			c.Client(winner).Run("EXPIRE renewed 9999", "SET rewritten 2 EX 9000", "SET fresh 1 EX 9000", "SET lock:7f3a9c01d2e84b56 winner")
			c.Client(loser).Run("DEL out renewed rewritten permanent", "SET lock:7f3a9c01d2e84b56 loser EX 9000", "SET odd: 1")
			inDatabase(c, loser, "5").Run(everyType...)
			apart := contentsOf(inDatabase(c, loser, "5"))
			reunite(c)

			var p cache.Partition
			for host, n := range c.Nodes {
				expectContents(c.Client(host), "busy=200; fresh=1; lock:7f3a9c01d2e84b56=winner; permanent=1; renewed=1; rewritten=2; untouched=1")
				expectContents(inDatabase(c, host, "5"), "")
				expectPartitionAlerts(c, 1)
				p = n.Status().Order.Partitions[0]
				got := fmt.Sprintln(p.With, p.Loser, p.Changed, p.Revoked, p.Collisions, p.Keys)
				if want := fmt.Sprintf("h%d/lateral h%d/lateral 10 1 1 [RespDB0 lock:7f3a…]\n", 3-host, loser); got != want {
					t.Errorf("h%d reports %s, want %s", host, got, want)
				}
			}

			c.PowerFail(1, 2)
			c.Boot(1, 2)
			expectPartitionAlerts(c, 1)
			c.Stop(loser)
			if ended, err := c.Nodes[winner].Acknowledge(); err != nil || len(ended) != 1 {
				t.Errorf("Acknowledge = %v, %v; want one partition", ended, err)
			}
			c.Boot(loser)
			time.Sleep(2 * time.Second)
			expectPartitionAlerts(c, 0)

			restoreOn(c, winner, "partition")
			dialogue(c.Client(1), "MGET busy lock:7f3a9c01d2e84b56 -> [200 loser]")
			importSetAside(c, loser, p.Files[0])
			expectContents(c.Client(1), "lock:7f3a9c01d2e84b56=loser; odd:=1")
			expectContents(inDatabase(c, 1, "5"), apart)
			if left, _ := number(c.Client(1).Words("TTL lock:7f3a9c01d2e84b56")); left < 8900 || left > 8980 {
				t.Errorf("TTL after the import = %d, want 8900 to 8980", left)
			}
		})
	}
}

func importSetAside(c *cluster.Cluster, host int, path string) {
	content, unread := vfs.ReadFile(c.Disks[host].Mount(), path)
	f, err := os.CreateTemp(c.Dir(), "")
	if err := cmp.Or(unread, err); err != nil {
		c.T.Fatal(err)
	}
	defer f.Close()
	f.Write(content)
	run := importRun{existing: importer.Flush}
	if _, err := run.loadFile(c, f); err != nil {
		c.T.Fatal(err)
	}
}

func TestLoserKeepsItsDataUntilItIsSaved(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		splitInTwo(c, 1)
		c.Client(2).Run("SET large " + strings.Repeat("x", 200<<10))
		time.Sleep(time.Second)
		c.Disks[2].SetCapacity(c.Disks[2].Used() + 50<<10)
		c.Heal()
		time.Sleep(20 * time.Second)
		if said := fmt.Sprint(c.Nodes[2].Ready()); !strings.Contains(said, "no space left") {
			t.Errorf("Ready = %s, want a full disk error", said)
		}
		c.Client(1).Expect("#201", "INCR", "busy")
		c.Kill(2)
		c.Disks[2].SetCapacity(0)
		c.Boot(2)
		time.Sleep(2 * time.Second)
		expectPartitionAlerts(c, 1)
		importSetAside(c, 2, c.Nodes[1].Status().Order.Partitions[0].Files[0])
		c.Client(1).Expect("[large]", "KEYS", "*")
	})
}

func TestPartitionReportsAreBounded(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		for i, keys := range []int{1, 3 * cache.MaxPartitionKeys} {
			splitInTwo(c, 1)
			for n := range 2 * keys {
				c.Client(1 + n%2).Run(fmt.Sprint("SET k", n/2, " 1"))
			}
			reunite(c)
			expectPartitionAlerts(c, i+1)
			if p := c.Nodes[1].Status().Order.Partitions[i]; p.Collisions != keys || len(p.Keys) != min(keys, cache.MaxPartitionKeys) {
				t.Errorf("partition report = %+v, want %d collisions and at most %d keys", p, keys, cache.MaxPartitionKeys)
			}
		}
	})
}

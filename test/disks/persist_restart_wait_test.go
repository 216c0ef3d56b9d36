// SPDX-License-Identifier: Apache-2.0

//go:build ci

package disks

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
)

// withBystander gives host 3 its own configuration file and database map. The other hosts use mergingFile.
func withBystander(file, mapping string) func(*cluster.Options) {
	return func(c *cluster.Options) {
		c.File = func(host int) string { return map[bool]string{true: file, false: mergingFile}[host == 3] }
		c.Map = func(host int) string { return map[bool]string{true: mapping, false: clustertest.OrderedMap}[host == 3] }
	}
}

func expectMissing(c *cluster.Cluster, host int, member string) {
	c.T.Helper()
	if said := fmt.Sprint(persistenceOf(c, host).Warnings); !strings.Contains(said, member) {
		c.T.Errorf("h%d: want a warning that %s is missing, got %s", host, member, said)
	}
}

func TestSmallPeerWithoutFiles(t *testing.T) {
	clustertest.InOrderedCluster(t, 3, func(c *cluster.Cluster) {
		clustertest.InDatabase(c, 1, "3").Run("SET early 1")
		time.Sleep(time.Second)
		c.Stop(2)
		for i := range 20 {
			clustertest.InDatabase(c, 1+i%2*2, "3").Run(fmt.Sprintf("SET key%d 1", i))
		}
		time.Sleep(time.Second)
		c.Stop(1)
		c.Boot(2)
		expectMissing(c, 2, "h1/lateral")
		clustertest.InDatabase(c, 2, "3").Run("SET late 1")
		c.Stop(3)
		c.Boot(1)
		time.Sleep(3 * time.Second)
		for host := range c.Nodes {
			clustertest.InDatabase(c, host, "3").Expect("#22", "DBSIZE")
		}
	}, withBystander(strings.ReplaceAll(mergingFile, "Persist=true", "Persist=false")+"jcs.region.Rep.cacheattributes.MaxObjects=4\n", clustertest.OrderedMap))
}

func TestStaleHostWaitsForALaterMember(t *testing.T) {
	clustertest.InBothModes(t, 2, func(c *cluster.Cluster, on func(int) *respconn.Conn) {
		on(1).Run("SET session 1", "SET kept 1")
		c.Stop(2)
		c.Boot(3)
		c.Stop(1)
		on(3).Run("DEL session")
		c.Stop(3)
		c.Start(1)
		c.Start(2)
		time.Sleep(20 * time.Second)
		for host := range c.Nodes {
			if c.Nodes[host].Ready() == nil {
				c.T.Errorf("h%d does not wait for h3", host)
			}
		}
		time.Sleep(15 * time.Second)
		expectMissing(c, 1, "h3/lateral")
		expectMissing(c, 2, "h3/lateral")
		c.Boot(3)
		time.Sleep(3 * time.Second)
		for host := range c.Nodes {
			clustertest.ExpectContents(on(host), "kept=1")
			if said := persistenceOf(c, host).Warnings; len(said) > 0 {
				c.T.Errorf("warnings on h%d = %s, want none", host, said)
			}
		}
	})
}

func TestEmptyHostSaysWhatItsSourceLacks(t *testing.T) {
	inMergingCluster(t, 2, func(c *cluster.Cluster) {
		c.Client(1).Run("SET session 1")
		c.Stop(2)
		c.Client(1).Run("DEL session")
		c.Stop(1)
		c.Boot(3)
		c.Boot(2)
		expectMissing(c, 2, "h1/lateral")
		expectMissing(c, 3, "h1/lateral")
	})
}

// A set member that was removed while a host was down must not reappear when that host restarts. Merging the host's
// old copy writes to the set, and a write may purge the member's tombstone.
func TestMemberRemovedJustBeforeAReturn(t *testing.T) {
	clustertest.InBothModes(t, 2, func(c *cluster.Cluster, on func(int) *respconn.Conn) {
		for pause := time.Duration(0); pause < 4*time.Second; pause += 500 * time.Millisecond {
			on(1).Run("SADD set kept gone")
			c.Stop(2)
			on(1).Run("SREM set gone")
			time.Sleep(pause)
			c.Boot(2)
			clustertest.ExpectContents(on(1), "set=kept")
			clustertest.ExpectContents(on(2), "set=kept")
		}
	})
}

func TestBriefLinkKeepsKeyWithExtendedTTL(t *testing.T) {
	for _, lasts := range []time.Duration{120, 170, 220} {
		inMergingCluster(t, 2, func(c *cluster.Cluster) {
			clustertest.InDatabase(c, 1, "3").Run("SET session 1 EX 10")
			c.Stop(1)
			clustertest.InDatabase(c, 2, "3").Run("EXPIRE session 9000")
			c.Stop(2)
			c.Boot(1)
			clustertest.InDatabase(c, 1, "3").Run("SET other 1")
			time.Sleep(2 * time.Minute)
			c.Delay(1, 2, 25*time.Millisecond)
			c.Delay(2, 1, 25*time.Millisecond)
			c.Start(2)
			time.Sleep(lasts * time.Millisecond)
			c.Kill(2)
			time.Sleep(10 * time.Second)
			c.Boot(2)
			clustertest.ExpectContents(clustertest.InDatabase(c, 2, "3"), "other=1; session=1")
		})
	}
}

// Host 3 extends the TTL of a key that expires on the other hosts, and merges with host 2 before host 1. The key
// must survive: sharing writes through host 2 does not prove that host 1 saw the new TTL and deleted the key.
func TestIndirectMergeKeepsKeyWithExtendedTTL(t *testing.T) {
	for name, restarts := range map[string]bool{"in its files": true, "by the running process": false} {
		t.Run(name, func(t *testing.T) {
			inMergingCluster(t, 3, func(c *cluster.Cluster) {
				clustertest.InDatabase(c, 1, "3").Run("SET session 1 EX 100")
				time.Sleep(time.Second)
				c.Stop(1)
				c.Stop(2)
				if !restarts {
					c.Stop(3)
					c.Boot(3)
				}
				clustertest.InDatabase(c, 3, "3").Run("EXPIRE session 9000")
				if restarts {
					c.Stop(3)
				}
				c.Partition(1, 3)
				c.Partition(2, 3)
				time.Sleep(2 * time.Minute)
				c.Boot(1, 2)
				clustertest.InDatabase(c, 1, "3").Run("SET early 1")
				time.Sleep(time.Second)
				if restarts {
					c.Start(3)
				} else {
					clustertest.InDatabase(c, 3, "3").Run("SET late 1")
				}
				c.Partition(1, 2)
				c.Net.Heal(cluster.Addr(2), cluster.Addr(3))
				time.Sleep(20 * time.Second)
				clustertest.InDatabase(c, 1, "3").Run("SET apart 1")
				c.Net.Heal(cluster.Addr(1), cluster.Addr(3))
				time.Sleep(20 * time.Second)
				c.Heal()
				time.Sleep(time.Minute)
				for host := range c.Nodes {
					clustertest.InDatabase(c, host, "3").Expect("1", "GET", "session")
				}
			})
		})
	}
}

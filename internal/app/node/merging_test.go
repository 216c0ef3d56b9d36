// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"lateral"
	"lateral/internal/app/node"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/testutil/cluster"
)

// openCacheNode adds a node with the given cache regions to the cluster. The node serves no Redis databases.
func openCacheNode(c *cluster.Cluster, regions string) *cluster.Node {
	o := c.Options
	o.File = func(int) string { return "jcs.default=LTCP\n" + regions }
	settings, _, err := o.Settings(9)
	if err != nil {
		c.T.Fatal(err)
	}
	settings.Databases, settings.OnDemand = nil, nil
	settings.Regions = slices.DeleteFunc(settings.Regions, func(r ccf.Region) bool { return !strings.Contains(regions, r.Name) })
	n, err := c.Open(cluster.Machine{Addr: cluster.Addr(9)}, lateral.Config{Host: "ox", Service: "groupware", CCF: settings})
	if err == nil {
		err = n.WaitComplete(c.T.Context(), 3)
	}
	if err != nil {
		c.T.Fatal(err)
	}
	return n
}

// withLayer lists the databases, on all hosts, that have built a merge layer: the extra state for exchanging writes
// with last-writer-wins peers.
func withLayer(c *cluster.Cluster) (list []string) {
	for _, host := range c.Running() {
		for _, st := range c.Nodes[host].Status().Regions {
			r, _ := node.OfNode(c.Nodes[host].Node).Region(st.Region)
			if strings.HasPrefix(st.Region, ccf.DatabasePrefix) && r.DirectMemory().MergeIfBuilt() != nil {
				list = append(list, st.Region+" "+st.MergesWith)
			}
		}
	}
	return list
}

//ci:race
func TestDefaultClusterBuildsNoMergeLayer(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		work := func(when string) {
			client := c.Client(c.Replicas()[0])
			client.Run("SET a 1", "FLUSHDB", "SET brief 1 PX 10", "HSET h f 1 g 2", "HPEXPIRE h 10 FIELDS 1 f", "RPUSH l 1 2", "SETBIT b 9 1",
				"WATCH b", "MULTI", "DEL b", "RENAME l m", "EXEC", "KEYS *", "SCAN 0", "INFO", "SET long 1 EX 9999", "SELECT 1", "SET a 1")
			time.Sleep(time.Minute)
			if got := withLayer(c); got != nil {
				t.Fatalf("%s there are merge layers in %q", when, got)
			}
		}
		work("at first")
		c.Restart(c.AwaitPrimary())
		work("after a restart")
		c.PowerFail(1, 2)
		c.Boot(1, 2)
		work("after a power failure")
		c.Boot(3)
		work("after a refill")
		openCacheNode(c, "jcs.region.Users=LTCP\njcs.region.Users.cacheattributes.Mode=invalidate\n")
		work("beside a node with a cache region")
	})
}

func TestOnlyASharedDatabaseMerges(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		client := c.Client(c.Replicas()[0])
		client.Run("SET a 1", "SELECT 1", "SET k v")
		peer := openCacheNode(c, "jcs.region.RespDB1=LTCP\njcs.region.RespDB1.cacheattributes.Mode=replicate\n")
		time.Sleep(5 * time.Second)
		client.Run("APPEND k w")
		time.Sleep(time.Second)
		rep, err := peer.Do(c.T.Context(), cache.Command{Op: cache.Get, Region: "RespDB1", Key: "k"})
		if rep.Element.Value.Bytes != "vw" {
			t.Errorf("the peer has %q, %v", rep.Element.Value.Bytes, err)
		}
		if got := withLayer(c); !slices.Equal(got, slices.Repeat([]string{"RespDB1 ox/groupware.LTCP"}, 2)) {
			t.Errorf("there are merge layers in %q", got)
		}
	})
}

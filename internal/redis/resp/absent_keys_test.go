// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"context"
	"testing"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
)

func receivedBy(n *cluster.Node) (changes uint64) {
	for _, r := range n.Status().Regions {
		changes += r.Stats.Received
	}
	return changes
}

func TestRemovingAnAbsentKeyIsNotReplicated(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		client := c.Client(2)
		client.Run("SET k v", "WATCH k absent", "UNWATCH", "GET absent")
		before := receivedBy(c.Nodes[2])
		c.Client(1).Expect("#0", "DEL", "absent")
		client.Expect("#0", "UNLINK", "absent")
		client.Expect("#0", "EVAL", "return redis.call('del', 'absent')", "0")
		client.Expect("#1", "DEL", "absent", "k", "k")
		if changes := receivedBy(c.Nodes[2]) - before; changes != 1 {
			t.Errorf("the replica received %d changes, want 1 for the only key that existed", changes)
		}
	})
}

// DEL must remove a value that GetOrLoad has cached on a replica, even though the primary does not have the key.
func TestRemovalReachesWhatAnApplicationLoads(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		load := func(during func()) {
			_, err := textRegion(c, 2, "A").GetOrLoad(c.T.Context(), "k", func(context.Context) (string, error) {
				during()
				return "loaded", nil
			})
			if err != nil {
				c.T.Fatal(err)
			}
		}
		remove := func() { c.Client(1).Run("DEL k") }
		load(remove)
		c.Client(2).Expect("nil", "GET", "k")
		load(func() {})
		c.Client(2).Expect("loaded", "GET", "k")
		remove()
		c.Client(2).Expect("nil", "GET", "k")
	}, func(o *cluster.Options) { o.Embedded = 2 })
}

// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"testing"

	"lateral/internal/testutil/cluster"
)

// Once the primary has acknowledged a write without the replica, a read on the replica waits for the partition to end.
func TestPartitionedReplicaAnswersNoStaleRead(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		primary := c.AwaitPrimary()
		writer, reader := c.Client(primary), c.Client(3-primary)
		writer.Expect("OK", "SET", "k", "old")
		reader.Expect("old", "GET", "k")

		c.Partition(1, 2)
		writer.Expect("OK", "SET", "k", "new")
		reader.Send("GET", "k")
		settle()
		c.Heal()
		if got := reader.Receive(); got != "new" {
			t.Errorf("GET on the partitioned replica = %q, want new", got)
		}
	})
}

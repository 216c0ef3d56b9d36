// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
)

// Once the primary has acknowledged a write without the replica, a read on the replica waits for the partition to end.
// At first the replica tries to relay the read. Once its link has timed out, only the missing lease holds the read back.
func TestPartitionedReplicaAnswersNoStaleRead(t *testing.T) {
	for name, delay := range map[string]time.Duration{"silent link": 0, "closed link": 10 * time.Second} {
		t.Run(name, func(t *testing.T) {
			cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
				primary := c.AwaitPrimary()
				writer, reader := c.Client(primary), c.Client(3-primary)
				writer.Expect("OK", "SET", "k", "old")
				reader.Expect("old", "GET", "k")

				c.Partition(1, 2)
				writer.Expect("OK", "SET", "k", "new")
				time.Sleep(delay)
				reader.Send("GET", "k")
				clustertest.Settle()
				c.Heal()
				if got := reader.Receive(); got != "new" {
					t.Errorf("GET on the partitioned replica = %q, want new", got)
				}
			})
		})
	}
}

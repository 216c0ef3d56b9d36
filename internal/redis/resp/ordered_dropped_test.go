// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
)

// The primary stops waiting for a replica that takes too long to receive a large value. The replica's clients must
// then be served before the transfer has finished.
func TestDroppedReplicaAnswersDuringALargeTransfer(t *testing.T) {
	const size = 8 << 20
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		primary, replica := c.Client(1), c.Client(2)
		from, to := cluster.Addr(1), cluster.Addr(2)
		c.Net.SetRate(from, to, 1<<20)
		primary.Send("SET", "large", strings.Repeat("x", size))
		clustertest.Settle()
		replica.Expect("#1", "INCR", "n")
		replica.Expect("1", "GET", "n")
		if sent := c.Net.Traffic(from, to).Bytes; sent > size*3/4 {
			t.Errorf("the replica answered after %d bytes had been sent, want at most %d", sent, size*3/4)
		}
	})
}

// A BLPOP on the primary first waits until an unreachable replica is dropped. Its timeout must not
// start again after that wait.
func TestPopTimeoutIncludesTheWaitForACommit(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		writer, worker := c.Client(1), c.Client(1)
		c.Partition(1, 2)
		writer.Send("SET", "k", "v")
		clustertest.Settle()
		worker.Send("BLPOP", "queue", "0.5")
		writer.Receive()
		time.Sleep(200 * time.Millisecond) // virtual time
		writer.Run("RPUSH queue late")
		if got := worker.Receive(); got != "nil" {
			t.Errorf("BLPOP = %s, want nil, because the item came after the timeout", got)
		}
	})
}

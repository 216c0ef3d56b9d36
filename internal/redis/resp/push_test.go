// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"strings"
	"testing"

	"lateral/internal/testutil/cluster"
)

func TestOwnInvalidationLeavesWithTheReply(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		for host := 1; host <= 2; host++ {
			client := c.Client(host)
			client.Run("HELLO 3", "CLIENT TRACKING ON")
			for range 100 {
				client.Run("GET k", "SET k v")
				if client.In.Buffered() == 0 {
					t.Fatalf("h%d sent the reply without the invalidation, want both in one write", host)
				}
				if got := client.Receive(); !strings.Contains(got, "invalidate") {
					t.Fatalf("h%d sent %s, want an invalidation", host, got)
				}
			}
		}
	})
}

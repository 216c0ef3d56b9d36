// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"fmt"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
)

// A cluster set up with invite and join keeps its data through a crash, a new host, a restart and a power failure.
//
//ci:race
func TestDefaultCluster(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		count := 0
		countEverywhere := func(replicas string) {
			t.Helper()
			if got := fmt.Sprint(c.Replicas()); replicas != "" && got != replicas {
				t.Errorf("replicas = %s, want %s", got, replicas)
			}
			for _, host := range c.Running() {
				count++
				clustertest.InDatabase(c, host, "15").Expect(fmt.Sprint("#", count), "INCR", "n")
			}
		}
		countEverywhere("[2]")
		c.Kill(1)
		countEverywhere("[]")
		c.Boot(1, 3)
		countEverywhere("[1 3]")
		c.Restart(3)
		countEverywhere("[1 3]")
		time.Sleep(time.Second) // wait for the periodic fsync
		c.PowerFail(1, 2, 3)
		c.Boot(1, 2, 3)
		countEverywhere("")
	})
}

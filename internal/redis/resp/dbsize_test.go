// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
)

func TestSmallDatabaseSoonStopsCountingExpiredKeys(t *testing.T) {
	for hosts := 1; hosts <= 2; hosts++ {
		cluster.Run(t, cluster.Options{Hosts: hosts}, func(c *cluster.Cluster) {
			for range 3 {
				c.Client(hosts).Run("SET kept v", "SET brief v PX 100", "HSET hash f v", "PEXPIRE hash 100")
				time.Sleep(1700 * time.Millisecond)
				for _, host := range c.Running() {
					c.Client(host).Expect("#1", "DBSIZE")
				}
			}
		})
	}
}

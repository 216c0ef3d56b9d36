// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
)

// The watchdog takes the loops from writes of 150 ms, and must not let their replies pass them.
func TestReplyWaitsForTheFilesOfBothHosts(t *testing.T) {
	for _, delay := range []time.Duration{10 * time.Millisecond, 150 * time.Millisecond} {
		for slow := 1; slow <= 2; slow++ {
			cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
				client := c.Client(2)
				client.Run("SET n 0")
				c.Disks[slow].SetWriteDelay(delay)
				for range 3 {
					began := time.Now()
					client.Run("INCR n")
					if took := time.Since(began); took < delay {
						t.Errorf("h%d needs %v for a write, which is answered after %v", slow, delay, took)
					}
				}
				c.Kill(1)
				c.Kill(2)
				c.Disks[slow].SetWriteDelay(0)
				c.Boot(1, 2)
				c.Client(slow).Expect("3", "GET", "n")
			})
		}
	}
}

func TestStalledDiskDelaysOneWriteAndEndsNoLink(t *testing.T) {
	for stalled := 1; stalled <= 2; stalled++ {
		cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
			client := c.Client(2)
			client.Run("SET n 0")
			c.Disks[stalled].Hang()
			began := time.Now()
			client.Run("INCR n", "INCR n", "INCR n")
			if took := time.Since(began); took > 260*time.Millisecond { // the patience of the files, and the round trips
				t.Errorf("three writes take %v beside the disk of h%d", took, stalled)
			}
			time.Sleep(20 * time.Second)
			client.Expect("#4", "INCR", "n")
			if logged := c.Nodes[1].Log(); strings.Contains(logged, "link down") {
				t.Error(logged)
			}
			c.Disks[stalled].Repair()
		})
	}
}

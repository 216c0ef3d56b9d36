// SPDX-License-Identifier: Apache-2.0

//go:build ci

package disks

import (
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
)

// A write is acknowledged only when both hosts have written it to their files. The 150 ms case is slow enough that
// the host resumes other work on a new goroutine while the disk write is still blocked.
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
						t.Errorf("the disk of h%d needs %v per write, but INCR was acknowledged after %v", slow, delay, took)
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
			c.Client(1).Run("CONFIG SET appendfsync everysec")
			client := c.Client(2)
			client.Run("SET n 0")
			c.Disks[stalled].Hang()
			began := time.Now()
			client.Run("INCR n", "INCR n", "INCR n")
			if took := time.Since(began); took > 260*time.Millisecond { // one timeout for the stalled disk, plus the round trips
				t.Errorf("three writes took %v with a stalled disk on h%d, want at most 260ms", took, stalled)
			}
			time.Sleep(20 * time.Second)
			client.Expect("#4", "INCR", "n")
			if logged := c.Nodes[1].Log(); strings.Contains(logged, "link down") {
				t.Errorf("a stalled disk caused the link to go down:\n%s", logged)
			}
			c.Disks[stalled].Repair()
		})
	}
}

// SPDX-License-Identifier: Apache-2.0

//go:build ci

package disks

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/internal/ops/health"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
)

// Writes never stop on a disk that has room for two snapshots of the data, however little the log is left.
func TestLogLeavesRoomForTheSnapshot(t *testing.T) {
	const valueSize, mebibyte = 64 << 10, 1 << 20
	for _, size := range []struct{ data, room int64 }{{1, 14}, {8, 26}} {
		t.Run(fmt.Sprintf("%d MiB in %d MiB", size.data, size.room), func(t *testing.T) {
			cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
				for _, disk := range c.Disks {
					disk.SetCapacity(size.room * mebibyte)
					disk.SetDelay(time.Millisecond)
				}
				time.Sleep(2 * time.Second)
				client, keys := c.Client(2), size.data*mebibyte/valueSize
				for i := range 3 * size.room * mebibyte / valueSize {
					if got := client.Do("SET", fmt.Sprint(i%keys), strings.Repeat("x", valueSize)); got != "OK" {
						t.Fatalf("SET after %d MiB = %s, want OK", i*valueSize/mebibyte, got)
					}
				}
				clustertest.PowerCycle(c)
				c.Client(1).Expect(fmt.Sprint("#", keys), "DBSIZE")
			})
		})
	}
}

func TestStatusWarnsBeforeASnapshotStopsFitting(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 1}, func(c *cluster.Cluster) {
		const mebibyte = 1 << 20
		c.Disks[1].SetCapacity(18 * mebibyte)
		client := c.Client(1)
		for i := range 8 {
			client.Expect("OK", "SET", fmt.Sprint(i), strings.Repeat("x", mebibyte))
			time.Sleep(2 * time.Second)
			if warns := clustertest.ReportsCode(c, 1, health.DiskTooSmall); (i == 4 && warns) || (i == 7 && !warns) {
				t.Errorf("with %d MiB of data in 18 MiB, the warning is %t", i+1, warns)
			}
		}
		clustertest.Dialogue(client, "DEL 0 1 2 3 -> #4")
		time.Sleep(2 * time.Second)
		if clustertest.ReportsCode(c, 1, health.DiskTooSmall) {
			t.Error("the warning stays after half of the data was deleted")
		}
	})
}

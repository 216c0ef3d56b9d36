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

// When both hosts lose their volumes at about the same time, the primary does not hand over to a replica
// that is about to notice its own loss. Reads continue, and the status says what to do.
func TestReadsContinueWhileAllDisksAreUnmounted(t *testing.T) {
	for _, first := range []int{1, 2} {
		t.Run(fmt.Sprint("disk ", first, " first"), func(t *testing.T) {
			cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
				c.Client(1).Run("SET old value")
				time.Sleep(5 * time.Second)
				c.Disks[first].SetUnmounted(true)
				for range 200 {
					if st := c.Nodes[first].Status(); !st.Persistence.Unmounted {
						time.Sleep(10 * time.Millisecond)
					}
				}
				c.Disks[3-first].SetUnmounted(true)
				time.Sleep(10 * time.Second)
				for host := 1; host <= 2; host++ {
					clustertest.Dialogue(c.Client(host), "GET old -> value")
					clustertest.ExpectError(c.Client(host), "MISCONF", "SET", "old", "new")
					expectRemedyToMount(c, host)
				}
				c.Disks[1].SetUnmounted(false)
				c.Disks[2].SetUnmounted(false)
				time.Sleep(5 * time.Second)
				clustertest.Dialogue(c.Client(2), "SET old new GET -> value")
			})
		})
	}
}

func expectRemedyToMount(c *cluster.Cluster, host int) {
	st := c.Nodes[host].Status()
	var remedies []string
	for _, p := range health.Evaluate(&st, health.ReportOf(&st, health.Reasons(&st))).Problems {
		remedies = append(remedies, p.Remedy)
	}
	if all := strings.Join(remedies, "\n"); !strings.Contains(all, "mount the disk") || strings.Contains(all, "free disk space") {
		c.T.Errorf("remedies on host %d:\n%s\nwant advice to mount the disk, and none to free space", host, all)
	}
}

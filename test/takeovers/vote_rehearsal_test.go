// SPDX-License-Identifier: Apache-2.0

//go:build ci

package takeovers

import (
	"fmt"
	"testing"
	"time"

	"lateral/internal/db/replication"
	"lateral/internal/ops/health"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
)

// survivableLosses returns how many hosts lateral status on a host claims that the cluster can lose.
func survivableLosses(c *cluster.Cluster, host int) int {
	var reports []health.Report
	for _, other := range c.Running() {
		st := c.Nodes[other].Status()
		reports = append(reports, health.ReportOf(&st, health.Reasons(&st)))
	}
	st := c.Nodes[host].Status()
	return health.Evaluate(&st, reports...).Survives.Hosts
}

// An idle cluster finds a voter's faulty disk, stops promising a failover, and changes no role for it.
func TestIdleVoterTestsItsDisk(t *testing.T) {
	for _, fault := range []string{"hangs", "fails"} {
		for bad := 1; bad <= 3; bad++ {
			t.Run(fmt.Sprint("disk ", bad, " ", fault), func(t *testing.T) {
				cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
					time.Sleep(5 * time.Second)
					view := c.Nodes[1].Status().Order.View
					clustertest.DiskFaults[fault](c.Disks[bad])
					time.Sleep(replication.RehearsalInterval + 5*time.Second)
					for host := 1; host <= 2; host++ {
						if got := survivableLosses(c, host); got != 0 {
							t.Errorf("host %d promises to survive the loss of %d hosts, want 0", host, got)
						}
						clustertest.Dialogue(c.Client(host), "GET k -> nil")
					}
					if !clustertest.ReportsCode(c, bad, "hosts-unsaved") {
						t.Error("the host does not report its disk")
					}
					c.Disks[bad].Repair()
					time.Sleep(5 * time.Second)
					if got, now := survivableLosses(c, 2), c.Nodes[1].Status().Order.View; got != 1 || now != view {
						t.Errorf("after the repair: view %v survives the loss of %d hosts, want view %v and 1", now, got, view)
					}
				})
			})
		}
	}
}

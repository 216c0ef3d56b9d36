// SPDX-License-Identifier: Apache-2.0

package clustertest

import (
	"fmt"
	"strings"

	"lateral/internal/app/node"
	"lateral/internal/db/replication"
	"lateral/internal/ops/health"
	"lateral/internal/testutil/cluster"
)

// ReportsCode reports whether lateral status shows a problem or warning for a host.
func ReportsCode(c *cluster.Cluster, host int, code string) bool {
	st := c.Nodes[host].Status()
	verdict := health.Evaluate(&st, health.ReportOf(&st, health.Reasons(&st)))
	return health.HasCode(verdict.Problems, code) || health.HasCode(verdict.Warnings, code)
}

func RegionOn(c *cluster.Cluster, host int, name string) *node.Region {
	store, err := c.Nodes[host].Store(name)
	if err != nil {
		c.T.Fatal(err)
	}
	return node.OfStore(store)
}

func ExpectNoLine(c *cluster.Cluster, text string) {
	c.T.Helper()
	for host, n := range c.Nodes {
		if strings.Contains(n.Log(), text) {
			c.T.Errorf("h%d has logged %q", host, text)
		}
	}
}

func ExpectPrimary(c *cluster.Cluster, want int) {
	c.T.Helper()
	if got := c.AwaitPrimary(); got != want {
		c.T.Errorf("primary = h%d, want h%d", got, want)
	}
}

func OrderOf(n *cluster.Node) *replication.Replicator { return node.OfNode(n.Node).Replicator() }

// ExpectLoadingHint checks that a host refuses reads and writes, and tells its clients why.
func ExpectLoadingHint(c *cluster.Cluster, host int, hint string) {
	c.T.Helper()
	for _, command := range [][]string{{"GET", "k"}, {"SET", "k", "v"}} {
		if got := c.Client(host).Do(command...); !strings.HasPrefix(got, "-LOADING") || !strings.Contains(got, hint) {
			c.T.Errorf("%v on h%d = %q, want -LOADING with %q", command, host, got, hint)
		}
	}
}

func ExpectObstacle(c *cluster.Cluster, host int, obstacle, named string) {
	c.T.Helper()
	why := fmt.Sprint(c.Nodes[host].Ready())
	if got := c.Nodes[host].Status().Order.Obstacle; got != obstacle || !strings.Contains(why, named) {
		c.T.Errorf("h%d has the obstacle %q and says %q; want %q and %q", host, got, why, obstacle, named)
	}
}

// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"fmt"
	"slices"
	"testing"

	"lateral/internal/testutil/lab"
)

// Replicated regions keep their data through a rolling upgrade to the current build and a rolling rollback.
func TestRollingUpgrade(t *testing.T) {
	eachRelease(t, 0, func(t *testing.T, p pair) {
		for _, secured := range lab.Count([]bool{true}, []bool{true, false}) { // TestMixedMesh always covers links without a secret too
			t.Run(fmt.Sprint("secret=", secured), func(t *testing.T) { upgradeAndRollBack(t, p, secured) })
		}
	})
}

func upgradeAndRollBack(t *testing.T, p pair, secured bool) {
	c := newCluster(t, layout{hosts: 3, secured: secured, regions: []region{plain, redundant}})
	c.startAll(p.old)
	c.awaitMesh()
	cached := newLedger(t, plain, samplesOf(p.Release))
	acked := newLedger(t, redundant, samplesOf(p.Release))
	cached.write(c.nodes[0])
	acked.write(c.nodes[0])
	cached.await(c.nodes...)
	for _, b := range []build{p.current, p.old} {
		for _, n := range c.nodes {
			c.restart(n, b, acked, c.awaitMesh)
			cached.await(n)
			acked.await(n)
			acked.write(n)
		}
		cached.await(c.nodes...)
		acked.await(c.nodes...)
	}
}

// restart replaces a node's process under writes, which continue until settle returns. The new process
// receives no client writes, because a release may answer before its full sync is complete.
func (c *cluster) restart(n *node, b build, l *ledger, settle func()) {
	c.t.Helper()
	others := slices.DeleteFunc(slices.Clone(c.nodes), func(other *node) bool { return other == n })
	l.during(c.nodes, n.Stop)
	l.create(others[0])
	n.start(b)
	l.during(others, settle)
}

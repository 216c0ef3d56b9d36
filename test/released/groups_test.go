// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"testing"

	"lateral/internal/testutil/release"
)

// xgroup returns an action that runs XGROUP subcommand on the key.
func xgroup(subcommand string, args ...any) action {
	return func(at target) (string, error) {
		request := append([]any{"XGROUP", subcommand, at.key}, args...)
		return at.node.resp[at.region].Do(at.node.T.Context(), request...).Text()
	}
}

// claim makes an entry pending in the group g.
func claim(id string) action { return command("XCLAIM", "g", "worker", 0, id, "FORCE", "JUSTID") }

// An exact region refuses consumer groups until its last member of an old release is upgraded.
func TestGroupsInExactRegion(t *testing.T) {
	eachReleaseWithout(t, release.Exact, release.Extensions, func(t *testing.T, p pair) {
		c := newCluster(t, layout{hosts: 3, regions: []region{exact}})
		last, at := c.nodes[2], target{c.nodes[0], exact.name, "jobs"}
		c.startAll(p.current)
		c.awaitVoters()
		last.Stop()
		last.start(p.old)
		c.awaitVoters()
		must(t, at, command("XADD", "1", "f", "a"))
		awaitRefused(t, at, last, xgroup("CREATE", "g", 0))

		last.Stop()
		last.start(p.current)
		c.awaitVoters()
		awaitAnswer(t, at, "OK", xgroup("CREATE", "g", 0))
	})
}

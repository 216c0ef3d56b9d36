// SPDX-License-Identifier: Apache-2.0

//go:build linux

package released

import (
	"testing"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/release"
)

// xgroup is an action for a subcommand, which stands before the key.
func xgroup(subcommand string, args ...any) action {
	return func(at target) (string, error) {
		request := append([]any{"XGROUP", subcommand, at.key}, args...)
		return at.node.resp[at.region].Do(at.node.T.Context(), request...).Text()
	}
}

// claim makes an entry pending in the group g.
func claim(id string) action { return command("XCLAIM", "g", "worker", 0, id, "FORCE", "JUSTID") }

// TestGroupsInMesh has the release join a node that holds a consumer group, and write to its stream.
func TestGroupsInMesh(t *testing.T) {
	eachReleaseWithout(t, release.Collections, release.Extensions, func(t *testing.T, p pair) {
		c := newCluster(t, layout{hosts: 2, regions: []region{ordered}})
		current, old := c.nodes[0], c.nodes[1]
		current.start(p.current)
		current.AwaitReady()
		here, there := target{current, ordered.name, "jobs"}, target{old, ordered.name, "jobs"}
		must(t, here, command("XADD", "1", "f", "a"), command("XADD", "2", "f", "b"), command("XDEL", "2"))
		must(t, here, xgroup("CREATE", "g", 0), claim("1"))

		old.start(p.old)
		c.awaitMesh()
		current.Proc.WaitLine("or consumer groups", lab.Patience)
		awaitRefused(t, here, old, xgroup("CREATE", "second", 0), command("XSETID", "9"))
		awaitAnswer(t, there, "[[1-0 [f a]]]", command("XRANGE", "-", "+"))
		awaitAnswer(t, there, "2-1", command("XADD", "2-*", "f", "c")) // it knows the last ID
		awaitAnswer(t, here, "[2-1] | 1", claim("2-1"), command("XACK", "g", "1"))
		must(t, here, command("XADD", "3", "f", "d"))
		awaitAnswer(t, there, "3", command("XLEN"))
		for _, n := range c.nodes {
			n.checkNothingRefused()
		}

		old.Stop()
		old.start(p.current)
		c.awaitMesh()
		awaitAnswer(t, there, "[1 2-1 2-1 [[worker 1]]]", command("XPENDING", "g"))
		awaitAnswer(t, there, "OK", xgroup("CREATE", "second", 0))
	})
}

// TestGroupsInExactRegion has a new leader and one follower of the release.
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

// SPDX-License-Identifier: Apache-2.0

//go:build ci

package released

import (
	"testing"

	"lateral/internal/testutil/release"
)

// A release without functions must keep both the keys and the libraries through a rollback.
func TestLibrariesSurviveRollback(t *testing.T) {
	eachReleaseWithout(t, release.SharedDatabases, release.Functions, func(t *testing.T, p pair) {
		const source = "#!lua name=app\nredis.register_function('count', function(keys) return redis.call('incr', keys[1]) end)"
		c := newCluster(t, layout{hosts: 2, secured: true, regions: orderedRegions})
		c.startAll(p.current)
		c.awaitMesh()
		first, second := c.nodes[0], c.nodes[1]
		keys := newLedger(t, database0, samplesOf(p.Release))
		keys.write(first)
		// A target's key becomes the command's first argument, so here it holds the subcommand or function name.
		load, call := command("FUNCTION", "REPLACE", source), command("FCALL", 1, "calls")
		must(t, target{first, database0.name, "LOAD"}, load)
		must(t, target{second, database0.name, "count"}, call)

		c.restart(second, p.old, keys, c.awaitMesh)
		awaitRefused(t, target{first, database0.name, "LOAD"}, second, load)
		awaitRefused(t, target{first, database0.name, "SETUSER"}, second, command("ACL", "shop", "db=1"))
		c.restart(first, p.old, keys, c.awaitMesh)
		keys.await(c.nodes...)

		// The restart makes the other host the primary, whose release lacks SWAPDB too.
		c.restart(first, p.current, keys, c.awaitMesh)
		awaitRefused(t, target{first, database0.name, "0"}, second, command("SWAPDB", 0))
		c.restart(second, p.current, keys, c.awaitMesh)
		must(t, target{second, database0.name, "count"}, call)
		awaitAnswer(t, target{first, database0.name, "calls"}, "2", command("GET"))
	})
}

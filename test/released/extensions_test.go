// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/release"
)

// farDeadline is an expiry time in the distant future, in Unix milliseconds. These tests use TTLs of
// hash fields to represent all extensions of package collection.

const farDeadline = "4000000000000"

var (
	setTimed    = command("HSETEX", "PXAT", farDeadline, "FIELDS", 1, "timed", "1")
	expireField = command("HPEXPIREAT", farDeadline, "FIELDS", 1, "plain")
	deadlines   = command("HPEXPIRETIME", "FIELDS", 2, "plain", "timed")
)

const withTimed = "map[plain:1 timed:1] | [-1 " + farDeadline + "]"

// awaitRefused retries each action until its error says that the node reason runs an earlier release. The test fails if an action succeeds.
func awaitRefused(t *testing.T, at target, reason *node, actions ...action) {
	t.Helper()
	for _, act := range actions {
		lab.Eventually(t, lab.MaxWait, func() error {
			answer, err := at.perform(act)
			if err == nil {
				t.Fatalf("%s replied %s, want a refusal because of %s", at.node, answer, reason)
			}
			if !strings.Contains(err.Error(), reason.member()+" runs an earlier release") {
				return err
			}
			return nil
		})
	}
}

// While an old release is in the mesh, new TTLs on hash fields are refused, and fields with a TTL are
// not sent to it.
func TestExtensionsInMesh(t *testing.T) {
	eachReleaseWithout(t, 0, release.Extensions, func(t *testing.T, p pair) {
		c := newCluster(t, layout{hosts: 2, regions: []region{plain}})
		current, old := c.nodes[0], c.nodes[1]
		current.start(p.current)
		current.AwaitReady()
		here, there := target{current, plain.name, "h"}, target{old, plain.name, "h"}
		must(t, here, command("HSET", "plain", "1"), setTimed)
		old.start(p.old)
		c.awaitMesh()
		current.Proc.WaitLine("is not sent hash fields with a TTL", lab.MaxWait)
		awaitRefused(t, here, old, setTimed, expireField)

		// Change a field with a TTL and then one without. The old release must not receive the first.
		must(t, here, command("HINCRBY", "timed", 0), command("HSET", "later", "1"))
		if p.Has(release.Collections) {
			awaitAnswer(t, there, "map[later:1 plain:1]", fields)
		} else {
			must(t, target{current, plain.name, "mark"}, command("SET", "v"))
			awaitAnswer(t, target{old, plain.name, "mark"}, "v", command("GET"))
			awaitAnswer(t, there, "map[]", fields)
		}
		must(t, there, command("HSET", "theirs", "1"))
		awaitAnswer(t, here, "map[later:1 plain:1 theirs:1 timed:1] | [-1 "+farDeadline+"]", fields, deadlines)
		must(t, here, command("HPERSIST", "FIELDS", 1, "timed"))
		awaitAnswer(t, there, "map[later:1 plain:1 theirs:1 timed:1]", fields)
		for _, n := range c.nodes {
			if log := strings.Join(n.Proc.Lines(), "\n"); strings.Contains(log, "change was refused") || strings.Contains(log, "protocol error") {
				t.Errorf("%s has logged:\n%s", n, log)
			}
		}

		old.Stop()
		old.start(p.current)
		c.awaitMesh()
		awaitAnswer(t, there, "1", setTimed)
		awaitAnswer(t, here, "[-1 "+farDeadline+"]", deadlines)
	})
}

// An old release cannot serve an exact region that has hash fields with TTLs, and new TTLs are refused
// until it is upgraded.
func TestExtensionsInExactRegion(t *testing.T) {
	eachReleaseWithout(t, release.Exact, release.Extensions, func(t *testing.T, p pair) {
		c := newCluster(t, layout{hosts: 3, regions: []region{exact}})
		last, at := c.nodes[2], target{c.nodes[0], exact.name, "h"}
		c.startAll(p.current)
		c.awaitVoters()
		must(t, at, command("HSET", "plain", "1"), setTimed)

		last.Stop()
		last.start(p.old)
		lab.Eventually(t, lab.MaxWait, func() error { // until the leader has seen the old release
			if _, err := at.perform(setTimed); err == nil {
				return errors.New("lifetimes are accepted")
			}
			return nil
		})
		awaitRefused(t, at, last, setTimed, expireField)
		awaitAnswer(t, at, withTimed, fields, deadlines)
		if answer, err := (target{last, exact.name, "h"}).perform(command("HLEN")); err == nil {
			t.Fatalf("%s answers %s, want an error", last, answer)
		}

		must(t, at, command("HSET", "timed", "2"))
		c.awaitVoters()
		awaitAnswer(t, target{last, exact.name, "h"}, "map[plain:1 timed:2]", fields)
		awaitRefused(t, at, last, setTimed, expireField)

		last.Stop()
		last.start(p.current)
		c.awaitVoters()
		awaitAnswer(t, at, "1 | "+withTimed, setTimed, fields, deadlines)
	})
}

// After a rollback, the release treats a hash with field TTLs on disk or in the remote tier as
// missing, and keeps other hashes. A release without collections rejects the disk file, and may report
// WRONGTYPE for the remote value.
func TestExtensionsInTiers(t *testing.T) {
	eachReleaseWithout(t, 0, release.Extensions, func(t *testing.T, p pair) {
		n := newCluster(t, layout{hosts: 1, regions: []region{swapped, spilled, logged, remote}}).nodes[0]
		n.Start("redis-server", "--bind", "127.0.0.1", "--save", "", "--dir", n.Dir).WaitLine("Ready to accept", lab.MaxWait)
		each := func(key string, f func(target)) {
			for _, r := range n.layout.regions {
				f(target{n, r.name, key})
			}
		}
		n.start(p.current)
		n.AwaitReady()
		each("h", func(at target) { must(t, at, command("HSET", "plain", "1"), setTimed) })
		each("other", func(at target) { must(t, at, command("HSET", "plain", "1")) })
		n.Stop()
		n.start(p.current)
		each("h", func(at target) { awaitAnswer(t, at, withTimed, fields, deadlines) })
		n.Stop()

		n.start(p.old)
		if p.Has(release.Collections) {
			each("other", func(at target) { awaitAnswer(t, at, "map[plain:1]", fields) })
		}
		each("h", func(at target) {
			got, err := at.perform(command("EXISTS"), fields, command("HSET", "anew", "1"), fields)
			opaque := !p.Has(release.Collections) && strings.Contains(fmt.Sprint(err), "WRONGTYPE")
			if want := "0 | map[] | 1 | map[anew:1]"; got != want && !opaque {
				t.Errorf("%s: got %q, %v; want %q", at.region, got, err, want)
			}
		})
		n.Stop()
		if rejected, _ := filepath.Glob(n.Path("disk/*/*/elements.db.*")); len(rejected) > 0 && p.Has(release.Collections) {
			t.Errorf("%s rejected disk files: %v", n, rejected)
		}
	})
}

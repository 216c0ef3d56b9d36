// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"errors"
	"strings"
	"sync"
	"testing"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/release"
)

// TestDefaultFeatures uses what a host asks of its peer's build: grants for a light host, values that the log does not
// send back to their origin, comparisons, and a failover on request.
func TestDefaultFeatures(t *testing.T) {
	latestRelease(t, func(t *testing.T, p pair) {
		c := newCluster(t, layout{hosts: 4, regions: databases, invited: true, timeouts: patient})
		builds, lights := []build{p.old, p.current}, c.nodes[2:]
		c.nodes = c.nodes[:2]
		for i, n := range c.nodes {
			c.add(n, builds[i])
			n.AwaitReady()
		}
		c.awaitView()
		for i, n := range lights {
			c.add(n, builds[i], "--light")
			n.AwaitReady()
		}
		for i, follower := range c.nodes {
			primary := c.nodes[1-i]
			follower.awaitOutput("", "failover", primary.Name)
			primary.awaitPrimary()
			long := strings.Repeat(follower.Name, 1000)
			must(t, follower.probe(), command("SET", long))
			awaitAnswer(t, follower.probe(), long, command("GET"))
			for _, n := range lights {
				n.awaitLocalRead(t, long)
			}
			follower.awaitOutput("2 of 2 equal", "verify", database0.name)
			follower.checkNothingRefused()
		}
	})
}

// TestRotatedSecret upgrades a host whose only valid secret is in its state directory.
func TestRotatedSecret(t *testing.T) {
	latestRelease(t, func(t *testing.T, p pair) {
		c := newDefaultCluster(t, p.old, p.old)
		for _, b := range []build{p.current, p.old} {
			c.nodes[1].awaitOutput("", "rotate")
			c.nodes[1].replace(b)
			c.awaitView()
		}
	})
}

// TestTierFiles crashes the release while its tier lacks a write. The notes in its files have that write completed.
func TestTierFiles(t *testing.T) {
	eachRelease(t, release.ClusterTier, func(t *testing.T, p pair) {
		c := newDefaultCluster(t, p.old)
		n := c.nodes[0]
		n.Start("redis-server", "--bind", "127.0.0.1", "--port", "7000", "--save", "", "--dir", n.Dir).WaitLine("Ready to accept", lab.Patience)
		tier := func(words ...string) string { return n.Run("redis-cli", append([]string{"-p", "7000"}, words...)...) }
		n.awaitOutput("the tier is on", "tier", "on", "127.0.0.1:7000")
		l := newLedger(t, database0, samplesOf(p.Release))
		l.write(n)

		tier("CONFIG", "SET", "min-replicas-to-write", "1") // it refuses all writes
		var writing sync.WaitGroup
		writing.Go(func() { command("SET", "unconfirmed")(n.probe()) }) // the crash ends its wait
		lab.Eventually(t, lab.Patience, func() error {
			if !strings.Contains(tier("INFO", "errorstats"), "NOREPLICAS") {
				return errors.New("the tier has not been offered the write")
			}
			return nil
		})
		n.awaitDisk()
		n.Proc.Kill()
		writing.Wait()
		tier("CONFIG", "SET", "min-replicas-to-write", "0")

		n.start(p.current)
		n.AwaitReady()
		lab.Eventually(t, lab.Patience, func() error {
			if !strings.Contains(tier("KEYS", "*"), n.probe().key) {
				return errors.New("the tier lacks the write")
			}
			return nil
		})
		awaitAnswer(t, n.probe(), "unconfirmed", command("GET"))
		n.checkFiles([]*ledger{l})
	})
}

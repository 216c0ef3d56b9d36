// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"strings"
	"testing"

	"lateral/internal/testutil/release"
)

// Features that need support from the peer work between builds: local reads on light hosts, large
// forwarded values, lateral verify and lateral failover.
func TestDefaultFeatures(t *testing.T) {
	eachRelease(t, release.SharedDatabases, func(t *testing.T, p pair) {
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
		for i, replica := range c.nodes {
			primary := c.nodes[1-i]
			replica.awaitOutput("", "failover", primary.Name)
			primary.awaitPrimary()
			long := strings.Repeat(replica.Name, 1000)
			must(t, replica.probe(), command("SET", long))
			awaitAnswer(t, replica.probe(), long, command("GET"))
			for _, n := range lights {
				n.awaitLocalRead(t, long)
			}
			replica.awaitOutput("2 of 2 equal", "verify", database0.name)
			replica.checkNothingRefused()
		}
	})
}

// TestRotatedSecret upgrades a host whose only valid secret is in its state directory.
func TestRotatedSecret(t *testing.T) {
	eachRelease(t, release.SharedDatabases, func(t *testing.T, p pair) {
		c := newDefaultCluster(t, p.old, p.old)
		for _, b := range []build{p.current, p.old} {
			c.nodes[1].awaitOutput("", "rotate")
			c.nodes[1].replace(b)
			c.awaitView()
		}
	})
}

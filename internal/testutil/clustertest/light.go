// SPDX-License-Identifier: Apache-2.0

package clustertest

import (
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/respconn"
)

const (
	RoundTrip = 2 * cluster.Hop
	// LightLease is the longest time that a write waits for an unresponsive host that has cached its key. It covers that
	// host's read lease, one renewal in flight, and the primary's next periodic check.
	LightLease = 750 * time.Millisecond
)

// WithLights runs a test on a primary, a replica and the given number of light hosts, which are numbered from 3. A
// light host has no full copy of the data, and caches the keys that its clients read.
func WithLights(t *testing.T, lights int, test func(c *cluster.Cluster), edit ...func(o *cluster.Options)) {
	o := cluster.Options{Hosts: 2 + lights, Light: 3}
	for _, e := range edit {
		e(&o)
	}
	cluster.Run(t, o, func(c *cluster.Cluster) {
		AwaitLeases(c)
		test(c)
	})
}

func LightOf(c *cluster.Cluster, host int) *cache.LightStatus {
	return c.Nodes[host].Status().Order.Light
}

func AwaitLeases(c *cluster.Cluster) {
	c.T.Helper()
	c.AwaitPrimary()
	for _, host := range c.Running() {
		for i := 0; LightOf(c, host) != nil && !LightOf(c, host).Leased; i++ {
			if i == 500 {
				c.T.Fatalf("h%d did not get a lease within 10s", host)
			}
			time.Sleep(20 * time.Millisecond)
		}
	}
}

// ExpectLocal sends a read twice. The first may take one round trip, and the second must be served from the local
// cache.
func ExpectLocal(c *cluster.Cluster, conn *respconn.Conn, want string, requests ...string) {
	c.T.Helper()
	first, fetch := Timed(conn, requests...)
	second, took := Timed(conn, requests...)
	if first != want || second != want || fetch > RoundTrip || took > 0 {
		c.T.Errorf("%.80q: %.80q in %v, and then %.80q in %v; want %.80q", requests, first, fetch, second, took, want)
	}
}

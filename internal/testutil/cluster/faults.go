// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"math/rand/v2"
	"time"

	"lateral/internal/app/node"
)

// Stop shuts a host down cleanly, in the same sequence of steps as "lateral run".
func (c *Cluster) Stop(host int) {
	c.T.Helper()
	n := c.Nodes[host]
	delete(c.Nodes, host)
	node.OfNode(n.Node).AwaitSuccessors(context.Background())
	n.StopServer()
	if err := n.Close(); err != nil {
		c.T.Errorf("the stop of h%d: %v", host, err)
	}
}

// Restart stops a host cleanly, and returns when it is ready again.
func (c *Cluster) Restart(host int) {
	c.T.Helper()
	c.Stop(host)
	c.Boot(host)
}

// Kill simulates kill -9 of a host's process. No virtual time passes.
func (c *Cluster) Kill(host int) {
	c.Nodes[host].Kill()
	delete(c.Nodes, host)
}

func (c *Cluster) killAll() {
	c.Net.HealAll()
	for host := range c.Nodes {
		c.Kill(host)
	}
}

// PowerFail simulates a power failure: it kills the hosts and discards a random part of the data
// that their disks have not synced.
func (c *Cluster) PowerFail(hosts ...int) {
	for _, host := range hosts {
		c.Kill(host)
		c.Disks[host].PowerFail(rand.New(rand.NewPCG(1, uint64(host))))
	}
}

// Reinstall resets a stopped host. At its next start the host has an empty disk, and behaves as if
// "lateral invite" or "lateral join" had just been run.
func (c *Cluster) Reinstall(host int) {
	delete(c.Disks, host)
	delete(c.started, host)
}

// Partition drops all packets between two hosts.
func (c *Cluster) Partition(a, b int) { c.Net.Partition(Addr(a), Addr(b)) }

// Block drops the packets that one host sends to another. The opposite direction is unaffected.
func (c *Cluster) Block(from, to int) { c.Net.Block(Addr(from), Addr(to)) }

// Isolate drops all packets between a host and every other running host.
func (c *Cluster) Isolate(host int) {
	for other := range c.Nodes {
		if other != host {
			c.Partition(host, other)
		}
	}
}

// Heal removes all partitions and blocks.
func (c *Cluster) Heal() { c.Net.HealAll() }

// Delay sets the one-way latency from one host to another.
func (c *Cluster) Delay(from, to int, d time.Duration) {
	c.initDelays(max(from, to))
	c.Net.SetDelay(Addr(from), Addr(to), d)
}

// Throttle simulates a CPU quota: the host's connections carry data only during the first part of
// each period, whose length is runs. A period of 0 removes the quota.
func (c *Cluster) Throttle(host int, runs, period time.Duration) {
	c.Net.Throttle(Addr(host), runs, period)
}

// initDelays sets the default latency, Hop, between all hosts numbered up to last. It skips pairs
// that an earlier call has covered, so it does not undo Delay.
func (c *Cluster) initDelays(last int) {
	for ; c.delaysSetUpTo < last; c.delaysSetUpTo++ {
		for _, other := range UpTo(c.delaysSetUpTo) {
			c.Net.SetDelay(Addr(c.delaysSetUpTo+1), Addr(other), Hop)
			c.Net.SetDelay(Addr(other), Addr(c.delaysSetUpTo+1), Hop)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package lateraltest

import (
	"time"

	"lateral"
)

// Partition separates the given nodes from all others. Traffic between the two sides is silently
// dropped in both directions, as by a firewall, while the nodes within each side stay connected.
// Nodes notice the failure within the ccf's LinkTimeout, 5 seconds by default.
func (c *Cluster) Partition(side ...int) {
	c.t.Helper()
	in := make([]bool, len(c.nodes))
	for _, i := range side {
		c.check(i)
		in[i] = true
	}
	for a := range c.nodes {
		for b := range c.nodes {
			if in[a] != in[b] {
				c.net.Block(addr(a), addr(b))
			}
		}
	}
}

// Block silently drops all traffic from one node to another, in that direction only.
func (c *Cluster) Block(from, to int) {
	c.t.Helper()
	c.check(from)
	c.check(to)
	c.net.Block(addr(from), addr(to))
}

// Heal undoes every Partition and Block. Links come back within seconds; use WaitComplete or
// AssertConverged to wait for that.
func (c *Cluster) Heal() { c.net.HealAll() }

// Cut breaks the connections between two nodes, as a restarting router would. Both ends see a
// reset, and data in flight is lost. The nodes reconnect automatically.
func (c *Cluster) Cut(a, b int) {
	c.t.Helper()
	c.check(a)
	c.check(b)
	c.net.Cut(addr(a), addr(b))
}

// Delay sets the one-way latency between two nodes, in both directions. Zero restores the default.
func (c *Cluster) Delay(a, b int, d time.Duration) {
	c.t.Helper()
	c.check(a)
	c.check(b)
	c.net.SetDelay(addr(a), addr(b), d)
	c.net.SetDelay(addr(b), addr(a), d)
}

// Kill simulates a crash of node i. It stops at once, its connections are reset, and it sends no
// goodbye. Its memory and any data in flight are lost.
func (c *Cluster) Kill(i int) {
	c.t.Helper()
	c.Node(i)
	m := c.nodes[i]
	m.edge.Die()
	m.disk.Kill()
	m.cancel()
	m.node.Close() // waits for the node's goroutines; nothing reaches the network
	m.node = nil
}

// Stop shuts node i down gracefully, and returns the result of Node.Close. An error says which data
// could not be handed over to peers.
func (c *Cluster) Stop(i int) error {
	c.t.Helper()
	err := c.Node(i).Close()
	c.nodes[i].cancel()
	c.nodes[i].node = nil
	return err
}

// Restart starts a new node on host i, and returns it. If a node is still running there, it is
// killed first. The new node starts empty, except for regions with Persist. Restart does not wait
// until the node is linked; use WaitComplete for that.
func (c *Cluster) Restart(i int) *lateral.Node {
	c.t.Helper()
	c.check(i)
	if c.nodes[i].node != nil {
		c.Kill(i)
	}
	c.start(i)
	return c.nodes[i].node
}

func (c *Cluster) check(i int) {
	c.t.Helper()
	if i < 0 || i >= len(c.nodes) {
		c.t.Fatalf("lateraltest: node %d of %d: they are numbered from 0", i, len(c.nodes))
	}
}

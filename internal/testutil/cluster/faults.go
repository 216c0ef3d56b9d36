// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"math/rand/v2"
	"time"
)

// Stop is a clean stop, in the order of lateral run.
func (c *Cluster) Stop(host int) {
	c.T.Helper()
	n := c.Nodes[host]
	delete(c.Nodes, host)
	n.AwaitSuccessors(context.Background())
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

// Kill is kill -9. It takes no time.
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

// PowerFail kills hosts, and drops a part of what their disks have not synced.
func (c *Cluster) PowerFail(hosts ...int) {
	for _, host := range hosts {
		c.Kill(host)
		c.Disks[host].PowerFail(rand.New(rand.NewPCG(1, uint64(host))))
	}
}

// Reinstall gives a host that is off an empty disk, and the files of a new lateral invite or lateral join.
func (c *Cluster) Reinstall(host int) {
	delete(c.Disks, host)
	delete(c.started, host)
}

// Partition drops all packets between two hosts.
func (c *Cluster) Partition(a, b int) { c.Net.Partition(Addr(a), Addr(b)) }

// Block drops the packets of one direction.
func (c *Cluster) Block(from, to int) { c.Net.Block(Addr(from), Addr(to)) }

// Isolate drops all packets between a host and the others that run.
func (c *Cluster) Isolate(host int) {
	for other := range c.Nodes {
		if other != host {
			c.Partition(host, other)
		}
	}
}

// Heal ends all partitions and blocks.
func (c *Cluster) Heal() { c.Net.HealAll() }

// Delay sets the time that the packets of one direction take.
func (c *Cluster) Delay(from, to int, d time.Duration) {
	c.initDelays(max(from, to))
	c.Net.SetDelay(Addr(from), Addr(to), d)
}

// Throttle lets a host run only for a part of each period, as far as other hosts can tell. A period of 0 ends that.
func (c *Cluster) Throttle(host int, runs, period time.Duration) {
	c.Net.Throttle(Addr(host), runs, period)
}

// initDelays gives the hosts up to a number the default delay, unless they have one.
func (c *Cluster) initDelays(last int) {
	for ; c.delaysSetUpTo < last; c.delaysSetUpTo++ {
		for _, other := range UpTo(c.delaysSetUpTo) {
			c.Net.SetDelay(Addr(c.delaysSetUpTo+1), Addr(other), Hop)
			c.Net.SetDelay(Addr(other), Addr(c.delaysSetUpTo+1), Hop)
		}
	}
}

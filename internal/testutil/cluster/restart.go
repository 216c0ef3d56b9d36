// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"bytes"
	"context"

	"lateral/internal/app/node"
	"lateral/internal/redis/resp"
	"lateral/internal/redis/resp/handover"
)

// StopForRestart stops a host as the first half of "systemctl restart" does. The client connections
// on RedisPort stay open, and the host's next start resumes them.
func (c *Cluster) StopForRestart(host int) {
	c.T.Helper()
	n := c.Nodes[host]
	node.OfNode(n.Node).AwaitSuccessors(context.Background())
	n.Server.ParkClients()
	c.Stop(host)
	c.parked[host] = n.HandOver()
}

// HandOver returns the Redis server's client connections and their state, for the next process to
// resume. It encodes and decodes the state, as a real restart does.
func (n *Node) HandOver() resp.Handover {
	n.t.Helper()
	h := n.Server.HandOver()
	var encoded bytes.Buffer
	err := handover.Write(&encoded, h.State)
	if err == nil {
		h.State, err = handover.Read(&encoded)
	}
	if err != nil {
		n.t.Fatal(err)
	}
	return h
}

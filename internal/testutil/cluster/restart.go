// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"bytes"
	"context"

	"lateral/internal/redis/resp"
	"lateral/internal/redis/resp/handover"
)

// StopForRestart is the first half of systemctl restart. The next start of the host resumes the clients of RedisPort.
func (c *Cluster) StopForRestart(host int) {
	c.T.Helper()
	n := c.Nodes[host]
	n.AwaitSuccessors(context.Background())
	n.Server.ParkClients()
	c.Stop(host)
	c.parked[host] = n.HandOver()
}

// HandOver is that of the Server, with a state that has been encoded and decoded.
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

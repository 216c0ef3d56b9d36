// SPDX-License-Identifier: Apache-2.0

package lateral

import (
	"context"

	"lateral/cache"
)

// RemoveHost takes a host off the list of hosts of the ordered regions, for good. The name is HOST, HOST/SERVICE, an
// address or an id of Status().Order.Hosts. If that host runs or returns, it serves no ordered region until its Reset.
//
// The error is cache.ErrNoHost for an unknown name, and cache.ErrHostsUnchanged without a primary, or for the only
// host that has all writes.
func (n *Node) RemoveHost(ctx context.Context, name string) (cache.HostStatus, error) {
	return n.n.Hosts().RemoveHost(ctx, name)
}

// Leave is RemoveHost for this host, and is followed by Close. A node that is ephemeral needs only Close.
func (n *Node) Leave(ctx context.Context) error { return n.n.Hosts().Leave(ctx) }

// Reset makes the next Open with this state directory that of a new host, which sets the present files aside. With
// rejoin that host keeps the addresses of the cluster, and serves nothing before it has reached it.
func (n *Node) Reset(rejoin bool) error { return n.n.Reset(rejoin) }

// Takeover returns what may be lost if this host becomes the primary without the missing hosts, and with confirm makes it
// so. Make sure first that they have ended. It fails with cache.ErrHostsUnchanged if there is a primary, or if a reachable
// host has later writes.
func (n *Node) Takeover(ctx context.Context, confirm bool) (risk string, err error) {
	return n.n.Hosts().Takeover(ctx, confirm)
}

// Failover has the primary hand its role to a host, which is named as for RemoveHost, or with "" to the fastest other
// copy. It returns the new primary. No write is lost, and commands wait meanwhile. It fails with cache.ErrHostsUnchanged
// if that host cannot take over now.
func (n *Node) Failover(ctx context.Context, name string) (cache.HostStatus, error) {
	return n.n.Hosts().Failover(ctx, name)
}

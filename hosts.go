// SPDX-License-Identifier: Apache-2.0

package lateral

import (
	"context"

	"lateral/internal/base/cache"
)

// RemoveHost permanently removes a host from the member list of the ordered regions. The name is
// HOST, HOST/SERVICE, an address, or an ID from Status().Order.Hosts. If the removed host is still
// running or comes back, it serves no ordered region until [Node.Reset] is called on it.
//
// The error is cache.ErrNoHost for an unknown name. It is cache.ErrHostsUnchanged if there is no
// primary, or if no other host has all writes.
func (n *Node) RemoveHost(ctx context.Context, name string) (cache.HostStatus, error) {
	return n.n.Hosts().RemoveHost(ctx, name)
}

// Leave permanently removes this host from the member list of the ordered regions. Call Close
// afterwards. An ephemeral node needs only Close. See [Node.RemoveHost] for the errors.
func (n *Node) Leave(ctx context.Context) error { return n.n.Hosts().Leave(ctx) }

// Reset makes the next Open with this state directory start as a new host, and move the existing
// files out of the way. If rejoin is true, the new host keeps the cluster's addresses, and serves
// nothing until it has reached the cluster.
func (n *Node) Reset(rejoin bool) error { return n.n.Reset(rejoin) }

// Takeover makes this host the primary without the votes of the missing hosts, and removes those
// hosts. It returns a description of what may be lost, and changes nothing unless confirm is true.
// First make sure that the missing hosts have stopped. If one returns with writes that the cluster
// lacks, it serves no ordered region until [Node.Reset] is called on it.
//
// Takeover fails with cache.ErrHostsUnchanged if there is a primary, or if a reachable host has
// newer writes.
func (n *Node) Takeover(ctx context.Context, confirm bool) (risk string, err error) {
	return n.n.Takeover(ctx, confirm)
}

// Failover transfers the primary role to the named host, and returns the new primary. The name has
// one of the forms that [Node.RemoveHost] accepts; "" selects the fastest replica. Commands wait
// during the transfer, and no write is lost. Failover fails with cache.ErrHostsUnchanged if the
// host cannot take over at present.
func (n *Node) Failover(ctx context.Context, name string) (cache.HostStatus, error) {
	return n.n.Hosts().Failover(ctx, name)
}

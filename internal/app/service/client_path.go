// SPDX-License-Identifier: Apache-2.0

package service

import (
	"context"

	"lateral/internal/app/node"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/redis/clientpath"
	"lateral/internal/redis/setting"
)

// checkClientPaths tries the other hosts' announced ports until ctx is done. It returns at once if the
// service has no Sentinel or Cluster clients.
func (v *service) checkClientPaths(ctx context.Context) {
	replicator := node.OfNode(v.node).Replicator()
	if replicator == nil || v.options.failoverDirective() == "" {
		return
	}
	v.paths.Run(ctx, clientpath.Config{Cluster: replicator, Dial: nodeenv.Machine{}.Dial, TLS: v.clients.tls,
		Passive: v.options.redis.Get(setting.AnnounceCheck).Text == "no"})
}

// checkPeerPorts starts to try the ports of the linked peers, until the node has stopped.
func (v *service) checkPeerPorts() {
	ctx, stop := context.WithCancel(context.Background())
	go v.peerPorts.Run(ctx, v.node.Status, nodeenv.Machine{}.Dial)
	go func() {
		<-v.node.Done()
		stop()
	}()
}

// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"time"

	"lateral/internal/redis/resp"
	"lateral/internal/redis/sentinel"
	"lateral/internal/redis/topology"
	"lateral/internal/testutil/respconn"
)

// The ports on which each host serves Sentinel and Cluster clients, with Options.ClientFailover.
const (
	SentinelPort = 26379
	ClusterPort  = 7379
)

// serveWithDiscovery serves Redis clients on the listeners, with Sentinel and Cluster discovery.
func (c *Cluster) serveWithDiscovery(n *Node, config resp.Config, listeners ...net.Listener) {
	always := func() bool { return true }
	config.Hosts = topology.NewDirectory(topology.Config{Replicator: config.Replicator, Port: RedisPort, SentinelPort: SentinelPort,
		ClusterPort: ClusterPort, Cluster: c.ClusterEnabled, Accepts: always, AcceptsRemote: always})
	listen := func() ([]net.Listener, error) {
		ln, err := n.Edge.Listen("", SentinelPort)
		return []net.Listener{ln}, err
	}
	clusterListener, err := n.Edge.Listen("", ClusterPort)
	c.check(err)
	config.ClusterPort, config.ClusterEnabled = ClusterPort, c.ClusterEnabled
	config.Listeners[clusterListener.Addr().String()] = "cluster"
	n.Serve(config, append(listeners, clusterListener)...)
	server := sentinel.New(sentinel.Config{Directory: config.Hosts, Listen: listen, MasterNames: []string{"mymaster"}, Logger: n.logger,
		MaxConnections: n.Server.MaxClients, OnRefusal: n.Server.CountRefusal})
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { config.Hosts.Run(ctx) })
	running.Go(func() { server.Run(ctx) })
	stopData := n.StopServer
	n.StopServer = func() {
		cancel()
		stopData()
		running.Wait()
	}
}

// ClientFrom returns a new client on the machine from, connected to a port of the host to. The
// machine need not run a node. The client has a deadline in ten minutes.
func (c *Cluster) ClientFrom(from, to int, port uint16) *respconn.Conn {
	c.T.Helper()
	conn, err := c.Net.Host(Addr(from)).Dial(context.Background(), netip.AddrPortFrom(Addr(to), port).String())
	c.check(err)
	conn.SetDeadline(time.Now().Add(10 * time.Minute))
	return respconn.New(c.T, conn)
}

// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"crypto/tls"

	"lateral/internal/cluster/netconn"
	"lateral/internal/redis/clustermode"
	"lateral/internal/redis/command"
	"lateral/internal/redis/topology"
)

// clusterCommands returns the commands that the server has only with cluster-enabled.
func clusterCommands() []command.Command {
	const flags = connectionFlags | command.NoACL
	return []command.Command{
		{Name: "CLUSTER", Arity: -2, Flags: flags | command.Container, Control: onClient(runCluster),
			Usage: "INFO|SLOTS|SHARDS|NODES|REPLICAS|SLAVES|MYID|MYSHARDID|KEYSLOT …", Summary: "describes the hosts as a cluster with one shard"},
		{Name: "ASKING", Arity: 1, Flags: flags, Control: onServer(replyOK),
			Summary: "has no effect: every host accepts every key"},
	}
}

func runCluster(c *client, args [][]byte) error {
	hosts, _ := c.server.config.Cluster.Map()
	_, encrypted := c.conn.(*tls.Conn)
	return clustermode.Reply(&c.out, hosts, topology.Client{IP: c.ip, LocalIP: netconn.IP(c.localAddr()), TLS: encrypted}, args)
}

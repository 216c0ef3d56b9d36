// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"net/netip"

	"lateral"
	"lateral/ccf"
	"lateral/internal/app/service/databases"
)

// StartTier starts a server for the cluster's tier on a host that has no node, and returns its address. The server
// is a node with a local database, which speaks Valkey's protocol. Client reaches it too.
func (c *Cluster) StartTier(host int) (addr string) {
	c.T.Helper()
	c.wire(host)
	settings, err := ccf.Options{}.Parse(ccf.Source{Name: "tier.ccf", Data: []byte("jcs.default=\n")})
	c.check(err)
	plan, err := databases.NewPlan(settings, "")
	c.check(err)
	n, err := c.Open(Machine{Addr: Addr(host)}, lateral.Config{Host: "tier", CCF: settings})
	c.check(err)
	listener, err := n.Edge.Listen("", RedisPort)
	c.check(err)
	n.Serve(n.ServerConfig(plan), listener)
	return netip.AddrPortFrom(Addr(host), RedisPort).String()
}

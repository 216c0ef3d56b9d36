// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"net/netip"

	"lateral/internal/testutil/valkeytest"
)

// StartTier starts a stand-in for Valkey with so many masters, on a host that has no node, and returns the address of the
// first. Client reaches that too.
func (c *Cluster) StartTier(host, masters int) (_ *valkeytest.Valkey, addr string) {
	c.T.Helper()
	c.initDelays(host)
	process := c.Net.Host(Addr(host)).Process()
	servers, err := valkeytest.Start(Addr(host), RedisPort, masters, process.Listen)
	c.check(err)
	c.T.Cleanup(servers.Close)
	return servers, netip.AddrPortFrom(Addr(host), RedisPort).String()
}

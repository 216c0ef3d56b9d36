// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"net/netip"

	"lateral/internal/testutil/valkeytest"
)

// StartTier starts a fake Valkey with the given number of masters, on a host that runs no node. It
// returns the address of the first master, which Client(host) also connects to.
func (c *Cluster) StartTier(host, masters int) (_ *valkeytest.Valkey, addr string) {
	c.T.Helper()
	c.initDelays(host)
	process := c.Net.Host(Addr(host)).Process()
	servers, err := valkeytest.Start(Addr(host), RedisPort, masters, process.Listen)
	c.check(err)
	c.T.Cleanup(servers.Close)
	return servers, netip.AddrPortFrom(Addr(host), RedisPort).String()
}

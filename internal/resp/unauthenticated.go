// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"crypto/tls"
	"net"

	"lateral/internal/netconn"
)

// Limits for clients that have not authenticated. A normal client sends its password in its
// first packet, so only connections that do not authenticate compete for these places.
const (
	// maxUnauthenticated is their maximum number; each holds 64 KiB of memory at most
	// (wire.UnauthenticatedRequest, twice). Beyond it the oldest is disconnected.
	maxUnauthenticated = 1024
	// maxUnauthenticatedOfOne is the maximum per address, beyond which its own oldest is
	// disconnected. Connection pools of one host open hundreds at once.
	maxUnauthenticatedOfOne = 512
)

// addUnauthenticatedLocked adds an unauthenticated client, and disconnects an older one if there are too
// many.
func (f *Front) addUnauthenticatedLocked(c *client) {
	if old := f.unauthenticated.Add(c, c.from, netconn.Limits{Total: maxUnauthenticated, PerIP: maxUnauthenticatedOfOne}); old != nil {
		f.disconnectUnauthenticatedLocked(old)
	}
}

// disconnectUnauthenticatedLocked disconnects an unauthenticated client.
func (f *Front) disconnectUnauthenticatedLocked(c *client) {
	f.count.refused.Add(1)
	cut(c.conn)
	f.unauthenticated.Remove(c)
	delete(f.clients, c.id)
}

// cut closes a connection at once: the close notification of TLS would block if the client
// does not read.
func cut(c net.Conn) {
	if t, ok := c.(*tls.Conn); ok {
		c = t.NetConn()
	}
	c.Close()
}
